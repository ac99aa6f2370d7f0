//! Projects that the real Docker Compose starts.

use std::net::{SocketAddr, TcpStream};
use std::process::{Output, Stdio};
use std::time::Duration;

use serde_json::Value;
use testkit::cli::program;
use testkit::eventually;

use crate::rig::engines::Machine;

/// Redis without a health check, beside every kind of service that has no network of its own.
const SHOP: &str = "
x-app: &app { image: localhost/app, volumes: ['/usr:/usr:ro'], command: sleep infinity, stop_signal: SIGKILL }
x-redis: &redis { <<: *app, command: redis-server --protected-mode no, restart: always }
services:
  db: { <<: *redis, container_name: db }
  web: { <<: *redis, deploy: { replicas: 2 } }
  client: { <<: *app, container_name: client }
  whole: { <<: *app, network_mode: host }
  offline: { <<: *app, network_mode: none }
  agent: { <<: *app, network_mode: 'service:db' }
  job: { <<: *app, command: sleep 0 }
";

struct Project {
    machine: Machine,
    /// `--compose DIRECTORY`.
    option: String,
    /// The command for playdead. Its PATH lacks Podman, which is slow to answer every lookup.
    playdead: String,
}

impl Project {
    fn up(engines: &[&str], yaml: &str) -> Self {
        let machine = Machine::with(engines);
        machine.done("docker tag localhost/etcd localhost/app");
        machine.compose_up("shop", "compose.yaml", yaml);
        let link = "mkdir /run/bin && ln -s $(which docker sh grep env ip) /run/bin";
        assert!(machine.command("sh").args(["-c", link]).status().unwrap().success());
        let playdead = format!("env PATH=/run/bin {}", program());
        Self { option: format!("--compose {}", machine.directory().display()), playdead, machine }
    }

    /// Runs playdead with `--compose` in place of `PROJECT`.
    fn run(&self, line: &str) -> Output {
        self.machine.run(&format!("{} {}", self.playdead, line.replace("PROJECT", &self.option)))
    }

    /// Returns stdout and stderr.
    #[track_caller]
    fn ends(&self, line: &str, code: i32, expected: &[&str]) -> String {
        assert_ends(line, &self.run(line), code, expected)
    }

    fn heal(&self) {
        self.ends("heal --no-require-hits --everywhere", 0, &[]);
    }

    fn inspect(&self, container: &str, field: &str) -> String {
        self.machine.done(&format!("docker inspect --format {{{{{field}}}}} {container}"))
    }

    /// Asserts how a connection to Redis ends: `open`, `refused` or `silent`.
    #[track_caller]
    fn assert_connection(&self, from: &str, to: &str, expected: &str) {
        let address = self.inspect(to, ".NetworkSettings.Networks.shop_default.IPAddress");
        let (address, client) = (SocketAddr::new(address.parse().unwrap(), 6379), self.machine.inside("docker", from));
        eventually(&format!("a connection from {from} to {to} is {expected}"), || {
            let found = match client.run(|| TcpStream::connect_timeout(&address, Duration::from_secs(1))).unwrap() {
                Ok(_) => "open",
                Err(error) if error.kind() == std::io::ErrorKind::ConnectionRefused => "refused",
                Err(_) => "silent",
            };
            if found == expected { Ok(()) } else { Err(found) }
        });
    }

    fn faults(&self) -> Vec<Value> {
        let status: Value = serde_json::from_slice(&self.run("status --json").stdout).unwrap();
        status["faults"].as_array().unwrap().clone()
    }

    /// The containers that have a fault, sorted.
    fn faulty(&self) -> Vec<String> {
        let mut names: Vec<_> =
            self.faults().iter().map(|fault| fault["container"].as_str().unwrap().to_owned()).collect();
        names.sort();
        names
    }
}

#[track_caller]
fn assert_ends(what: &str, output: &Output, code: i32, expected: &[&str]) -> String {
    let text = String::from_utf8([&output.stdout[..], &output.stderr].concat()).unwrap();
    let has_all = expected.iter().all(|part| text.contains(part));
    assert!(output.status.code() == Some(code) && has_all, "{what}: {}, expected {expected:?}: {text}", output.status);
    text
}

fn shop() -> Project {
    let project = Project::up(&["docker"], SHOP);
    project.machine.done("docker wait shop-job-1");
    for server in ["db", "shop-web-1", "shop-web-2"] {
        project.assert_connection("client", server, "open");
    }
    project
}

