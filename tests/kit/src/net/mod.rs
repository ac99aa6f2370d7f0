//! A client and a peer, on one network segment or with a router between, in namespaces with random names; a peer's
//! process to kill, and views of it.

pub mod capture;
pub mod cli;
pub mod other_host;
pub mod places;
pub mod server;
pub mod view;

use std::hash::{BuildHasher, RandomState};
use std::io::Write;
use std::net::{IpAddr, SocketAddr};
use std::process::{Command, Stdio};

use playdead::linux::netns::NetNs;
use playdead::linux::sysctl;
use playdead::{Fault, InjectedFault, Netns};
use server::Server;

use crate::cli::{stdout_of, tool};
use crate::eventually;

/// The port that faults are about.
pub const PORT: u16 = 2379;
/// A port of the same process that they are not about; datagrams are sent back there.
pub const OTHER_PORT: u16 = 2380;

const PEER_MAC: &str = "02:00:00:00:00:02";

/// The peer by both families.
pub fn targets() -> [SocketAddr; 2] {
    at_port(PORT)
}

/// The peer's other port by both families.
pub fn other_port() -> [SocketAddr; 2] {
    at_port(OTHER_PORT)
}

/// A port of the peer by both families.
pub fn at_port(port: u16) -> [SocketAddr; 2] {
    ["10.99.0.2", "fd99::2"].map(|address| SocketAddr::new(address.parse().unwrap(), port))
}

/// A failure of the peer's machine by both families: `host_fault(Fault::dead_host)`.
pub fn host_fault(kind: impl Fn(IpAddr) -> Fault) -> Fault {
    let [v4, v6] = targets().map(|target| target.ip());
    kind(v4).and(v6)
}

/// A failure of a port of the peer by both families: `port_fault(PORT, Fault::dead_process)`.
pub fn port_fault(port: u16, kind: impl Fn(SocketAddr) -> Fault) -> Fault {
    let [v4, v6] = at_port(port);
    kind(v4).and(v6)
}

/// An address on the segment that nobody has.
pub fn nobody() -> SocketAddr {
    SocketAddr::new([10, 99, 0, 9].into(), PORT)
}

/// A namespace of a segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum At {
    Client,
    Peer,
    /// The bridge that the peer is plugged in at.
    Switch,
    /// Between the client and the switch, if there is one.
    Router,
}

/// The namespaces. Gone when dropped.
pub struct Segment {
    name: String,
    routed: bool,
    /// Whether the client reaches the router through a switch instead of a direct cable.
    has_client_switch: bool,
}

impl Segment {
    /// The client at `10.99.0.1` and `fd99::1`, the peer at `.2`, and the switch between them.
    pub fn new() -> Self {
        Self::wired(false, false)
    }

    /// The client at `10.98.0.1` and `fd98::1`, and a router that is `254` there and on the peer's segment.
    pub fn routed() -> Self {
        Self::wired(true, false)
    }

    /// Like [`Self::routed`], with a second bridge between the client and the router. The client keeps its carrier when
    /// the router is unplugged.
    pub fn routed_with_client_switch() -> Self {
        Self::wired(true, true)
    }

    fn wired(routed: bool, has_client_switch: bool) -> Self {
        let random = RandomState::new().hash_one(std::process::id()) >> 24;
        let segment = Self { name: format!("pdp{random:010x}"), routed, has_client_switch };
        segment.wire();
        segment
    }

    fn wire(&self) {
        let [client, peer, switch] = [At::Client, At::Peer, At::Switch].map(|at| self.name(at));
        for ns in self.names() {
            create_namespace(&ns);
        }
        ip_batch(&switch, "link set lo up\nlink add br0 up type bridge mcast_snooping 0");
        if self.routed {
            let router = self.name(At::Router);
            plug_in(&router, &switch, "r", 254);
            self.wire_router(&client, &router);
        } else {
            plug_in(&client, &switch, "c", 1);
        }
        plug_in(&peer, &switch, "p", 2);
        self.lead_peer_back();
        self.warm_neighbours();
    }

