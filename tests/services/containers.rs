//! Faults in Docker and Podman containers, compared with real failures.
//!
//! The comparison uses pings and IPv4 connections, both over the bridge and through a published port. On Docker 20.10
//! and Podman 4.3, `hung-process` matches `docker pause`, except in the timing of ACKs. `dead-process` matches a killed
//! process whose container network remains. `dead-host` matches a detached veth device for the first 0.8 s; after a
//! real detach, neighbours later report "host unreachable".
//!
//! No fault matches `docker kill` of a container that owns its network. Clients on the bridge get a FIN and then
//! silence, while published ports refuse connections.

use std::net::SocketAddr;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use playdead::fault::symptoms::signature::Expect;
use playdead::linux::netns::NetNs;
use playdead::probe::{Observation, Options, Outcome, Probe, Watch};
use serde_json::Value;
use testkit::cli::{line_with, program};
use testkit::eventually;
use testkit::net::view::{assert_alike, assert_met};

use crate::rig::engines::{Machine, OUTSIDE, assert_refused, wait_until_served};

/// From another container of the bridge, and from outside by the published port.
type Views = [Vec<Observation>; 2];

/// A container that serves and whose network is another's, so that its process can die and leave the network behind.
struct Served {
    engine: &'static str,
    machine: Machine,
    agent: NetNs,
    client: NetNs,
    /// As the agent calls it, and as the client does.
    at: [SocketAddr; 2],
}

impl Served {
    fn by(engine: &'static str) -> Self {
        let machine = Machine::with(&[engine]);
        machine.start(engine, "agent", "--network pdtest", "sleep infinity");
        machine.start(engine, "anchor", "--network pdtest -p 12379:2379", "sleep infinity");
        let at =
            [SocketAddr::new(machine.address(engine, "anchor"), 2379), format!("{OUTSIDE}:12379").parse().unwrap()];
        let (agent, client) = (machine.inside(engine, "agent"), machine.client());
        let served = Self { engine, machine, agent, client, at };
        served.serve("etcd");
        served
    }

    /// Starts etcd in a new container. `name` must be unused: `kill` returns before the engine has cleaned up.
    fn serve(&self, name: &str) {
        self.machine.start_etcd(self.engine, name, "--network container:anchor");
        self.wait();
    }

    fn wait(&self) {
        wait_until_served(&self.agent, self.at[0]);
        wait_until_served(&self.client, self.at[1]);
    }

    /// Both open, the event happens, and both look.
    fn watch(&self, event: impl FnOnce()) -> Views {
        let probes = vec![Probe::Connect, Probe::Idle, Probe::Writing, Probe::Ping];
        // Between the retransmissions of a request (after 0.2 and 0.6 s) and that of a SYN (after 1 s).
        let how = Options { timeout: Duration::from_millis(800), probes, ..Options::default() };
        let open = |ns, at| Watch::open(ns, &[at], &how).unwrap();
        let [mut inside, mut outside] = [open(&self.agent, self.at[0]), open(&self.client, self.at[1])];
        self.wait();
        event();
        inside.event();
        outside.event();
        std::thread::scope(|scope| {
            let outside = scope.spawn(|| outside.finish().unwrap());
            [inside.finish().unwrap(), outside.join().unwrap()]
        })
    }

    /// In the container's own network, by its own address.
    fn inside(&self, kind: &str) -> Views {
        let ports = if kind == "dead-host" { String::new() } else { ":2379".into() };
        self.fault("--container anchor", &format!("{kind} {}{ports}", self.at[0].ip()))
    }

    /// On the machine, by the published port.
    fn published(&self, kind: &str) -> Views {
        self.fault("--netns /proc/self/ns/net", &format!("{kind} {}", self.at[1]))
    }

    fn fault(&self, place: &str, line: &str) -> Views {
        let views = self.watch(|| drop(self.machine.playdead(&format!("{line} {place}"))));
        self.machine.playdead(&format!("heal {place} --no-require-hits"));
        self.wait();
        views
    }

    fn really(&self, line: &str) -> Views {
        self.watch(|| drop(self.machine.done(&format!("{} {line}", self.engine))))
    }
}

