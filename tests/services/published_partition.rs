//! Partitions between containers that dial each other's published ports.

use std::io::{ErrorKind, Write};
use std::net::{IpAddr, SocketAddr, TcpListener, TcpStream};

use playdead::linux::netns::NetNs;
use serde_json::{Value, json};
use testkit::cli::{program, tool};
use testkit::flow::Flow;
use testkit::net::view::BRIEF;
use testkit::session::Session;
use testkit::{DEADLINE, eventually, receive};

use crate::rig::engines::{Machine, OUTSIDE, wait_until_served};

/// Member N publishes its client port as 2379N and its peer port as 2380N.
fn etcd_project() -> String {
    let url = |number| format!("http://host.docker.internal:2380{number}");
    let all = [1, 2, 3].map(|number| format!("etcd{number}={}", url(number))).join(",");
    let service = |number| {
        format!(
            "
  etcd{number}:
    image: localhost/etcd
    container_name: etcd{number}
    extra_hosts: ['host.docker.internal:host-gateway']
    ports: ['2379{number}:2379', '2380{number}:2380']
    command: etcd --name etcd{number} --data-dir /tmp/data --listen-client-urls http://0.0.0.0:2379
      --advertise-client-urls http://etcd{number}:2379 --listen-peer-urls http://0.0.0.0:2380
      --initial-advertise-peer-urls {} --initial-cluster {all} --heartbeat-interval 50 --election-timeout 500",
            url(number)
        )
    };
    format!("services:{}", [1, 2, 3].map(service).concat())
}

fn curl(from: &NetNs, arguments: &[&str]) -> bool {
    from.run(|| tool("curl").arg("-sfm2").args(arguments).output().unwrap()).unwrap().status.success()
}

fn json_of(machine: &Machine, line: &str) -> Value {
    serde_json::from_str(&machine.playdead(&format!("{line} --json"))).unwrap()
}

