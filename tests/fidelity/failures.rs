//! The failures: how each is really made, and what playdead is asked for instead.

use std::time::Duration;

use testkit::net::{At, ip};

use crate::bystanders::{Bystander, Host};
use crate::cell::Check;
use crate::holder::Holder;
use crate::level::Level;
use crate::peer::BACKLOG;
use crate::places::{Family, Location, Rig, Vantage};
use crate::probes::{Probe, called_back_at};

/// Longer than the three seconds in which a connect with one repeated SYN, or a cold neighbour, fails.
const KERNEL_TIMERS: Duration = Duration::from_millis(4500);
/// Longer than the keepalive and the user timeout of the probes take.
const BRIEF: Duration = Duration::from_millis(3500);
/// How long a failure lasts that heals: midway between the keepalive at 2 s and the datagram at 2.5 s.
const CUT: Duration = Duration::from_millis(2250);

const WIRED: &[Location] = &[Location::Segment, Location::Routed];
const ROUTED: &[Location] = &[Location::Routed];
const EVERYWHERE: &[Location] = &[Location::Segment, Location::Routed, Location::Loopback];

/// A failure, made for real and by playdead.
#[derive(Clone, Copy)]
pub(crate) struct Failure {
    pub(crate) name: &'static str,
    /// What happens to the peer.
    pub(crate) what: &'static str,
    /// Where there is such a thing: nobody can unplug a machine from itself.
    pub(crate) locations: &'static [Location],
    /// Where playdead runs, as far as the location has these vantages.
    pub(crate) vantages: &'static [Vantage],
    /// Whether there is a switch between the client and the router.
    pub(crate) has_client_switch: bool,
    pub(crate) probes: &'static [Probe],
    /// What becomes of the peer's host. `None` leaves out the bystanders.
    pub(crate) host: Option<Host>,
    /// Whether the fault is limited to the process that runs the probes. Its bystander is [`Bystander::Client`].
    pub(crate) is_scoped: bool,
    /// How long is looked.
    pub(crate) timeout: Duration,
    /// How the network is, before anything is opened.
    pub(crate) prepare: fn(&mut Rig),
    /// The last thing before the event.
    pub(crate) before: fn(&mut Rig),
    pub(crate) real: fn(&mut Rig),
    /// playdead's arguments; `HOST` and `PORTS` stand for the peer, `GATEWAY` and `CLIENT` for those machines.
    pub(crate) command: &'static str,
    /// What is said besides where the peer's own process is elsewhere.
    pub(crate) elsewhere: &'static str,
    /// What really happens beside the simulation, once it is active.
    pub(crate) beside: fn(&mut Rig),
    /// How the real one is mended, after [`CUT`]. The simulated one is healed then.
    pub(crate) mend: Option<fn(&Rig)>,
    /// Whether it is in the sample that `scripts/test --all` runs.
    pub(crate) fast: bool,
}

impl Failure {
    /// What the row is called, of a peer there.
    pub(crate) fn row(&self, location: Location) -> String {
        let by = if self.needs_etcd() { "-etcd" } else { "" };
        format!("{}-{}{by}", self.name, location.name())
    }

    pub(crate) fn vantages_at(&self, location: Location) -> impl Iterator<Item = Vantage> {
        location.vantages().iter().copied().filter(|vantage| self.vantages.contains(vantage))
    }

    pub(crate) fn checks(&self) -> impl Iterator<Item = Check> {
        let mut checks: Vec<_> = self.probes.iter().copied().map(Check::Probe).collect();
        if self.host.is_some() {
            checks.extend(Bystander::UNSCOPED.map(Check::Bystander));
        }
        if self.is_scoped {
            checks.push(Check::Bystander(Bystander::Client));
        }
        checks.into_iter()
    }

    pub(crate) fn needs_etcd(&self) -> bool {
        self.probes.iter().any(|probe| probe.needs_etcd())
    }

    /// playdead's arguments for a peer there, without the scope.
    pub(crate) fn line(&self, location: Location, vantage: Vantage) -> String {
        let [v4, v6] = Family::ALL.map(|family| location.address_at(vantage, family));
        let ports = Probe::ports();
        let client = Family::ALL.map(|family| location.client_address(family).to_string());
        self.command
            .replace("HOST", &format!("{v4} {v6}"))
            .replace("PORTS", &format!("{v4}:{ports} [{v6}]:{ports}"))
            .replace("GATEWAY", "10.98.0.254 fd98::254")
            .replace("CLIENT", &client.join(","))
    }

    /// How long after the event the repair comes.
    pub(crate) fn mended_after(&self) -> Option<Duration> {
        self.mend.map(|_| CUT)
    }