fn without(views: &[Observation], probes: &[Probe]) -> Vec<Observation> {
    views.iter().filter(|seen| !probes.contains(&seen.probe)).cloned().collect()
}

fn outcome(views: &[Observation], probe: Probe) -> &Outcome {
    &views.iter().find(|seen| seen.probe == probe).unwrap().outcome
}

/// The process answers and its answers are dropped, so that a request may be acknowledged by its retransmission only: a
/// difference that the header of `src/nft/compile/verdict_chains.rs` lists.
#[track_caller]
fn assert_hung(simulated: &[Observation], real: &[Observation]) {
    assert_alike("paused", &without(simulated, &[Probe::Writing]), &without(real, &[Probe::Writing]));
    assert_eq!(outcome(simulated, Probe::Writing), outcome(real, Probe::Writing));
}

fn a_container_looks_dead_as_a_real_one_does(engine: &'static str) {
    let served = Served::by(engine);
    let [host, process, hung] = ["dead-host", "dead-process", "hung-process"].map(|kind| served.inside(kind));
    let published = ["dead-host", "dead-process", "hung-process"].map(|kind| served.published(kind));

    let paused = served.really("pause etcd");
    served.machine.done(&format!("{engine} unpause etcd"));
    served.wait();
    let killed = served.really("kill etcd");
    served.serve("replacement");
    let unplugged = served.watch(|| served.machine.unplug(engine, "anchor"));

    for from in [0, 1] {
        assert_hung(&hung[from], &paused[from]);
        assert_alike("killed", &process[from], &killed[from]);
        assert_alike("unplugged", &host[from], &unplugged[from]);
    }
    // By the published port it is the port that dies, for those who come from outside; on the bridge nothing happens.
    let [host, process, hung] = published.each_ref().map(|views| &views[1]);
    assert_hung(hung, &paused[1]);
    assert_alike("unplugged, by its port", host, &unplugged[1]);
    assert_alike("killed, by its port", process, &killed[1]);
    for views in &published {
        assert_met(Expect::Alive, &views[0]);
    }
}

#[test]
fn a_container_of_docker_looks_dead_as_a_real_one_does() {
    a_container_looks_dead_as_a_real_one_does("docker");
}

#[test]
fn a_container_of_podman_looks_dead_as_a_real_one_does() {
    a_container_looks_dead_as_a_real_one_does("podman");
}

/// Both ports lead to port 6379 of a container, and both `docker-proxy` processes run as root in one cgroup.
#[test]
fn a_dead_published_port_spares_another_container_with_the_same_inner_port() {
    let machine = Machine::with(&["docker"]);
    let ping = |port| machine.run(&format!("timeout 10 redis-cli -p {port} ping"));
    for port in [6379, 6380] {
        let options = format!("--network pdtest -p {port}:6379 -v /usr:/usr:ro");
        machine.start("docker", &format!("redis{port}"), &options, "redis-server --protected-mode no");
        eventually("Redis responds", || ping(port).stdout == b"PONG\n");
    }
    let mut subscriber = machine.command("redis-cli");
    let mut subscriber = subscriber.args(["subscribe", "news"]).stdout(Stdio::null()).spawn().unwrap();
    eventually("a client is connected", || machine.done("redis-cli pubsub channels") == "news");
    machine.playdead("dead-process localhost:6379");
    eventually("the client loses its connection", || subscriber.try_wait().unwrap().is_some());
    assert!(String::from_utf8_lossy(&ping(6379).stderr).contains("Connection refused"), "{:?}", ping(6379));
    assert_eq!(ping(6380).stdout, b"PONG\n");
    machine.playdead("heal --no-require-hits");
    assert_eq!(ping(6379).stdout, b"PONG\n");
}

/// What each member sees from its own place.
fn own_views(machine: &Machine, nodes: &str) -> Vec<Value> {
    let seen: Value = serde_json::from_str(&machine.playdead(&format!("quorum --nodes {nodes} --json"))).unwrap();
    seen["views"].as_array().unwrap().iter().filter(|view| view["from"].is_null()).cloned().collect()
}

