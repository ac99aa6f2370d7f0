//! The matrix must be able to fail: a mechanism that is broken on purpose turns cells red.

use std::thread;

use testkit::nft::load_dry_run;

use crate::bystanders::Bystander;
use crate::cell::Check;
use crate::compare::compare;
use crate::failures::{self, Failure};
use crate::level::Level;
use crate::places::{Family, Rig, Vantage};
use crate::probes::Probe;
use crate::record::record;
use crate::row::run;

/// A way to break the mechanism, and what a client must then see.
pub(crate) struct Mutation {
    pub(crate) name: &'static str,
    /// The failure that is simulated, at its first location.
    failure: &'static str,
    vantage: Vantage,
    /// More arguments for playdead. `SECOND` is the PID of a scoped row's second client. The row's scope is left out.
    arguments: &'static str,
    /// What becomes of the rules that it would write.
    change: fn(&str) -> String,
    /// Which cells turn red, and the beginning of what is said about them.
    red: &'static [(Family, Check, &'static str)],
}

/// All of them.
pub(crate) const ALL: &[Mutation] = &[
    Mutation {
        name: "plain-drop-in-the-output-hook",
        failure: "unplugged",
        vantage: Vantage::Client,
        arguments: "",
        change: drop_in_output,
        red: &[
            (Family::V4, Check::Probe(Probe::Udp), "outcome: EPERM"),
            (Family::V6, Check::Probe(Probe::Udp), "outcome: EPERM"),
            (Family::V4, Check::Probe(Probe::Ping), "outcome: EPERM"),
            (Family::V6, Check::Probe(Probe::RawPing), "outcome: EPERM"),
        ],
    },
    Mutation {
        name: "drop-at-egress",
        failure: "unplugged",
        vantage: Vantage::Client,
        arguments: "",
        change: |rules| rules.replace("fwd to \"lo\"", "drop"),
        red: &[
            (Family::V4, Check::Probe(Probe::UdpRecverr), "outcome: ENOBUFS"),
            (Family::V6, Check::Probe(Probe::UdpRecverr), "outcome: ENOBUFS"),
            (Family::V4, Check::Probe(Probe::Connect), ""),
            (Family::V6, Check::Probe(Probe::PollConnect), ""),
        ],
    },
    Mutation {
        name: "icmp-instead-of-rst",
        failure: "killed",
        vantage: Vantage::Peer,
        arguments: "--proto tcp",
        change: icmp_instead_of_rst,
        red: &[
            (Family::V4, Check::Probe(Probe::Connect), "heard"),
            (Family::V6, Check::Probe(Probe::Connect), "heard"),
            (Family::V6, Check::Probe(Probe::PollConnect), "heard"),
        ],
    },
    Mutation {
        name: "fin-left-out",
        failure: "killed",
        vantage: Vantage::Client,
        arguments: "--connections new",
        change: str::to_owned,
        red: &[
            (Family::V4, Check::Probe(Probe::Idle), "outcome: silence instead of end of file"),
            (Family::V6, Check::Probe(Probe::Idle), "outcome: silence instead of end of file"),
        ],
    },
    Mutation {
        name: "arp-left-alive",
        failure: "unplugged-cold",
        vantage: Vantage::Client,
        arguments: "",
        change: |rules| without_table(rules, "arp"),
        red: &[
            (Family::V4, Check::Probe(Probe::Connect), "outcome: silence instead of EHOSTUNREACH"),
            (Family::V4, Check::Probe(Probe::PollConnect), "outcome: silence instead of EHOSTUNREACH"),
        ],
    },
    Mutation {
        name: "errors-from-the-clients-own-address",
        failure: "killed",
        vantage: Vantage::Client,
        arguments: "",
        change: |rules| without_lines(rules, "saddr set"),
        red: &[
            (Family::V4, Check::Probe(Probe::UdpRecverr), "error queue"),
            (Family::V6, Check::Probe(Probe::UdpRecverr), "error queue"),
        ],
    },
    Mutation {
        name: "too-wide",
        failure: "killed",
        vantage: Vantage::Client,
        // The same port on another host, another port of the peer, and all of the peer's connections to the same port.
        arguments: "10.99.0.3:2379 [fd99::3]:2379 10.99.0.2:2400 [fd99::2]:2400 --connects-to 2379",
        change: str::to_owned,
        red: &[
            (Family::V4, Check::Bystander(Bystander::Server), BYSTANDER_IS_CUT),
            (Family::V6, Check::Bystander(Bystander::Server), BYSTANDER_IS_CUT),
            (Family::V4, Check::Bystander(Bystander::Port), BYSTANDER_IS_CUT),
            (Family::V6, Check::Bystander(Bystander::Port), BYSTANDER_IS_CUT),
            (Family::V4, Check::Bystander(Bystander::Program), BYSTANDER_IS_CUT),
            (Family::V6, Check::Bystander(Bystander::Program), BYSTANDER_IS_CUT),
        ],
    },
    Mutation {
        name: "only-replies-dropped",
        failure: "unplugged-masqueraded",
        vantage: Vantage::Router,
        arguments: "--direction from --proto ip",
        change: str::to_owned,
        red: &[
            (Family::V4, Check::Probe(Probe::Delivery), REQUESTS_ARRIVE),
            (Family::V6, Check::Probe(Probe::Delivery), REQUESTS_ARRIVE),
        ],
    },
    Mutation {
        name: "scope-ignored",
        failure: "scoped-killed",
        vantage: Vantage::Client,
        arguments: "",
        change: str::to_owned,
        red: &[
            (Family::V4, Check::Bystander(Bystander::Client), SECOND_CLIENT_IS_REFUSED),
            (Family::V6, Check::Bystander(Bystander::Client), SECOND_CLIENT_IS_REFUSED),
        ],
    },
    Mutation {
        name: "scope-misses-the-program",
        failure: "scoped-killed",
        vantage: Vantage::Client,
        arguments: "--scope pid:SECOND",
        change: str::to_owned,
        red: &[
            (Family::V4, Check::Probe(Probe::Idle), "outcome: silence instead of end of file"),
            (Family::V6, Check::Probe(Probe::Idle), "outcome: silence instead of end of file"),
            (Family::V4, Check::Probe(Probe::Connect), "outcome"),
            (Family::V6, Check::Probe(Probe::Udp), "outcome"),
        ],
    },
];