#[testkit::extra_test]
fn containers_and_projects_are_selected_by_name() {
    let project = shop();
    a_target_without_a_peer_fails_itself(&project);
    a_compose_file_selects_only_its_project(&project);
}

#[test]
fn services_are_cut_with_all_replicas_and_without_unrelated_services() {
    let project = shop();
    a_scaled_service_means_all_replicas(&project);
    services_without_their_own_network_are_left_out(&project);
}

fn a_target_without_a_peer_fails_itself(project: &Project) {
    project.ends("dead-host --container db", 0, &["dead-host-db-"]);
    project.assert_connection("client", "db", "silent");
    project.assert_connection("client", "shop-web-1", "open");
    assert!(!project.ends("status", 0, &["container db"]).contains("pid "));
    let plant = "mkdir /run/own && printf '#!/bin/sh\\n: >/run/own/ran' >/run/own/docker && chmod 755 /run/own/docker";
    assert!(project.machine.command("sh").args(["-c", plant]).status().unwrap().success());
    let under_doas = project.machine.done(&format!("env DOAS_USER=user PATH=/run/own {} status", program()));
    assert!(under_doas.contains("container db"), "{under_doas}");
    project.machine.done("test ! -e /run/own/ran");
    let place = project.faults()[0]["place"].as_str().unwrap().to_owned();
    project.ends(&format!("status --{place}"), 0, &["dead-host-db-"]);
    project.ends("heal --no-require-hits", 0, &["still active in container db", "--container db`"]);
    project.ends("heal --no-require-hits --everywhere", 0, &["in container db"]);
    project.assert_connection("client", "db", "open");

    for line in ["dead-process --container db", "dead-process :6379 --container db", "dead-process --node db PROJECT"] {
        project.ends(line, 0, &[":6379"]);
        project.assert_connection("client", "db", "refused");
        project.heal();
    }
    project.ends("lossy --percent 100 --container db --container client", 0, &[]);
    assert_eq!(project.faulty(), ["client", "db"]);
    assert_eq!(project.faults()[0]["name"], project.faults()[1]["name"]);
    project.heal();
    for kind in ["hush", "hung-process", "unreachable", "rebooted", "slow --delay 1ms"] {
        project.ends(&format!("{kind} --container db --dry-run"), 0, &["table "]);
    }
    project.ends(
        "flap dead-host --container db --up 100ms --down 100ms --cycles 1 --no-require-hits",
        0,
        &["flap-dead-host-db-"],
    );

    let via = format!("nodes.far.via = 'ip netns exec client env PATH={}'", program().trim_end_matches("playdead"));
    let far = format!("--node far --nodes {} --for 10m", project.machine.file("far.toml", &via));
    project.ends(&format!("dead-host {far}"), 0, &["10.97.0.2"]);
    project.heal();
    for (line, code, expected) in [
        ("dead-host", 2, "PEER"),
        ("dead-host :6379", 2, "--container NAME"),
        ("dead-process --pid 1", 2, "the whole host would fail"),
        ("dead-host --container shop-whole-1", 2, "--allow-host-network"),
        ("dead-host --container shop-offline-1", 1, "no address"),
        ("dead-process --container client", 1, "not listening on any port"),
        (&format!("dead-process {far}"), 2, ":PORT"),
        ("dead-host db", 1, "use `playdead dead-host --container db`"),
        ("dead-process web:6379", 1, &format!("use `playdead dead-process :6379 --node web {}`", project.option)),
    ] {
        project.machine.refuses(line, code, &[expected]);
    }
    assert_eq!(project.faults(), [Value::Null; 0]);
}