/// Of each member: live, able and quorum.
fn told(views: &[Value]) -> Value {
    let of = |view: &Value| serde_json::json!([view["live"]["answer"], view["able"]["able"], view["quorum"]["answer"]]);
    views.iter().map(|view| (view["member"].as_str().unwrap().to_owned(), of(view))).collect()
}

/// An election takes as long as the machine is slow: that there is an end is what counts.
#[track_caller]
fn until(what: &str, expected: &Value, look: impl Fn() -> Vec<Value>) {
    eventually(what, || {
        let seen = look();
        if told(&seen) == *expected { Ok(()) } else { Err(Value::from(seen)) }
    });
}

fn a_cluster_of_containers_is_cut_by_name(engine: &str) {
    let machine = Machine::with(&[engine]);
    machine.start_cluster(engine);
    machine.start(engine, "agent", "--network pdtest", "sleep infinity");
    let agent = machine.inside(engine, "agent");
    let at = ["etcd1", "etcd2", "etcd3"].map(|name| SocketAddr::new(machine.address(engine, name), 2379));
    for at in at {
        wait_until_served(&agent, at);
    }

    // By a name that only the engine's name server knows.
    let made = machine.playdead("dead-host --container agent etcd2");
    assert!(made.contains(&at[1].ip().to_string()), "{made}");
    let probe = |at: SocketAddr, kind: &str| {
        let timeout = if kind == "alive" { "60s" } else { "500ms" };
        machine.playdead(&format!("probe --container agent {at} --only connect --timeout {timeout} --expect {kind}"));
    };
    probe(at[1], "dead-host");
    probe(at[0], "alive");
    machine.playdead("heal --container agent --no-require-hits");
    probe(at[1], "alive");
    let client = "--inside -- etcdctl --endpoints etcd2:2379,etcd3:2379 --command-timeout 60s";
    // A put may finish before etcdctl has dialled etcd2.
    machine.playdead(&format!("dead-host --container agent etcd2 --require-hits {client} lock held sleep 1"));
    let said = machine.playdead(&format!("dead-host --container agent etcd2 --no-require-hits {client} put k v"));
    assert!(said.contains("OK"), "{said}");

    let node = |name| format!("nodes.{name} = {{ container = \"{name}\", check = \"etcd\" }}\n");
    let file = machine.file("nodes.toml", &["etcd1", "etcd2", "etcd3"].map(node).concat());
    let (well, cut) = (serde_json::json!(["yes", true, "yes"]), serde_json::json!(["yes", false, "no"]));
    let whole = serde_json::json!({ "etcd1": well, "etcd2": well, "etcd3": well });
    let alone = serde_json::json!({ "etcd1": cut, "etcd2": well, "etcd3": well });
    until("whole", &whole, || own_views(&machine, &file));
    machine.playdead(&format!("partition --nodes {file} --isolate etcd1 --name split"));
    until("etcd1 without a quorum", &alone, || own_views(&machine, &file));
    for name in ["etcd1", "etcd2", "etcd3"] {
        assert!(machine.playdead(&format!("status --container {name}")).contains("split"));
        machine.playdead(&format!("heal --container {name} --no-require-hits split"));
    }
    until("whole again", &whole, || own_views(&machine, &file));
    a_compose_project_is_a_cluster(&machine);
    machine.unplug(engine, "etcd1");
    until("the same with its cable out", &alone, || own_views(&machine, &file));
}

/// By the names of its services, with no file of nodes.
fn a_compose_project_is_a_cluster(machine: &Machine) {
    let project = machine.directory().display();
    let seen = machine.playdead(&format!("quorum --compose {project} --wait 30s"));
    assert!(seen.contains("quorum through member1, member2, member3"), "{seen}");
    machine.playdead(&format!("partition --isolate member2 --compose {project} --name split"));
    assert!(machine.playdead("status --container etcd2").contains("split"));
    machine.playdead(&format!("heal --no-require-hits --compose {project}"));
    machine.refuses("quorum --compose /run", 1, &["no running services found for a Docker Compose project in /run"]);
}

