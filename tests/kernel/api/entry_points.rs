//! The same requests through the command line, the library, a session, a scenario and remote nodes must give the same
//! rules and the same refusals.

use std::fs;
use std::io::Write;
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Output, Stdio};
use std::time::Duration;

use playdead::linux::netns::NetNs;
use playdead::{Direction, ErrorKind, Fault, Netns, Partition};
use serde_json::{Value, json};
use testkit::cli::{playdead, program, stdout_of, timeless};
use testkit::net::{ip_batch, run_in};

const NODES: [&str; 4] = ["a", "b", "c", "bare"];
const LEASE: Duration = Duration::from_secs(3600);

#[derive(Debug, Clone, Copy)]
enum Request {
    /// A fault in `a`: the subcommand, the peer and the direction.
    Fault(&'static str, &'static str, Direction),
    Lossy(f64),
    Partition {
        groups: &'static str,
        one_way: bool,
    },
}

#[derive(Debug, Clone, Copy)]
struct Case {
    request: Request,
    lease: Duration,
    allow_lockout: bool,
    /// A part of the rules, or of the usage error.
    expected: Result<&'static str, &'static str>,
}

/// The rulesets of all nodes, or a usage error.
type Outcome = Result<String, String>;
type EntryPoint = fn(&Rig, &Case) -> Outcome;

fn cases() -> Vec<Case> {
    let case = |request, expected| Case { request, lease: LEASE, allow_lockout: false, expected };
    let fault = |kind, peer| Request::Fault(kind, peer, Direction::Both);
    let partition = |groups| Request::Partition { groups, one_way: false };
    let lockout = Err("would cut off the SSH connection");
    vec![
        case(fault("dead-host", "10.0.0.9"), Ok("10.0.0.9")),
        case(fault("dead-process", "10.0.0.9:80"), Ok("reject with tcp reset")),
        case(fault("hung-process", "10.0.0.9:80"), Ok("hung-process")),
        case(fault("hush", "10.0.0.9:80"), Ok("hush")),
        case(fault("unreachable", "10.0.1.0/24"), Ok("host-unreachable")),
        case(fault("rebooted", "fd00::9"), Ok("fd00::9")),
        case(Request::Fault("dead-host", "10.0.0.9", Direction::From), Ok("dead-host:plain from")),
        case(Request::Lossy(2.5), Ok("lossy:2.50%")),
        case(partition("a,c b"), Ok("fe80::2")),
        case(Request::Partition { groups: "a b", one_way: true }, Ok("fe80::2")),
        case(fault("dead-process", "10.0.0.9"), Err("port")),
        case(Request::Lossy(150.0), Err("0.01 to 100")),
        case(Request::Lossy(0.0), Err("0.01 to 100")),
        case(Request::Lossy(f64::NAN), Err("0.01 to 100")),
        case(partition("a,b a,b"), Err("at least two different groups")),
        case(partition("a bare"), Err("node bare has no unique address")),
        Case { lease: Duration::ZERO, ..case(fault("dead-host", "10.0.0.9"), Err("1ms")) },
        Case { lease: Duration::ZERO, ..case(partition("a b"), Err("1ms")) },
        case(fault("dead-process", "10.0.0.1:22"), lockout),
        case(partition("a c"), lockout),
        case(Request::Partition { groups: "c a", one_way: true }, lockout),
        Case { allow_lockout: true, ..case(fault("unreachable", "10.0.0.3"), Ok("10.0.0.3")) },
        Case { allow_lockout: true, ..case(partition("a c"), Ok("10.0.0.3")) },
    ]
}