fn a_scaled_service_means_all_replicas(project: &Project) {
    let replicas = ["shop-web-1", "shop-web-2"];
    for line in ["dead-host web", "dead-host --node web", "dead-host web --node client", "partition web client"] {
        project.ends(&format!("{line} PROJECT"), 0, &["web-1", "web-2"]);
        for replica in replicas {
            project.assert_connection("client", replica, "silent");
        }
        project.assert_connection("client", "db", "open");
        project.ends(
            if line.starts_with("partition") {
                "heal --no-require-hits PROJECT"
            } else {
                "heal --no-require-hits web PROJECT"
            },
            0,
            &[],
        );
        assert_eq!(project.faulty(), [""; 0]);
    }
    project.ends("partition --isolate web PROJECT", 0, &[]);
    project.assert_connection("shop-web-2", "db", "silent");
    project.assert_connection("shop-web-2", "shop-web-1", "open");
    project.heal();

    project.machine.done("docker stop shop-web-2");
    project.ends("dead-host web PROJECT --name web", 0, &[]);
    assert_eq!(project.faulty(), ["shop-web-1"]);
    project.ends("heal --no-require-hits web PROJECT", 0, &["healed web"]);
    project.ends("partition web client PROJECT --dry-run", 0, &["node web-2", "is not running"]);
    project.machine.done("docker start shop-web-2");
}

fn services_without_their_own_network_are_left_out(project: &Project) {
    let notes = ["whole uses the host network", "offline has no network", "agent shares the network of db", "node job"];
    project.ends("partition --split halves PROJECT --dry-run", 0, &notes);
    project.ends("partition --isolate db PROJECT", 0, &notes);
    project.assert_connection("client", "db", "silent");
    assert_eq!(project.faulty(), ["client", "db", "shop-web-1", "shop-web-2"]);

    project.ends("dead-host 192.0.2.1 --name of-the-host", 0, &[]);
    for command in ["status", "heal"] {
        let text = project.ends(&format!("{command} PROJECT"), 0, &["partition-db", "skipped: node whole"]);
        assert!(!text.contains("of-the-host"), "{text}");
    }
    project.ends("heal --no-require-hits of-the-host", 0, &["healed of-the-host"]);

    project.ends("partition --isolate whole PROJECT", 2, &["--allow-host-network"]);
    project.ends("partition --isolate agent PROJECT", 2, &["share a network namespace"]);
    project.ends(
        "partition --isolate db PROJECT --check db=tcp:6379 --check whole=tcp:1",
        2,
        &["--allow-host-network"],
    );
    project.ends("partition db whole PROJECT", 2, &["--allow-host-network"]);
    assert_eq!(project.faulty(), [""; 0]);
}

fn a_compose_file_selects_only_its_project(project: &Project) {
    let machine = &project.machine;
    let yaml = "x-app: &app { image: localhost/app, command: sleep infinity }\nservices: { db: *app, leader: *app }";
    let other = machine.file("other.yaml", yaml);
    project.ends(&format!("partition db client --compose {other}"), 1, &["no running services", "other.yaml"]);
    machine.compose_up("other", "other.yaml", yaml);
    project.ends(&format!("partition --isolate leader --compose {other}"), 0, &[]);
    assert_eq!(project.faulty(), ["other-db-1", "other-leader-1"]);
    project.heal();
    for path in [project.option.clone(), format!("{}/compose.yaml", project.option)] {
        project.ends(&format!("dead-host db {path}"), 0, &[]);
        assert_eq!(project.faulty(), ["db"]);
        project.heal();
    }

    machine.compose_up("third", "other.yaml", yaml);
    let line = format!("dead-host db --compose {other}");
    machine.refuses(&line, 2, &["(other, third)", "COMPOSE_PROJECT_NAME"]);
    machine.done(&format!("env COMPOSE_PROJECT_NAME=third {} {line}", program()));
    assert_eq!(project.faulty(), ["third-db-1"]);
}