#[test]
fn a_cluster_in_containers_of_docker_is_cut_by_name() {
    a_cluster_of_containers_is_cut_by_name("docker");
}

#[testkit::extra_test]
fn a_cluster_in_containers_of_podman_is_cut_by_name() {
    a_cluster_of_containers_is_cut_by_name("podman");
}

#[testkit::extra_test]
fn a_container_is_called_by_its_name_or_id_and_whatever_is_unclear_is_told() {
    let machine = Machine::with(&["docker", "podman"]);
    for engine in ["docker", "podman"] {
        machine.start(engine, "both", "--network pdtest", "sleep infinity");
        machine.start(engine, engine, "--network pdtest", "sleep infinity");
        let id = machine.done(&format!("{engine} inspect --format {{{{.Id}}}} both"));
        for known in [engine, &id, &id[..12]] {
            machine.playdead(&format!("dead-host --container {known} 192.0.2.1 --name x"));
            machine.playdead(&format!("heal --container {known} --no-require-hits x"));
        }
        a_restarted_container_has_no_fault(&machine, engine);
        let whole = format!("{engine}-whole");
        machine.start(engine, &whole, "--network host", "sleep infinity");
        let fault = format!("dead-host --container {whole} 192.0.2.1 --name x");
        machine.refuses(&fault, 2, &["uses the host network", "--allow-host-network"]);
        machine.playdead(&format!("{fault} --allow-host-network"));
        machine.playdead(&format!("heal --container {whole} --no-require-hits x"));
    }
    machine.refuses("status --container both", 1, &["is ambiguous", "use the ID", "(docker)", "(podman)"]);
    machine.done("podman stop -t 0 both");
    machine.playdead("status --container both");
    machine.done("docker stop -t 0 both");
    machine.refuses("status --container both", 1, &["\"both\" is not running"]);
    machine.refuses("status --container=-x", 1, &["no running container named \"-x\"", "docker: ", "podman: "]);
    machine.refuses("status --container both\"", 1, &["no running container"]);
    machine.refuses("status --container ../both", 1, &["no running container"]);

    // The same engine, asked from a machine on which the process of that number is another or none. What podman makes
    // of its own accord is for nobody to see.
    let script = "mount -t tmpfs tmpfs /run; mount -t tmpfs tmpfs /var/lib; exec \"$0\" status --container docker";
    let output = Command::new("nsenter")
        .arg(format!("--net=/proc/{}/ns/net", machine.first()))
        .args(["unshare", "--mount", "sh", "-c", script, program()])
        .env("DOCKER_HOST", "tcp://127.0.0.1:2375")
        .output()
        .unwrap();
    assert_refused(
        "an engine elsewhere",
        &output,
        1,
        &["DOCKER_HOST=tcp://127.0.0.1:2375", "on the container engine's host"],
    );
    let output = machine
        .command("env")
        .args(["DOCKER_HOST=tcp://127.0.0.1:1", program(), "status", "--container", "docker"])
        .output()
        .unwrap();
    assert_refused("no engine there", &output, 1, &["Cannot connect", "tcp://127.0.0.1:1"]);
}

/// The engines match ID prefixes, so a name such as `db` can also lead to an unrelated container.
#[test]
fn a_container_name_is_not_confused_with_the_id_of_another() {
    let machine = Machine::with(&["docker", "podman"]);
    for (engine, other_engine) in [("docker", "podman"), ("podman", "docker")] {
        machine.start(engine, engine, "--network pdtest", "sleep infinity");
        let name = &machine.done(&format!("{engine} inspect --format {{{{.Id}}}} {engine}"))[..6];
        for owner in [engine, other_engine] {
            machine.start(owner, name, "--network pdtest", "sleep infinity");
            let held = hold_fault(&machine, name);
            machine.done(&format!("{owner} kill {name}"));
            machine.done(&format!("{owner} rm -f {name}"));
            let ended = held.wait_with_output().unwrap();
            let said = String::from_utf8_lossy(&ended.stderr);
            assert!(ended.status.success() && said.contains("has stopped") && !said.contains("restarted"), "{ended:?}");
        }
        // Without a container of that name, the prefix selects the ID.
        machine.playdead(&format!("dead-host --container {name} 192.0.2.1 --name by-prefix"));
        assert!(machine.playdead(&format!("status --container {engine}")).contains("by-prefix"));
    }
}

