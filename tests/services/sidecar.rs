//! The sidecar recipe of docs/migrating.md, on Docker.

use std::fs;
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::process::Command;
use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use playdead::fault::symptoms::signature::Expect;
use playdead::linux::netns::NetNs;
use playdead::probe::{Observation, Options, Probe, Watch};
use serde_json::{Value, json};
use testkit::manual::code_block;
use testkit::net::view::{ANSWER_TIMEOUT, assert_alike, assert_met};
use testkit::session::Session;
use testkit::shell::Script;
use testkit::{concurrently, eventually};

use crate::rig::engines::{Machine, OUTSIDE, wait_until_served};

const PAGE: &str = include_str!("../../docs/migrating.md");
const GO_README: &str = include_str!("../../clients/go/README.md");

/// The words of the page's command.
fn recipe() -> Vec<&'static str> {
    code_block(PAGE, "docker run").split_whitespace().filter(|word| *word != "\\").collect()
}

/// Docker with the image `playdead` and the server `etcd1`. Another container owns the server's network, so that the
/// process can really die and leave the network behind.
struct Rig {
    machine: Machine,
    /// Another container, a client of the published port, and a client in the server's namespace.
    clients: [(NetNs, SocketAddr); 3],
}

impl Rig {
    fn start() -> Self {
        let machine = Machine::with(&["docker"]);
        machine.run_script(&Script::new("tests/services/sidecar.sh", "build_image"));
        machine.start("docker", "agent", "--network pdtest", "sleep infinity");
        machine.start("docker", "anchor", "--network pdtest -p 2379:2379", "sleep infinity");
        machine.start_etcd("docker", "etcd1", "--network container:anchor");
        let clients = [
            (machine.inside("docker", "agent"), SocketAddr::new(machine.address("docker", "anchor"), 2379)),
            (machine.client(), format!("{OUTSIDE}:2379").parse().unwrap()),
            (machine.inside("docker", "anchor"), "127.0.0.1:2379".parse().unwrap()),
        ];
        let rig = Self { machine, clients };
        rig.wait_until_served();
        rig
    }

    fn wait_until_served(&self) {
        for (ns, at) in &self.clients {
            wait_until_served(ns, *at);
        }
    }

    /// Starts the page's sidecar with more options for `docker run`.
    fn sidecar(&self, options: &[&str]) -> Session {
        let words = recipe();
        let mut session = Session::start(self.machine.command(words[0]).arg(words[1]).args(options).args(&words[2..]));
        session.done(&json!({"do": "capabilities"}));
        session
    }

    /// What each client observes on new, idle and sending connections.
    fn watch(&self, event: impl FnOnce()) -> Vec<Vec<Observation>> {
        let probes = vec![Probe::Connect, Probe::Idle, Probe::Writing];
        // Between the retransmissions of a request (after 0.2 and 0.6 s) and that of a SYN (after 1 s).
        let options = Options { timeout: Duration::from_millis(800), probes, ..Options::default() };
        let mut watches = self.clients.each_ref().map(|(ns, at)| Watch::open(ns, &[*at], &options).unwrap());
        self.wait_until_served();
        event();
        for watch in &mut watches {
            watch.event();
        }
        concurrently(watches, |watch| watch.finish().unwrap())
    }

    /// Returns the observations under a fault, which must end as tested.
    fn watch_fault(&self, sidecar: &mut Session, kind: &str) -> Vec<Vec<Observation>> {
        let seen = self.watch(|| drop(sidecar.done(&injection(kind))));
        let outcome = sidecar.done(&request(1));
        assert_eq!((&outcome["verdict"], &outcome["fails"]), (&json!("tested"), &json!(false)), "{kind}: {outcome}");
        self.wait_until_served();
        seen
    }

    fn has_rules(&self) -> bool {
        let list = || Command::new("nft").args(["list", "tables"]).output().unwrap();
        String::from_utf8_lossy(&self.clients[2].0.run(list).unwrap().stdout).contains("playdead")
    }
}