#[testkit::slow_test]
fn all_entry_points_give_the_same_rules_and_refusals() {
    let entry_points: [(&str, EntryPoint); 6] = [
        ("command line", |rig, case| rig.command_line(case, "local.toml")),
        ("library", |_, case| library(case)),
        ("session", Rig::session),
        ("scenario", Rig::scenario),
        ("remote nodes", |rig, case| rig.command_line(case, "remote.toml")),
        ("local and remote nodes", |rig, case| rig.command_line(case, "mixed.toml")),
    ];
    let rig = Rig::new();
    let _login = log_in_from_c_to_a();
    for case in cases() {
        let mut first_rules = None;
        for (name, entry_point) in entry_points {
            match (entry_point(&rig, &case), case.expected) {
                (Ok(rules), Ok(part)) => {
                    let rules = timeless(&rules).replace(":hosts=", ":shares=");
                    assert!(rules.contains(part) && !rules.contains("172.17.0.1"), "{name}, {case:?}: {rules}");
                    assert!(rules.contains("meta_allows_no_hits"), "{name}, {case:?}: {rules}");
                    assert_eq!(*first_rules.get_or_insert(rules.clone()), rules, "{name}, {case:?}");
                    stdout_of(&rig.run("heal --no-require-hits --nodes local.toml", ""));
                }
                (Err(error), Err(part)) => {
                    assert!(error.contains(part), "{name}, {case:?}: {error}");
                    assert_eq!(rulesets(), "", "{name}, {case:?}");
                }
                (outcome, _) => panic!("{name}, {case:?}: {outcome:?}"),
            }
        }
    }
}

/// playdead recognises an SSH login by the sockets of an ancestor named sshd, so this process takes that name.
fn log_in_from_c_to_a() -> [TcpStream; 2] {
    fs::write("/proc/self/comm", "sshd").unwrap();
    let listener = netns("a").run(|| TcpListener::bind("10.0.0.1:22")).unwrap().unwrap();
    [netns("c").run(|| TcpStream::connect("10.0.0.1:22")).unwrap().unwrap(), listener.accept().unwrap().0]
}

fn netns(name: &str) -> NetNs {
    NetNs::named(name).unwrap()
}

fn rulesets() -> String {
    NODES.map(|node| run_in(&netns(node), &["nft", "-s", "list", "ruleset"])).concat()
}

fn split_groups(groups: &str) -> Vec<Vec<&str>> {
    groups.split(' ').map(|group| group.split(',').collect()).collect()
}

impl Case {
    fn arguments(&self) -> String {
        let request = match self.request {
            Request::Fault(kind, peer, direction) => format!("{kind} {peer} --direction {} --node a", direction.name()),
            Request::Lossy(percent) => format!("lossy 10.0.0.9 --percent {percent} --node a"),
            Request::Partition { groups, one_way } => {
                format!("partition {groups} --name split {}", if one_way { "--one-way" } else { "" })
            }
        };
        format!("{request} --for {}s {}", self.lease.as_secs(), if self.allow_lockout { "--allow-lockout" } else { "" })
    }
}

fn library(case: &Case) -> Outcome {
    let open = |name: &str| Netns::named(name).unwrap();
    let inject = |fault: Fault| {
        if case.allow_lockout { fault.allow_lockout() } else { fault }
            .lease(case.lease)
            .require_hits(false)
            .inject(&open("a"))
    };
    let injected = match case.request {
        Request::Fault(kind, peer, direction) => {
            inject(Fault::new(playdead::Kind::plain(kind).unwrap(), peer).direction(direction))
        }
        Request::Lossy(percent) => inject(Fault::lossy("10.0.0.9", percent)),
        Request::Partition { groups, one_way } => {
            let groups: Vec<Vec<_>> =
                split_groups(groups).into_iter().map(|group| group.into_iter().map(open).collect()).collect();
            let partition = groups.iter().fold(Partition::new(), Partition::group).name("split").lease(case.lease);
            let partition = if one_way { partition.one_way() } else { partition };
            if case.allow_lockout { partition.allow_lockout() } else { partition }.require_hits(false).inject()
        }
    };
    injected.map(|_active| rulesets()).map_err(|error| {
        assert_eq!(error.kind(), ErrorKind::Usage, "{error}");
        error.to_string()
    })
}

/// The nodes a, b and c on a bridge. All of them, and `bare`, also have the address of a Docker bridge.
struct Rig {
    directory: PathBuf,
}