/// Injects the fault `held` into a container. It lasts until the child's stdin is closed.
fn hold_fault(machine: &Machine, name: &str) -> Child {
    let held = machine
        .command(program())
        .args(["dead-host", "--container", name, "192.0.2.2", "--name", "held", "--no-require-hits", "--", "cat"])
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    eventually("the held fault is active", || machine.playdead(&format!("status --container {name}")).contains("held"));
    held
}

/// Its new network has none; the old one's is gone, and so is what held it once it is told to end.
fn a_restarted_container_has_no_fault(machine: &Machine, name: &str) {
    machine.playdead(&format!("dead-host --container {name} 192.0.2.1 --name leased --for 10m"));
    let held = hold_fault(machine, name);
    let status = || machine.playdead(&format!("status --container {name}"));
    assert!(status().contains("leased"), "{}", status());
    machine.done(&format!("{name} restart -t 0 {name}"));
    assert_eq!(status(), "nothing is active");
    machine.refuses(&format!("renew --container {name} leased --for 1m"), 1, &["leased"]);
    let healed = machine.playdead(&format!("heal --container {name} --no-require-hits leased held"));
    assert_eq!(healed, "");
    let ended = held.wait_with_output().unwrap();
    let said = String::from_utf8_lossy(&ended.stderr);
    assert!(ended.status.success() && said.contains("restarted with a new network namespace"), "{ended:?}");
}

#[test]
fn a_rootless_container_is_its_users_and_what_is_missing_is_told() {
    let machine = Machine::with(&["user", "docker"]);
    let as_user = |line: &str| machine.as_user(line);
    let playdead = program();
    machine.start("docker", "roots", "", "sleep infinity");
    let run = "tar -C /run/image -c . | podman import - localhost/etcd && \
               podman run -d --name mine localhost/etcd sleep infinity";
    let started = as_user(run);
    assert!(started.status.success(), "{started:?}");

    let fault = |container: &str| format!("{playdead} dead-host --container {container} 192.0.2.1 --name x");
    for container in ["mine", "roots"] {
        let with_prefix = format!("run `sudo {}`", fault(container));
        assert_refused(container, &as_user(&fault(container)), 4, &["`podman unshare`", &with_prefix]);
    }
    let done = as_user(&format!("podman unshare {}", fault("mine")));
    assert!(done.status.success(), "{done:?}");

    // The machine has a private /etc.
    let allow_session = format!("echo 'user ALL=(root) NOPASSWD: {playdead} session' >/etc/sudoers");
    assert!(machine.command("sh").args(["-c", &allow_session]).status().unwrap().success());
    let status = format!("podman unshare {playdead} status --container mine");
    let through_sudo =
        as_user(&format!("{playdead} dead-host 192.0.2.2 --container mine --no-require-hits -- {status}"));
    assert!(String::from_utf8_lossy(&through_sudo.stdout).contains("192.0.2.2"), "{through_sudo:?}");

    assert!(
        machine
            .command("sh")
            .args(["-c", "echo 'user ALL=(root) NOPASSWD: ALL' >/etc/sudoers"])
            .status()
            .unwrap()
            .success()
    );
    let inside = as_user(&format!(
        "{playdead} dead-host 192.0.2.3 --container mine --inside --no-require-hits -- sh -c 'id -un; cat /etc/hosts'"
    ));
    let seen = String::from_utf8_lossy(&inside.stdout);
    assert!(seen.starts_with("user\n") && seen.contains(" mine"), "{inside:?}");

    machine.refuses("status --container mine", 1, &["\"mine\"", "rootless"]);
    let by_sudo = |line: &str| {
        machine.done(&format!("{} {}", machine.playdead_under_sudo(), line_with("--container mine", line)))
    };
    assert!(by_sudo("status").contains("dead-host"));
    by_sudo("heal --no-require-hits x");
    assert_eq!(by_sudo("status"), "nothing is active");
}