#[test]
fn a_member_that_is_dialed_through_the_host_is_isolated_like_an_unplugged_one() {
    let machine = Machine::with(&["docker"]);
    machine.compose_up("kv", "compose.yaml", &etcd_project());
    let (compose, client) = (format!("--compose {}", machine.directory().display()), machine.client());
    let members = ["etcd1", "etcd2", "etcd3"].map(|name| machine.inside("docker", name));
    let wait_until_healthy = || {
        for number in 1..=3 {
            wait_until_served(&client, format!("{OUTSIDE}:2379{number}").parse().unwrap());
        }
    };
    let writes = |member: &NetNs| curl(member, &["http://127.0.0.1:2379/v3/kv/put", "-d", r#"{"key":"aw=="}"#]);
    let assert_isolated = || {
        assert!(!writes(&members[0]));
        eventually("the majority accepts writes", || writes(&members[1]) && writes(&members[2]));
        assert!(!writes(&members[0]));
    };
    wait_until_healthy();
    eventually("the member accepts writes", || writes(&members[0]));

    machine.playdead(&format!("partition --isolate etcd1 {compose}"));
    assert_isolated();
    for number in 1..=3 {
        assert!(curl(&client, &[&format!("http://{OUTSIDE}:2379{number}/version")]));
    }
    let status = machine.playdead(&format!("status {compose}"));
    assert!(status.contains("etcd1, etcd2, etcd3, published ports") && !status.contains("STALE"), "{status}");
    let probed = machine.playdead(&format!("probe {compose}"));
    assert!(["172.17.0.1:23801", "172.17.0.1:23802"].iter().all(|port| probed.contains(port)), "{probed}");
    machine.playdead(&format!("heal --no-require-hits {compose}"));
    wait_until_healthy();

    let steps = "steps = [
        { wait = { quorum = 'all', within = '60s' } },
        { partition = '--isolate etcd2 --name cut' },
        { wait = { no-quorum = 'etcd2', within = '30s' } },
    ]";
    machine.playdead(&format!("run {} {compose}", machine.file("isolate.toml", steps)));
    wait_until_healthy();

    machine.unplug("docker", "etcd1");
    assert_isolated();
}

const NAMES: [&str; 4] = ["n0", "n1", "n2", "n3"];

/// Container N publishes its ports 80 and 81 as 80N0 and 80N1. The test listens on them.
struct Mesh {
    machine: Machine,
    /// The command for playdead.
    playdead: String,
    /// `--nodes FILE`, where the last node is given by its PID.
    nodes: String,
    inside: [NetNs; 4],
    /// The addresses at which the containers reach the host's ports.
    hosts: Vec<IpAddr>,
    listeners: Vec<TcpListener>,
}

impl Mesh {
    /// `start` takes a name and options, and returns the container's PID.
    fn new(machine: Machine, playdead: String, hosts: &str, start: impl Fn(&Machine, &str, &str) -> String) -> Self {
        let pids = [0, 1, 2, 3].map(|number| {
            let range = format!("80{number}0-80{number}1:80-81");
            let options = format!("--network pdtest -p {range} -p {OUTSIDE}:80{number}2:82/udp");
            start(&machine, NAMES[number], &options)
        });
        let nodes = NAMES[..3].iter().map(|name| format!("nodes.{name}.container = '{name}'\n")).collect::<Vec<_>>();
        let nodes = machine.file("nodes.toml", &format!("{}nodes.n3.pid = {}", nodes.concat(), pids[3]));
        let inside = pids.map(|pid| machine.network_of(&pid));
        let listen = |ns: &NetNs| ns.run(|| TcpListener::bind("0.0.0.0:81")).unwrap().unwrap();
        let (listeners, nodes) = (inside.iter().map(listen).collect(), format!("--nodes {nodes}"));
        let hosts = hosts.split(' ').map(|address| address.parse().unwrap()).collect();
        Self { machine, playdead, nodes, inside, hosts, listeners }
    }

    fn rootful(machine: Machine, engine: &str, hosts: &str) -> Self {
        Self::new(machine, program().to_owned(), hosts, |machine, name, options| {
            machine.start(engine, name, options, "sleep infinity");
            machine.done(&format!("{engine} inspect --format {{{{.State.Pid}}}} {name}"))
        })
    }

    #[track_caller]
    fn playdead(&self, line: &str) -> String {
        self.machine.done(&format!("{} {line} {}", self.playdead, self.nodes))
    }

    fn connect(from: &NetNs, host: IpAddr, to: usize) -> std::io::Result<TcpStream> {
        let port = format!("80{to}1").parse().unwrap();
        from.run(|| TcpStream::connect_timeout(&SocketAddr::new(host, port), BRIEF)).unwrap()
    }

    /// Asserts that exactly these pairs cannot connect, at any address of the host, and that the client always can.
    #[track_caller]
    fn assert_cut(&self, is_cut: impl Fn(usize, usize) -> bool + Sync) {
        let (client, is_cut) = (&self.machine.client(), &is_cut);
        let check = |from: &NetNs, host: IpAddr, to: usize, is_cut: bool| {
            if is_cut {
                let error = Self::connect(from, host, to).err().map(|error| error.kind());
                assert_eq!(error, Some(ErrorKind::TimedOut), "to n{to} at {host}");
            } else {
                eventually(&format!("n{to} is reachable at {host}"), || Self::connect(from, host, to));
            }
        };
        std::thread::scope(|scope| {
            for to in 0..4 {
                scope.spawn(move || check(client, OUTSIDE.parse().unwrap(), to, false));
                for from in (0..4).filter(|from| *from != to) {
                    for host in &self.hosts {
                        scope.spawn(move || check(&self.inside[from], *host, to, is_cut(from, to)));
                    }
                }
            }
        });
    }

    /// Both ends of a connection from n0 to n1.
    fn open_connection(&self) -> [TcpStream; 2] {
        let mut dialer = eventually("n1 is reachable", || Self::connect(&self.inside[0], self.hosts[0], 1));
        dialer.write_all(b"?").unwrap();
        let mut accepted = self.listeners[1].incoming().map(Result::unwrap);
        let accepted = accepted.find(|stream| receive(stream, DEADLINE) == Ok(1)).unwrap();
        [dialer, accepted]
    }

    fn flow(&self, from: usize, to: usize) -> Flow {
        let dialed = format!("{OUTSIDE}:80{to}2").parse().unwrap();
        Flow::open(&self.inside[from], dialed, &self.inside[to], "0.0.0.0:82".parse().unwrap())
    }

    fn assert_partitions_cut_published_ports(&self) {
        let (mut ends, flows) = (self.open_connection(), [self.flow(0, 1), self.flow(1, 0)]);
        self.assert_cut(|_, _| false);

        self.playdead("partition n0,n2 n1,n3");
        for end in &mut ends {
            end.write_all(b"!").unwrap();
        }
        assert_eq!(ends.each_ref().map(|end| receive(end, BRIEF)), [Err(ErrorKind::WouldBlock); 2]);
        assert_eq!(flows.each_ref().map(Flow::delivers), [[false; 2]; 2]);
        self.assert_cut(|from, to| from % 2 != to % 2);
        self.playdead("probe");

        // n0 does not receive from n1, whichever of them has dialed.
        self.playdead("partition n0 n1 --one-way --replace");
        assert_eq!(flows.each_ref().map(Flow::delivers), [[true, false], [false, true]]);
        self.assert_cut(|from, to| from + to == 1);
        self.playdead("probe");
        assert!(!self.playdead("status").contains("STALE"));

        self.playdead("heal --no-require-hits");
        assert_eq!(ends.each_ref().map(|end| receive(end, DEADLINE)), [Ok(1); 2]);
        self.assert_cut(|_, _| false);
    }
}

#[testkit::extra_test]
fn partitions_cut_the_ports_that_docker_proxies() {
    let machine = Machine::with(&["docker"]);
    machine.done("docker network rm pdtest");
    machine.done("docker network create --ipv6 --subnet 172.30.0.0/24 --subnet fd30::/64 pdtest");
    let mesh = Mesh::rootful(machine, "docker", &format!("{OUTSIDE} 172.30.0.1 172.17.0.1 fd30::1"));
    mesh.assert_partitions_cut_published_ports();

    let assert_cuts = |cuts: &Value| {
        let has = |from, to| cuts.as_array().unwrap().contains(&json!({ "from": NAMES[from], "to": NAMES[to] }));
        mesh.assert_cut(has);
    };
    for shape in ["ring", "bridge"] {
        assert_cuts(&json_of(&mesh.machine, &format!("partition --split {shape} {}", mesh.nodes))["cuts"]);
        mesh.playdead("heal --no-require-hits");
    }

    let note = |peers: &str| {
        let output = mesh.machine.try_playdead(&format!("dead-host {peers} --node n0 --dry-run {}", mesh.nodes));
        let notes = String::from_utf8(output.stderr).unwrap();
        Some(notes.split_once("also published on the host, for example at ")?.1.split_once(';')?.0.to_owned())
    };
    assert_eq!(note("n1:81").as_deref(), Some("172.30.0.1:8011,[fd30::1]:8011"));
    assert_eq!((note("n1:81 172.30.0.1:8011 [fd30::1]:8011"), note("n1:83"), note("n0")), (None, None, None));

    let limited = mesh.machine.try_playdead(&format!("dead-host n1 --with n0 --dry-run {}", mesh.nodes));
    let notes = String::from_utf8(limited.stderr).unwrap();
    assert!(
        notes.contains("--with does not match connections through the published ports 8000,8001,8002,8010"),
        "{notes}"
    );

    let mut session = Session::start(mesh.machine.command(program()).arg("session"));
    let groups = json!([[{ "container": "n0" }], [{ "container": "n1" }]]);
    let name = session.done(&json!({ "do": "partition", "groups": groups }))["name"].clone();
    let hits = |session: &mut Session| session.done(&json!({ "do": "counters", "name": name }))["to_peer"].clone();
    Mesh::connect(&mesh.inside[0], mesh.hosts[0], 2).unwrap();
    assert_eq!(hits(&mut session)["packets"], 0);
    Mesh::connect(&mesh.inside[0], mesh.hosts[0], 1).unwrap_err();
    assert!(hits(&mut session)["packets"].as_u64() > Some(0));
    session.done(&json!({ "do": "heal", "require-hits": false, "names": [name] }));

    let flap = format!("flap partition n0 n1 --down 1s --up 1s --cycles 30 {} --require-hits --privileged", mesh.nodes);
    let script =
        "until ! timeout 0.5 nsenter -n -t $(docker inspect -f {{.State.Pid}} n0) bash -c ': </dev/tcp/10.97.0.1/8011'
        do sleep 0.05; done";
    let mut command = mesh.machine.command(program());
    let flapped = command.args(flap.split(' ')).args(["--", "timeout", "50", "sh", "-c", script]).output().unwrap();
    assert!(flapped.status.success(), "{flapped:?}");
}

#[testkit::extra_test]
fn partitions_cut_the_ports_that_podman_translates() {
    let machine = Machine::with(&["podman"]);
    let gateway = machine.done("podman network inspect --format {{range.Subnets}}{{.Gateway}}{{end}} pdtest");
    let mesh = Mesh::rootful(machine, "podman", &format!("{OUTSIDE} {gateway}"));
    mesh.assert_partitions_cut_published_ports();

    mesh.machine.done("podman pause n1");
    let planned = mesh.machine.try_playdead(&format!("partition n0 n1 --dry-run --json {}", mesh.nodes));
    // With cgroup v1, a frozen process would outlive the machine.
    mesh.machine.done("podman unpause n1");
    assert!(String::from_utf8_lossy(&planned.stdout).contains(&format!("{OUTSIDE}:8011")), "{planned:?}");
}

#[testkit::extra_test]
fn partitions_cut_the_ports_that_rootless_podman_forwards() {
    let machine = Machine::with(&["user"]);
    machine.prepare_rootless();
    let playdead = machine.playdead_under_sudo();
    let start = |machine: &Machine, name: &str, options: &str| machine.start_rootless(name, options, "sleep infinity");
    Mesh::new(machine, playdead, OUTSIDE, start).assert_partitions_cut_published_ports();
}