    fn wire_router(&self, client: &str, router: &str) {
        if self.has_client_switch {
            let switch = self.name(At::Switch);
            ip_batch(&switch, "link add br1 up type bridge mcast_snooping 0");
            plug_into_subnet(client, "eth0", &switch, "c", 98, 1);
            plug_into_subnet(router, "eth1", &switch, "g", 98, 254);
            ip_batch(client, &default_routes(98));
        } else {
            let link = format!("link add eth0 type veth peer name eth1 netns {router}\n");
            ip_batch(client, &(link + &configure("eth0", 98, 1) + &default_routes(98)));
            ip_batch(router, &configure("eth1", 98, 254));
        }
        self.sysctl(At::Router, "net.ipv4.ip_forward=1");
        self.sysctl(At::Router, "net.ipv6.conf.all.forwarding=1");
    }

    fn lead_peer_back(&self) {
        if self.routed {
            ip_batch(&self.name(At::Peer), &default_routes(99));
        }
    }

    fn warm_neighbours(&self) {
        for target in targets() {
            self.ping_until_answered(&["-n"], target);
        }
    }

    /// Pings until the bridge forwards and the neighbours are known. A new IPv6 address works a little later than
    /// `ip` returns: a ping that comes too early is lost, and a router may say unreachable at first.
    pub fn ping_until_answered(&self, options: &[&str], target: SocketAddr) {
        let mut ping = tool("ping");
        ping.args(["-q", "-c", "1", "-W", "0.2"]).args(options).arg(target.ip().to_string());
        let answered = || self.client().run(|| ping.output()).unwrap().unwrap().status.success();
        eventually(&format!("{target} answers a ping"), answered);
    }

    /// What the namespace is called.
    pub fn name(&self, at: At) -> String {
        let role = match at {
            At::Client => "c",
            At::Peer => "p",
            At::Switch => "s",
            At::Router => "r",
        };
        format!("{}{role}", self.name)
    }

    /// Whether there is such a namespace.
    pub fn has(&self, at: At) -> bool {
        self.routed || at != At::Router
    }

    fn all(&self) -> impl Iterator<Item = At> {
        [At::Client, At::Peer, At::Switch, At::Router].into_iter().filter(|at| self.has(*at))
    }

    fn names(&self) -> Vec<String> {
        self.all().map(|at| self.name(at)).collect()
    }

    pub fn netns(&self, at: At) -> NetNs {
        NetNs::named(&self.name(at)).unwrap()
    }

    pub fn client(&self) -> NetNs {
        self.netns(At::Client)
    }

    /// Makes a fault there, which needs no hits. Healed when dropped.
    #[track_caller]
    pub fn inject(&self, at: At, fault: &Fault) -> InjectedFault {
        fault.clone().require_hits(false).inject(&Netns::named(&self.name(at)).unwrap()).unwrap()
    }

    /// Heals it, and nothing may be left.
    #[track_caller]
    pub fn heal_fault(&self, at: At, fault: InjectedFault) {
        fault.heal().unwrap();
        assert_eq!(self.listed(at), "", "left after heal");
    }

    /// Killing the peer's process resets the connections that it has not accepted yet, instead of closing them.
    pub fn wait_until_accepted(&self) {
        crate::tcp::wait_until_accepted(&self.netns(At::Peer));
    }

    /// Pulls the peer's cable at the switch.
    pub fn unplug(&self) {
        ip(&["-n", &self.name(At::Switch), "link", "set", "p", "nomaster"]);
    }

    /// Pulls both cables of the router, in a segment from [`Self::routed_with_client_switch`].
    pub fn unplug_router(&self) {
        ip_batch(&self.name(At::Switch), "link set g nomaster\nlink set r nomaster");
    }

    /// Takes the peer's power and gives it back: its machine has the same addresses and knows nothing any more.
    pub fn reboot(&self, server: Server) -> Server {
        self.reboot_machine(|| drop(server));
        self.serve()
    }

    /// The same without a process afterwards; `end` ends what runs.
    pub fn reboot_machine(&self, end: impl FnOnce()) {
        let (peer, switch) = (self.name(At::Peer), self.name(At::Switch));
        self.unplug();
        end();
        ip(&["-n", &peer, "link", "del", "eth0"]);
        NetNs::delete(&peer).unwrap();
        create_namespace(&peer);
        plug_in(&peer, &switch, "p", 2);
        self.lead_peer_back();
        self.warm_neighbours();
    }