const BYSTANDER_IS_CUT: &str = "outcome: no connection works instead of both connections work";
const SECOND_CLIENT_IS_REFUSED: &str = "outcome: open connection closed, new connection ConnectionRefused, \
                                        open UDP socket ConnectionRefused, new UDP socket ConnectionRefused";
const REQUESTS_ARRIVE: &str = r#"outcome: the server received ["TCP", "UDP"] instead of the server received []"#;

/// What most people write first.
fn drop_in_output(rules: &str) -> String {
    let rules = without_lines(&without_table(rules, "netdev"), "@covered accept");
    let rules = rules.replace("meta priority set 0x71000020 ip daddr set 127.0.0.1 accept", "drop");
    rules.replace("meta priority set 0x71000020 ip6 daddr set ::1 accept", "drop")
}

fn icmp_instead_of_rst(rules: &str) -> String {
    // A dry run does not create the cgroup that it names for the server.
    without_lines(rules, "playdead-scope-pid-").replace("reject with tcp reset", "reject with icmpx port-unreachable")
}

fn without_table(rules: &str, family: &str) -> String {
    let begin = rules.find(&format!("table {family} ")).expect("the rules have such a table");
    let length = rules[begin..].find("\n}\n").expect("the table ends") + 3;
    [&rules[..begin], &rules[begin + length..]].concat()
}

fn without_lines(rules: &str, text: &str) -> String {
    assert!(rules.contains(text), "the rules have {text:?}");
    rules.lines().filter(|line| !line.contains(text)).flat_map(|line| [line, "\n"]).collect()
}

impl Mutation {
    /// Compares the real failure with the broken simulation; says which cells should be red and are not.
    pub(crate) fn check(&self) -> Result<(), String> {
        let failure = failures::ALL.iter().find(|failure| failure.name == self.failure).unwrap();
        let location = failure.locations[0];
        let (real, broken) = thread::scope(|scope| {
            let real = scope.spawn(|| run(failure, location, None, Level::Full));
            let broken = scope.spawn(|| record(failure, location, |rig| self.simulate(failure, rig), None));
            (real.join().unwrap(), broken.join().unwrap())
        });
        let mut green = Vec::new();
        for (family, check, said) in self.red {
            let told = compare(&real[&(*family, *check)], &broken[&(*family, *check)]).told;
            if !told.iter().any(|line| line.starts_with(said)) {
                green.push(format!("{} {}: expected {said:?}, found {told:?}", check.name(), family.name()));
            }
        }
        if green.is_empty() { Ok(()) } else { Err(format!("{}: {}", self.name, green.join("\n"))) }
    }

    fn simulate(&self, failure: &Failure, rig: &mut Rig) {
        let mut line = format!("{} {}", failure.line(rig.location, self.vantage), self.arguments);
        if let Some(clients) = &rig.clients {
            line = line.replace("SECOND", &clients.second.pid().to_string());
        }
        let rules = rig.segment.playdead(self.vantage.at(), &format!("{line} --dry-run"));
        let broken = (self.change)(&rules);
        if broken == rules {
            rig.segment.playdead(self.vantage.at(), &line);
        } else {
            load_dry_run(&rig.segment.netns(self.vantage.at()), &broken);
        }
    }
}