    /// Lets playdead do it.
    pub(crate) fn simulate(&self, rig: &mut Rig, vantage: Vantage, level: Level) {
        let elsewhere = if vantage.at() == rig.peer_at() { "" } else { self.elsewhere };
        let scope = rig.clients.as_ref().map(|clients| format!(" --scope pid:{}", clients.first.pid()));
        let line = self.line(rig.location, vantage) + elsewhere + &scope.unwrap_or_default();
        rig.holder = Some(Holder::start(level.command(rig, vantage, &line)));
        (self.beside)(rig);
    }
}

fn nothing(_: &mut Rig) {}

/// While the peer cannot be reached, something happens there that etcd's watch must hear of later.
fn change(rig: &mut Rig) {
    if rig.etcd.is_some() {
        crate::etcd::change(rig);
    }
}

fn unplug_and_change(rig: &mut Rig) {
    unplug(rig);
    change(rig);
}

fn unplug(rig: &mut Rig) {
    rig.segment.unplug();
}

fn unplug_router(rig: &mut Rig) {
    rig.segment.unplug_router();
}

fn kill(rig: &mut Rig) {
    rig.server = None;
    rig.etcd = None;
}

fn stop(rig: &mut Rig) {
    for process in rig.processes() {
        process.stop();
    }
}

/// A neighbour is given up after three seconds, and so must not be the connect.
fn patient(rig: &mut Rig) {
    rig.segment.syn_retries(3);
}

fn forget_neighbours(rig: &mut Rig) {
    rig.segment.forget_neighbours();
}

/// A router that tells nobody that it cannot find a neighbour.
fn quiet(rig: &mut Rig) {
    rig.segment.nft(
        At::Router,
        "table inet quiet { chain out { type filter hook output priority 0; \
         icmp type destination-unreachable drop; icmpv6 type destination-unreachable drop; }; }",
    );
}

fn quiet_if_routed(rig: &mut Rig) {
    if rig.location.has_router() {
        quiet(rig);
    }
}

/// The probes would use up the rate limit for the ICMP errors that the second client must receive.
fn unlimited_errors(rig: &mut Rig) {
    rig.segment.unlimited_errors();
}

/// A quiet router that also replaces the client's address with its own.
fn masquerade(rig: &mut Rig) {
    quiet(rig);
    rig.segment.nft(
        At::Router,
        "table inet masquerades { chain out { type nat hook postrouting priority srcnat; \
         iifname eth1 oifname eth0 masquerade; }; }",
    );
}

fn quiet_with_defaults(rig: &mut Rig) {
    quiet(rig);
    rig.segment.sysctl(At::Client, "net.ipv4.tcp_syn_retries=6");
    rig.segment.linear_syns(4);
}

/// A router that soon gives up a neighbour that it does not find.
fn impatient_router(rig: &mut Rig) {
    patient(rig);
    rig.segment.unlimited_errors();
    for family in ["ipv4", "ipv6"] {
        rig.segment.sysctl(At::Router, &format!("net.{family}.neigh.eth0.retrans_time_ms=100"));
    }
}

fn forget_at_router(rig: &mut Rig) {
    ip(&["-n", &rig.segment.name(At::Router), "neigh", "flush", "dev", "eth0"]);
}

/// The switch believes this address at another port than the one that it is at, so that what is sent to it goes back
/// where it comes from, and is lost.
fn misdirect(rig: &mut Rig, mac: &str, port: &str) {
    let switch = rig.segment.name(At::Switch);
    let entry = ["bridge", "fdb", "replace", mac, "dev", port, "master", "static", "sticky"];
    ip(&[&["netns", "exec", &switch], &entry[..]].concat());
}

fn lose_to(rig: &mut Rig) {
    let port = if rig.location.has_router() { "r" } else { "c" };
    misdirect(rig, "02:00:00:00:00:02", port);
}

fn lose_from(rig: &mut Rig) {
    let mac = if rig.location.has_router() { "02:00:00:00:00:fe" } else { "02:00:00:00:00:01" };
    misdirect(rig, mac, "p");
}

/// As many connections wait for the process as may.
fn fill_accept_queues(rig: &mut Rig) {
    let client = rig.segment.client();
    let targets: Vec<_> = FULL_QUEUE.iter().flat_map(|probe| rig.targets(probe.port())).collect();
    for target in targets.into_iter().flat_map(|target| (0..=BACKLOG).map(move |_| target)) {
        rig.kept.push(client.run(|| std::net::TcpStream::connect(target)).unwrap().unwrap());
    }
}

fn stop_and_fill(rig: &mut Rig) {
    stop(rig);
    fill_accept_queues(rig);
}