    /// Gives the peer a real firewall that rejects everything with these ICMP and ICMPv6 codes.
    pub fn reject_on_peer(&self, v4: &str, v6: &str) {
        self.filter_on_peer(&format!(
            "type filter hook input priority 0; icmpv6 type {{ nd-neighbor-solicit, nd-neighbor-advert }} accept; \
             meta nfproto ipv4 reject with icmp type {v4}; meta nfproto ipv6 reject with icmpv6 type {v6};"
        ));
    }

    /// Gives the peer a real firewall that drops its RSTs, FINs and ICMP errors.
    pub fn drop_refusals_on_peer(&self) {
        self.filter_on_peer(
            "type filter hook output priority 0; tcp sport 2379 tcp flags & (rst | fin) != 0 drop; \
             icmp type destination-unreachable drop; icmpv6 type destination-unreachable drop;",
        );
    }

    fn filter_on_peer(&self, chain: &str) {
        self.nft(At::Peer, &format!("table inet probe {{ chain filter {{ {chain} }}; }}"));
    }

    /// Adds a permanent neighbour entry for the peer's link-local address. `dead-host` includes that address if it is known,
    /// so without the entry its rules depend on when neighbour discovery last ran.
    pub fn pin_link_local(&self, at: At) {
        self.inside(at, &["ip", "neigh", "replace", "fe80::ff:fe00:2", "lladdr", PEER_MAC, "dev", "eth0"]);
        self.freeze_neighbours();
    }

    /// Calls [`freeze_neighbours`] for all namespaces.
    pub fn freeze_neighbours(&self) {
        for name in self.names() {
            freeze_neighbours(&name);
        }
    }

    pub fn forget_neighbours(&self) {
        ip(&["-n", &self.name(At::Client), "neigh", "flush", "dev", "eth0"]);
    }

    /// Neighbour entries that never fail, as behind a quiet router.
    pub fn pin_neighbours(&self) {
        self.pin_neighbours_on("eth0");
    }

    pub fn pin_neighbours_on(&self, device: &str) {
        for target in targets() {
            let address = target.ip().to_string();
            let client = self.name(At::Client);
            ip(&["-n", &client, "neigh", "replace", &address, "lladdr", PEER_MAC, "dev", device]);
        }
    }

    pub fn sysctl(&self, at: At, setting: &str) {
        let (name, value) = setting.strip_prefix("net.").unwrap().split_once('=').unwrap();
        sysctl::set(&self.netns(at), &[(&name.replace('.', "/"), value)]).unwrap();
    }

    /// Nobody limits how often ICMP errors are sent: for tests that draw more than six in a second.
    pub fn unlimited_errors(&self) {
        for at in self.all() {
            self.sysctl(at, "net.ipv4.icmp_ratelimit=0");
            self.sysctl(at, "net.ipv6.icmp.ratelimit=0");
        }
    }

    /// The client gives a connect up after so many repeated SYNs, sent after 1, 3, 7, ... seconds.
    pub fn syn_retries(&self, number: u8) {
        self.sysctl(At::Client, &format!("net.ipv4.tcp_syn_retries={number}"));
        self.linear_syns(0);
    }

    /// So many SYNs are repeated after a second each before the times double. Kernels before 6.5 double at once.
    pub fn linear_syns(&self, number: u8) {
        let setting = format!("net.ipv4.tcp_syn_linear_timeouts={number}");
        self.inside(At::Client, &["sysctl", "-e", "-q", "-w", &setting]);
    }

    /// Gives a device of the client another name. Kernels before 6.3 rename none that is up; one that was down has to be
    /// given its IPv6 address and its neighbours again.
    pub fn rename(&self, device: &str, name: &str) {
        let client = self.name(At::Client);
        ip(&["-n", &client, "link", "set", device, "down"]);
        ip(&["-n", &client, "link", "set", device, "name", name, "up"]);
        ip(&["-n", &client, "addr", "replace", "fd99::1/64", "dev", name, "nodad"]);
        self.pin_neighbours_on(name);
        wait_until_up(&client, name);
    }

    /// The client's own routing refuses the peer.
    pub fn refuse_by_route(&self, kind: &str) {
        let client = self.name(At::Client);
        ip(&["-n", &client, "route", "add", kind, "10.99.0.2/32"]);
        ip(&["-n", &client, "-6", "route", "add", kind, "fd99::2/128", "metric", "1"]);
    }