#[testkit::extra_test]
fn a_storm_kills_and_pauses_any_project_and_restores_it() {
    let project = shop();
    let machine = &project.machine;
    let notes = ["verifies only that they are running", "--check", "whole uses the host network", "node job"];
    let plan = project.ends("storm PROJECT --seed 1 --for 80s --dry-run", 0, &notes);
    for step in ["dead-host ", "partition ", "kill ", "pause "] {
        assert!(plan.contains(&format!("  {step}")), "{step}: {plan}");
    }
    project.ends("storm PROJECT --kinds dead-process --for 9s --dry-run", 0, &["client has no known port", ":6379"]);
    project.ends("storm PROJECT --kinds kill,pause --every 1s --for 4s --quiet-end 60s", 0, &["to be running"]);
    let checks = "--check db=tcp:6379 --check web=tcp:6379";
    project.ends(
        &format!("storm PROJECT {checks} --every 1s --for 3s --quiet-end 60s --no-require-hits"),
        0,
        &["a steady cluster"],
    );

    // The restart policy does not revive `web`, and the sidecar follows `db` into its new namespace.
    let steps = "steps = [
        { kill = ['web', 'db'] },
        { sleep = '1s' },
        { expect.not-live = ['web', 'db'] },
        { start = 'db' },
        { pause = 'client' },
        { fault = 'dead-host --node db --no-require-hits' },
        { run.command = 'docker ps --filter status=paused | grep client' },
    ]";
    project.ends(&format!("run {} PROJECT {checks}", machine.file("kill.toml", steps)), 0, &[]);
    assert_restored(&project);
    let started = project.inspect("client", ".State.StartedAt");
    let steps = "steps = [{ restart = { nodes = 'client', ready.command = 'true' } }]";
    project.ends(&format!("run {} PROJECT", machine.file("restart.toml", steps)), 0, &[]);
    assert_ne!(project.inspect("client", ".State.StartedAt"), started);

    let steps = "steps = [{ stop = 'web' }, { pause = 'db' }, { sleep = '10m' }]";
    let line = format!("exec {} run {} {}", project.playdead, machine.file("crash.toml", steps), project.option);
    let line = format!("echo $$ >{}; {line}", machine.file("pid", ""));
    let mut run = machine.command("sh").args(["-c", &line]).stdout(Stdio::null()).spawn().unwrap();
    eventually("db is paused", || project.inspect("db", ".State.Paused") == "true");
    machine.done(&format!("kill -KILL {}", std::fs::read_to_string(machine.directory().join("pid")).unwrap()));
    run.wait().unwrap();
    assert_restored(&project);

    let storm = "storm PROJECT --kinds dead-host --every 500ms --for 3s --quiet-end 1s --privileged";
    project.ends(&format!("{storm} -- docker kill client"), 3, &["container \"client\" is not running"]);
}

#[track_caller]
fn assert_restored(project: &Project) {
    for container in ["db", "shop-web-1", "shop-web-2", "client", "shop-agent-1"] {
        eventually(&format!("{container} is running"), || project.inspect(container, ".State.Status") == "running");
    }
    project.assert_connection("shop-agent-1", "shop-web-1", "open");
    project.assert_connection("client", "db", "open");
}

/// Three members that start in different ways, and clients that have the same image and ports.
fn etcd_project() -> String {
    let member = |name: &str| {
        format!(
            "etcd --name {name} --data-dir /tmp/data --listen-client-urls http://0.0.0.0:2379 \
             --advertise-client-urls http://{name}:2379 --listen-peer-urls http://0.0.0.0:2380 \
             --initial-advertise-peer-urls http://{name}:2380 --logger zap --log-level error \
             --initial-cluster a=http://a:2380,b=http://b:2380,c=http://c:2380"
        )
    };
    format!(
        "
x-etcd: &etcd {{ image: localhost/etcd, volumes: ['/usr:/usr:ro'], expose: [2379, 2380] }}
services:
  a: {{ <<: *etcd, command: '{}' }}
  b: {{ <<: *etcd, command: [sh, -c, 'sleep 0; exec {}'] }}
  c: {{ <<: *etcd, command: [sh, -c, '$$SERVER'], environment: {{ SERVER: '{}' }} }}
  idle: {{ <<: *etcd, command: sleep infinity }}
  loop: {{ <<: *etcd, command: [sh, -c, 'while sleep 1000; do etcdctl put a b; done'] }}
  script: {{ <<: *etcd, command: [perl, -e, sleep] }}
  whole: {{ <<: *etcd, command: sleep infinity, network_mode: host, expose: [] }}
",
        member("a"),
        member("b"),
        member("c")
    )
}