impl Rig {
    fn new() -> Self {
        NetNs::create("switch").unwrap();
        ip_batch("switch", "link add br0 up type bridge");
        for (number, node) in (1..).zip(NODES) {
            NetNs::create(node).unwrap();
            ip_batch(node, "link set lo up\nlink add docker0 type bridge\naddr add 172.17.0.1/16 dev docker0");
            if node != "bare" {
                ip_batch("switch", &format!("link add p{number} up master br0 type veth peer name eth0 netns {node}"));
                ip_batch(node, "link set eth0 addrgenmode none\nlink set eth0 up");
                ip_batch(node, &format!("addr add 10.0.0.{number}/24 dev eth0\naddr add fe80::{number}/64 dev eth0"));
            }
        }
        let directory = std::env::temp_dir().join("entry-points");
        fs::create_dir(&directory).unwrap();
        for (file, local) in [("local.toml", &NODES[..]), ("remote.toml", &[]), ("mixed.toml", &["a"])] {
            let line = |node| {
                if local.contains(&node) {
                    format!("nodes.{node}.netns = '{node}'\n")
                } else {
                    format!("nodes.{node}.via = 'nsenter --net=/run/netns/{node}'\n")
                }
            };
            fs::write(directory.join(file), NODES.map(line).concat()).unwrap();
        }
        Self { directory }
    }

    /// Runs playdead in `a`, where the user is logged in.
    fn run(&self, arguments: &str, input: &str) -> Output {
        let path = format!("{}:{}", Path::new(program()).parent().unwrap().display(), std::env::var("PATH").unwrap());
        let mut command = playdead();
        command.args(arguments.split_whitespace()).current_dir(&self.directory).env("PATH", path);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = netns("a").run(|| command.spawn()).unwrap().unwrap();
        child.stdin.take().unwrap().write_all(input.as_bytes()).unwrap();
        child.wait_with_output().unwrap()
    }

    fn run_or_refuse(&self, arguments: &str) -> Result<(), String> {
        let output = self.run(arguments, "");
        match output.status.code() {
            Some(0) => Ok(()),
            Some(2) => Err(String::from_utf8(output.stderr).unwrap()),
            _ => panic!("{arguments}: {output:?}"),
        }
    }

    fn command_line(&self, case: &Case, nodes: &str) -> Outcome {
        self.run_or_refuse(&format!("{} --nodes {nodes} --no-require-hits", case.arguments())).map(|()| rulesets())
    }

    fn session(&self, case: &Case) -> Outcome {
        let mut request = match case.request {
            Request::Fault(kind, peer, direction) => {
                json!({ "do": "inject", "kind": kind, "peers": [peer], "direction": direction })
            }
            Request::Lossy(percent) => {
                json!({ "do": "inject", "kind": format!("lossy:{percent}%"), "peers": ["10.0.0.9"] })
            }
            Request::Partition { groups, one_way } => {
                json!({ "do": "partition", "groups": split_groups(groups), "one-way": one_way, "name": "split" })
            }
        };
        request["for"] = format!("{}s", case.lease.as_secs()).into();
        request["require-hits"] = false.into();
        request["allow-lockout"] = case.allow_lockout.into();
        let reply: Value = serde_json::from_str(&stdout_of(&self.run("session", &request.to_string()))).unwrap();
        let Some(error) = reply["error"].as_str() else { return Ok(rulesets()) };
        assert_eq!(reply["code"], 2, "{reply}");
        Err(error.to_owned())
    }

    fn scenario(&self, case: &Case) -> Outcome {
        let arguments = case.arguments();
        let (key, value) =
            arguments.strip_prefix("partition ").map_or(("fault", &*arguments), |rest| ("partition", rest));
        let list =
            format!("for n in {}; do nsenter --net=/run/netns/$n nft -s list ruleset; done >rules", NODES.join(" "));
        fs::write(
            self.directory.join("scenario.toml"),
            format!("steps = [{{ {key} = '{value}' }}, {{ run.command = '{list}' }}]"),
        )
        .unwrap();
        self.run_or_refuse("run scenario.toml --nodes local.toml --privileged --no-require-hits")?;
        Ok(fs::read_to_string(self.directory.join("rules")).unwrap())
    }
}

impl Drop for Rig {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.directory);
        for name in NODES.into_iter().chain(["switch"]) {
            let _ = NetNs::delete(name);
        }
    }
}