/// A firewall on the way that lets no refusal through, written as an administrator would.
fn filter_refusals(rig: &mut Rig) {
    let ports = Probe::ports();
    let ends = "tcp flags & (fin | rst) != 0 drop;";
    let [v4, v6] = Family::ALL.map(|family| rig.location.address(family));
    // Members of a cluster connect to each other's ports. On loopback both ends have one address, but not one port.
    let opened = match rig.location {
        Location::Loopback => format!("tcp dport {} {ends}", called_back_at(true)),
        _ => format!("ip saddr {v4} tcp dport {ports} {ends} ip6 saddr {v6} tcp dport {ports} {ends}"),
    };
    let rules = format!(
        "tcp sport {ports} {ends} {opened} \
         icmp type destination-unreachable drop; icmpv6 type destination-unreachable drop;"
    );
    let (at, table, hook) = match rig.location {
        Location::Segment => (At::Switch, "bridge", "forward"),
        Location::Routed | Location::Translated => (At::Router, "inet", "forward"),
        Location::Loopback => (At::Client, "inet", "prerouting"),
    };
    rig.segment
        .nft(at, &format!("table {table} f {{ chain c {{ type filter hook {hook} priority -310; {rules} }}; }}"));
}

fn filter_and_kill(rig: &mut Rig) {
    filter_refusals(rig);
    kill(rig);
}

fn plug_in_again(rig: &Rig) {
    rig.plug_in_again();
}

const UNPLUGGED: Failure = Failure {
    name: "unplugged",
    what: "Unplugged, MAC address still cached",
    locations: &[Location::Segment],
    vantages: &Vantage::ALL,
    has_client_switch: false,
    probes: Probe::PLAIN,
    host: Some(Host::Unreachable),
    is_scoped: false,
    timeout: KERNEL_TIMERS,
    prepare: nothing,
    before: nothing,
    real: unplug,
    command: "dead-host HOST",
    elsewhere: "",
    beside: nothing,
    mend: None,
    fast: true,
};

const KILLED: Failure = Failure {
    name: "killed",
    what: "Process killed (kill -9)",
    locations: &Location::ALL,
    host: Some(Host::Reachable),
    real: kill,
    command: "dead-process PORTS",
    timeout: BRIEF,
    ..UNPLUGGED
};

const STOPPED: Failure = Failure {
    name: "stopped",
    what: "Process stopped (SIGSTOP)",
    locations: &Location::ALL,
    host: Some(Host::Reachable),
    real: stop,
    command: "hung-process PORTS",
    timeout: BRIEF,
    ..UNPLUGGED
};

/// The probes that open nothing before.
const NEW: &[Probe] = &[Probe::Connect, Probe::PollConnect, Probe::Udp, Probe::UdpRecverr, Probe::Ping, Probe::RawPing];

/// The probes that a full accept queue is for: what is open already is not touched by it.
const FULL_QUEUE: &[Probe] = &[Probe::Connect, Probe::PollConnect];

const QUIET: Failure = Failure {
    name: "unplugged-quiet",
    what: "Unplugged, router sends no ICMP errors",
    locations: &[Location::Routed, Location::Translated],
    prepare: quiet,
    fast: false,
    ..UNPLUGGED
};

const GATEWAY: Failure = Failure {
    name: "gateway-unplugged",
    what: "Client's gateway unplugged, MAC address still cached",
    locations: ROUTED,
    vantages: &[Vantage::Client, Vantage::Router],
    has_client_switch: true,
    probes: Probe::WITH_DELIVERY,
    real: unplug_router,
    command: "dead-host GATEWAY",
    fast: false,
    ..UNPLUGGED
};

/// At the translated location, the client uses a service address that the router both DNATs and masquerades.
const MASQUERADED: Failure = Failure {
    name: "unplugged-masqueraded",
    what: "Unplugged, router masquerades the client",
    vantages: &[Vantage::Router],
    probes: Probe::WITH_DELIVERY,
    prepare: masquerade,
    command: "dead-host HOST --with CLIENT",
    ..QUIET
};

const FILTERED: Failure = Failure {
    name: "killed-filtered",
    what: "Process killed, firewall drops FIN, RST and ICMP errors",
    locations: EVERYWHERE,
    real: filter_and_kill,
    command: "hush PORTS",
    beside: kill,
    timeout: KERNEL_TIMERS,
    fast: false,
    ..KILLED
};

const LOST_TO: Failure = Failure {
    name: "lost-to",
    what: "All packets to the peer are lost",
    locations: WIRED,
    probes: Probe::WITH_DELIVERY,
    real: lose_to,
    command: "dead-host HOST --direction to",
    fast: false,
    ..UNPLUGGED
};