#[testkit::extra_test]
fn roles_select_the_members_of_a_project_and_never_its_clients() {
    let project = Project::up(&["user", "docker"], &etcd_project());
    let machine = &project.machine;
    let leader = || {
        let output = project.run("quorum PROJECT --wait 120s --json");
        assert_ends("quorum", &output, 0, &[]);
        let seen: Value = serde_json::from_slice(&output.stdout).unwrap();
        let members: Vec<_> = seen["views"].as_array().unwrap().iter().map(|view| view["member"].clone()).collect();
        assert_eq!(members, ["a", "b", "c"], "{seen}");
        format!("shop-{}-1", seen["quorum"]["leader"].as_str().unwrap())
    };
    // An election may happen at any time, so the leader must be the same before and after.
    let mut dead = String::new();
    eventually("the leader is chosen", || {
        dead = leader();
        let plan = project.ends("dead-host leader PROJECT --dry-run --json", 0, &[]);
        plan.contains(&format!("\"container {dead}\"")) && leader() == dead
    });
    eventually("the leader is dead", || project.run("dead-host leader PROJECT").status.success());
    let [dead] = &project.faulty()[..] else { panic!("{:?}", project.faults()) };
    eventually("a follower is chosen", || project.run("dead-host a-follower --node idle PROJECT").status.success());
    let on_client = project.faults().into_iter().find(|fault| fault["container"] == "shop-idle-1").unwrap();
    assert_ne!(&format!("shop-{}-1", on_client["peers"][0]["name"].as_str().unwrap()), dead);
    project.heal();

    let steps = "steps = [
        { wait = { steady = '1s', within = '120s' } },
        { fault = 'dead-process --node leader --name leader' },
        { wait = { hits = 'leader', within = '60s' } },
    ]";
    project.ends(&format!("run {} PROJECT", machine.file("leader.toml", steps)), 0, &[]);

    leader();
    project.ends("probe leader:2379 --node idle PROJECT --only connect --timeout 30s --expect alive", 0, &[]);
    let allow_session = format!("echo 'user ALL=(root) NOPASSWD: {} session' >/etc/sudoers", program());
    assert!(machine.command("sh").args(["-c", &allow_session]).status().unwrap().success());
    let as_user = "setpriv --reuid user --regid user --init-groups --reset-env env DOCKER_HOST=tcp://127.0.0.1:2375";
    let line = format!("{as_user} {} dead-host a-follower {} -v --no-require-hits -- true", program(), project.option);
    assert_ends(&line, &machine.run(&line), 0, &["dead-host-", "--seed"]);

    let text = project.ends("quorum PROJECT --check c=none --check script=etcd", 0, &["script "]);
    assert!(!text.lines().any(|line| line.starts_with("c ")), "{text}");
    project.ends("quorum PROJECT --check none", 2, &["no node has a health check", "--check"]);
    project.ends("quorum PROJECT --check x=etcd", 2, &["unknown node \"x\""]);

    assert!(!project.ends("quorum PROJECT", 0, &[]).contains("initial cluster"));
    machine.done("docker rm -f shop-c-1");
    project.ends("quorum PROJECT", 0, &["initial cluster has 3 members, but only the 2"]);
}

#[testkit::extra_test]
fn podman_kills_and_starts_the_containers_of_a_nodes_file_as_their_user() {
    let machine = Machine::with(&["user", "podman"]);
    machine.start("podman", "roots", "--network pdtest --restart always", "sleep infinity");
    machine.start("podman", "temporary", "--network pdtest --rm", "sleep infinity");
    let as_user = |line: &str| assert_ends(line, &machine.as_user(line), 0, &[]);
    as_user(
        "tar -C /run/image -c . | podman import - localhost/etcd && podman run -d --name mine localhost/etcd sleep infinity",
    );
    let uid = machine.done("id -u user");
    let run = |steps: &str| {
        let nodes = ["roots", "mine", "temporary"].map(|name| format!("nodes.{name}.container = '{name}'\n")).concat();
        let file = machine.file("run.toml", &format!("{nodes}steps = [{steps}]"));
        machine.run(&format!("env SUDO_USER=user SUDO_UID={uid} SUDO_GID={uid} {} run {file} --privileged", program()))
    };
    let inspect = "podman inspect --format '{{.State.Status}} {{.State.Pid}}' mine";
    let before = as_user(inspect);
    let is = |state: &str| format!("{{ run.command = 'podman ps -a --filter status={state} | grep roots' }}");
    let steps = format!("{{ pause = 'roots' }}, {}, {{ kill = ['roots', 'mine'] }}", is("paused"));
    assert_ends("kill", &run(&steps), 0, &[]);
    let after = as_user(inspect);
    assert!(after.contains("running") && after != before, "{before} {after}");
    assert_eq!(machine.done("podman inspect --format {{.State.Status}} roots"), "running");
    assert_ends("--rm", &run("{ kill = 'temporary' }"), 1, &["was started with --rm"]);
    assert_eq!(machine.done("podman inspect --format {{.State.Status}} temporary"), "running");
}