    /// How many TCP connections of the client stand.
    pub fn established(&self) -> usize {
        let shown = self.inside(At::Client, &["cat", "/proc/net/tcp", "/proc/net/tcp6"]);
        shown.lines().filter(|line| line.split_whitespace().nth(3) == Some("01")).count()
    }

    /// Runs a command in a namespace and gives what it prints.
    pub fn inside(&self, at: At, command: &[&str]) -> String {
        run_in(&self.netns(at), command)
    }
}

impl Drop for Segment {
    fn drop(&mut self) {
        for ns in self.names() {
            let _ = NetNs::delete(&ns);
        }
    }
}

/// Makes the neighbour entries of a namespace permanent, so that its kernel neither probes nor forgets them.
pub fn freeze_neighbours(ns: &str) {
    let permanent = |entry: &str| match entry.split(' ').collect::<Vec<_>>()[..] {
        [address, "dev", device, "lladdr", mac, ..] => {
            Some(format!("neigh replace {address} lladdr {mac} dev {device} nud permanent\n"))
        }
        _ => None,
    };
    ip_batch(ns, &ip(&["-n", ns, "neigh", "show"]).lines().filter_map(permanent).collect::<String>());
}

fn create_namespace(name: &str) {
    // A new namespace inherits forwarding from the host. Duplicate address detection would delay IPv6 by up to 2 s.
    let settings = [("ipv4/ip_forward", "0"), ("ipv6/conf/default/accept_dad", "0")];
    sysctl::set(&NetNs::create(name).unwrap(), &settings).unwrap();
}

/// The kernel drops what is sent on a device between the moment when it is taken up and the one when it says that it is.
pub fn wait_until_up(ns: &str, device: &str) {
    eventually(&format!("{device} is up"), || ip(&["-n", ns, "link", "show", "dev", device]).contains("state UP"));
}

/// A cable from the switch to a machine, with the same MAC address every time.
pub fn plug_in(ns: &str, switch: &str, port: &str, number: u8) {
    plug_into_subnet(ns, "eth0", switch, port, 99, number);
}

/// Subnet 99 is on `br0`, and subnet 98 on `br1`.
fn plug_into_subnet(ns: &str, device: &str, switch: &str, port: &str, subnet: u8, number: u8) {
    let bridge = 99 - subnet;
    let mac = format!("02:00:00:00:{bridge:02x}:{number:02x}");
    let link = format!("link add {device} address {mac} type veth peer name {port} netns {switch}\n");
    ip_batch(ns, &(link + &configure(device, subnet, number)));
    ip(&["-n", switch, "link", "set", port, "master", &format!("br{bridge}"), "up"]);
}

/// The `ip` commands that bring up `lo` and a device with its addresses.
fn configure(device: &str, net: u8, number: u8) -> String {
    format!(
        "link set lo up\nlink set {device} up\n\
         addr add 10.{net}.0.{number}/24 dev {device}\naddr add fd{net}::{number}/64 dev {device} nodad\n"
    )
}

fn default_routes(net: u8) -> String {
    format!("route add 0.0.0.0/0 via 10.{net}.0.254\nroute add ::/0 via fd{net}::254\n")
}

/// Runs `ip` commands, one per line, in a namespace.
#[track_caller]
pub fn ip_batch(ns: &str, commands: &str) {
    let spawn = || Command::new("ip").args(["-batch", "-"]).stdin(Stdio::piped()).spawn();
    let mut child = NetNs::named(ns).unwrap().run(spawn).unwrap().unwrap();
    writeln!(child.stdin.take().unwrap(), "{commands}").unwrap();
    assert!(child.wait().unwrap().success(), "in {ns}:\n{commands}");
}

/// Runs a command in a network namespace, asserts success and returns its output. Unlike `ip netns exec`, this does not
/// remount `/sys`.
#[track_caller]
pub fn run_in(netns: &NetNs, command: &[&str]) -> String {
    stdout_of(&netns.run(|| Command::new(command[0]).args(&command[1..]).output()).unwrap().unwrap())
}

pub fn ip(args: &[&str]) -> String {
    let output = Command::new("ip").args(args).output().unwrap();
    assert!(output.status.success(), "ip {args:?}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}