const LOST_FROM: Failure = Failure {
    name: "lost-from",
    what: "All packets from the peer are lost",
    locations: WIRED,
    probes: Probe::WITH_DELIVERY,
    // The misdirected MAC address is the client's, so the real failure also loses the other server's packets.
    host: None,
    real: lose_from,
    command: "dead-host HOST --direction from",
    fast: false,
    ..UNPLUGGED
};

const REBOOTED: Failure = Failure {
    name: "rebooted",
    what: "Rebooted, open connections forgotten",
    locations: &[Location::Segment, Location::Routed, Location::Translated],
    real: Rig::reboot,
    host: Some(Host::Rebooted),
    command: "rebooted HOST",
    timeout: BRIEF,
    ..UNPLUGGED
};

const HEALED: Failure = Failure {
    name: "unplugged-healed",
    what: "Unplugged, then plugged in again",
    locations: WIRED,
    host: Some(Host::Reachable),
    real: unplug_and_change,
    beside: change,
    timeout: Duration::from_secs(5),
    mend: Some(plug_in_again),
    fast: false,
    ..UNPLUGGED
};

/// A sample without shortened timers.
const DEFAULTS: Failure = Failure {
    name: "unplugged-quiet-defaults",
    what: "Unplugged, no ICMP errors, default TCP timeouts",
    prepare: quiet_with_defaults,
    probes: &[Probe::Connect, Probe::PollConnect],
    host: None,
    timeout: Duration::from_secs(150),
    ..QUIET
};

/// gRPC asks after ten seconds whether its peer is there, and waits a second for the answer.
const ETCD_KEEPALIVE: Duration = Duration::from_millis(12_500);

/// The same failure, looked at by etcd's client. It sees no more of the way to the peer than the other probes do, so
/// one location is enough.
const fn by_etcd(failure: Failure) -> Failure {
    let (first, _) = failure.locations.split_at(1);
    Failure { probes: Probe::ETCD, host: None, timeout: ETCD_KEEPALIVE, locations: first, fast: false, ..failure }
}

/// The same failure for only one of two clients. A scoped fault must be injected in the client's namespace.
const fn scoped(name: &'static str, what: &'static str, failure: Failure) -> Failure {
    Failure { name, what, is_scoped: true, vantages: &[Vantage::Client], host: None, fast: false, ..failure }
}

/// The failures that playdead can simulate at this level. A scope needs the cgroup match.
pub(crate) fn at(level: Level) -> impl Iterator<Item = &'static Failure> {
    ALL.iter().filter(move |failure| level == Level::Full || !failure.is_scoped)
}

/// Every failure.
pub(crate) const ALL: &[Failure] = &[
    UNPLUGGED,
    by_etcd(UNPLUGGED),
    Failure {
        name: "unplugged-cold",
        what: "Unplugged, MAC address not cached",
        prepare: patient,
        before: forget_neighbours,
        fast: false,
        ..UNPLUGGED
    },
    QUIET,
    by_etcd(QUIET),
    DEFAULTS,
    Failure {
        name: "unplugged-answering",
        what: "Unplugged, router reports \"host unreachable\"",
        locations: ROUTED,
        // What many senders hear at once is chance: what waits for a neighbour is dropped without an error when another
        // packet comes while the router gives the neighbour up (`neigh_timer_handler`).
        probes: NEW,
        prepare: impatient_router,
        before: forget_at_router,
        fast: false,
        ..UNPLUGGED
    },
    MASQUERADED,
    GATEWAY,
    KILLED,
    by_etcd(KILLED),
    FILTERED,
    by_etcd(FILTERED),
    STOPPED,
    by_etcd(STOPPED),
    Failure {
        name: "stopped-full",
        what: "Process stopped, accept queue full",
        probes: FULL_QUEUE,
        real: stop_and_fill,
        elsewhere: " --backlog 16",
        beside: fill_accept_queues,
        timeout: KERNEL_TIMERS,
        fast: false,
        ..STOPPED
    },
    LOST_TO,
    by_etcd(LOST_TO),
    LOST_FROM,
    by_etcd(LOST_FROM),
    REBOOTED,
    by_etcd(REBOOTED),
    HEALED,
    by_etcd(HEALED),
    scoped(
        "scoped-unplugged",
        "Scoped: unplugged, MAC address cached, no ICMP errors",
        Failure { locations: REBOOTED.locations, prepare: quiet_if_routed, ..UNPLUGGED },
    ),
    scoped("scoped-killed", "Scoped: process killed", KILLED),
    scoped(
        "scoped-killed-filtered",
        "Scoped: process killed behind a firewall",
        Failure { prepare: unlimited_errors, ..FILTERED },
    ),
    scoped("scoped-stopped", "Scoped: process stopped", STOPPED),
    scoped("scoped-rebooted", "Scoped: rebooted", REBOOTED),
];