fn request(line: usize) -> Value {
    serde_json::from_str(code_block(PAGE, r#""do""#).lines().nth(line).unwrap()).unwrap()
}

/// The page's first request with another kind, and for local clients too.
fn injection(kind: &str) -> Value {
    let mut injection = request(0);
    assert_eq!(injection["kind"], "dead-process");
    injection["kind"] = kind.into();
    injection.as_object_mut().unwrap().remove("except");
    injection
}

#[testkit::extra_test]
fn the_recipe_fails_a_server_for_any_client_and_never_passes_an_untested_fault() {
    let rig = Rig::start();
    // Docker's default capabilities are not needed.
    let mut sidecar = rig.sidecar(&["--cap-drop", "ALL"]);
    the_requests_pass_only_with_a_client(&rig, &mut sidecar);
    the_process_is_hidden(&rig, &mut sidecar);
    the_go_and_python_clients_take_the_command(&rig);
    a_fault_ends_with_the_docker_client(&rig);
    faults_look_like_real_failures(&rig, &mut sidecar);
    a_restart_ends_the_fault_early(&rig, &mut sidecar);
}

fn the_requests_pass_only_with_a_client(rig: &Rig, sidecar: &mut Session) {
    let curl = |host: &str| rig.machine.run(&format!("curl -s {host}:2379")).status.code().unwrap();
    sidecar.done(&request(0));
    let outcome = sidecar.done(&request(1));
    assert_eq!((&outcome["verdict"], &outcome["fails"]), (&json!("untested"), &json!(true)), "{outcome}");
    sidecar.done(&request(0));
    assert_eq!(curl(OUTSIDE), 7);
    // An empty reply or a reset, from docker-proxy.
    assert!([52, 56].contains(&curl("127.0.0.1")));
    assert_eq!(sidecar.done(&request(1))["fails"], false);

    let [(client, address), _, (server, _)] = &rig.clients;
    let connects = |from: &NetNs| from.run(|| TcpStream::connect_timeout(address, ANSWER_TIMEOUT)).unwrap().is_ok();
    let mut for_one_client = request(0);
    for_one_client["with"] = json!(rig.machine.address("docker", "agent").to_string());
    for (from, is_affected) in [(server, false), (client, true)] {
        sidecar.done(&for_one_client);
        assert_eq!(connects(from), !is_affected);
        assert_eq!(sidecar.done(&request(1))["fails"], !is_affected);
    }
}

fn the_process_is_hidden(rig: &Rig, sidecar: &mut Session) {
    let [(agent, _), _, (server, _)] = &rig.clients;
    let listener = agent.run(|| TcpListener::bind((rig.machine.address("docker", "agent"), 9000))).unwrap().unwrap();
    let connects = |at| server.run(|| TcpStream::connect_timeout(&at, ANSWER_TIMEOUT)).unwrap().is_ok();
    let (other_port, outgoing) = ("127.0.0.1:2380".parse().unwrap(), listener.local_addr().unwrap());
    let mut fault = injection("dead-process");
    let reply = sidecar.done(&fault);
    assert!(reply["notes"].to_string().contains("another PID namespace"), "{reply}");
    assert!(connects(other_port) && connects(outgoing));
    sidecar.done(&request(1));
    (fault["peers"], fault["connects-to"]) = (json!([":2379", ":2380"]), json!("9000"));
    sidecar.done(&fault);
    assert!(!connects(other_port) && !connects(outgoing));
    sidecar.done(&request(1));

    fault["scope"] = format!("process:{}", std::process::id()).into();
    sidecar.refuses(&fault, 2, "did not start this session");
    fault["scope"] = "pid:1".into();
    sidecar.refuses(&fault, 4, "cgroup");
}

fn faults_look_like_real_failures(rig: &Rig, sidecar: &mut Session) {
    let [hung, dead, silent] = ["hung-process", "dead-process", "dead-host"].map(|kind| rig.watch_fault(sidecar, kind));
    for seen in rig.watch_fault(sidecar, "slow:delay=50ms") {
        assert_met(Expect::Alive, &seen);
        assert!(seen.iter().any(|one| one.probe == Probe::Connect && one.took_ms >= 100.0), "{seen:#?}");
    }

    let paused = rig.watch(|| drop(rig.machine.done("docker pause etcd1")));
    rig.machine.done("docker unpause etcd1");
    rig.wait_until_served();
    let killed = rig.watch(|| drop(rig.machine.done("docker kill etcd1")));
    rig.machine.start_etcd("docker", "replacement", "--network container:anchor");
    rig.wait_until_served();
    let unplugged = rig.watch(|| rig.machine.unplug("docker", "anchor"));
    let outcomes = |seen: &[Observation]| seen.iter().map(|one| one.outcome.clone()).collect::<Vec<_>>();
    for client in 0..rig.clients.len() {
        // The timing of ACKs differs (see src/nft/compile/verdict_chains.rs).
        assert_eq!(outcomes(&hung[client]), outcomes(&paused[client]), "client {client}");
        assert_alike("killed", &dead[client], &killed[client]);
        // No cable carries loopback traffic.
        assert_eq!(outcomes(&silent[client]), outcomes(&unplugged[client.min(1)]), "client {client}");
    }
}

fn a_restart_ends_the_fault_early(rig: &Rig, sidecar: &mut Session) {
    sidecar.done(&request(0));
    rig.machine.done("docker kill replacement");
    rig.machine.done("docker restart -t 0 anchor");
    let outcome = sidecar.done(&request(1));
    assert_eq!((&outcome["early_ends"][0]["cause"], &outcome["fails"]), (&json!("restarted"), &json!(true)));
    let is_gone = || Command::new("ss").arg("-Hltn").arg("sport = :2379").output().unwrap().stdout.is_empty();
    eventually("the server has exited", || rig.clients[2].0.run(is_gone).unwrap());
    sidecar.refuses(&request(0), 2, "nothing listens on :2379");
}

fn a_fault_ends_with_the_docker_client(rig: &Rig) {
    let sidecars = || rig.machine.done("docker ps -aq --filter ancestor=playdead");
    let before = sidecars();
    for is_killed in [false, true] {
        let mut sidecar = rig.sidecar(&[]);
        sidecar.done(&request(0));
        assert!(rig.has_rules());
        if is_killed {
            // The child is nsenter, whose only child is the docker client.
            let docker = fs::read_to_string(format!("/proc/{0}/task/{0}/children", sidecar.child.id())).unwrap();
            kill(Pid::from_raw(docker.trim().parse().unwrap()), Signal::SIGKILL).unwrap();
        } else {
            sidecar.stdin = None;
            assert_eq!(sidecar.child.wait().unwrap().code(), Some(3), "the fault matched no packets");
        }
        eventually("the sidecar is removed", || sidecars() == before);
        assert!(!rig.has_rules());
        rig.wait_until_served();
    }
}

/// The clients run as a user who has access to Docker, but no sudo rule and no playdead on the PATH.
fn the_go_and_python_clients_take_the_command(rig: &Rig) {
    let (example, recipe) = (code_block(GO_README, "TestSidecar"), recipe());
    assert_eq!(example.split('"').skip(1).step_by(2).take(recipe.len()).collect::<Vec<_>>(), recipe);
    let imports = r#"package sidecar; import ("net/http"; "os"; "testing"; "time"; "playdead");"#;
    let go_test = [imports, example].concat();
    let script = Script::new("tests/services/sidecar.sh", "run_clients").args(&[&go_test, OUTSIDE]).args(&recipe);
    rig.machine.run_script(&script);
}
