//! Faults in a rootless container, as the clients of its published port see them.

use std::io::{BufRead, BufReader};
use std::process::Stdio;

use testkit::cli::program;
use testkit::eventually;

use crate::rig::engines::{Machine, OUTSIDE};

struct Rootless {
    machine: Machine,
    pid: String,
}

impl Rootless {
    fn start() -> Self {
        let machine = Machine::with(&["user"]);
        machine.prepare_rootless();
        let etcd = "etcd --data-dir /tmp/data --listen-client-urls http://0.0.0.0:2379 \
                    --advertise-client-urls http://db:2379";
        let pid = machine.start_rootless("db", "--network pdtest -p 12379:2379", etcd);
        let rootless = Self { machine, pid };
        rootless.wait_until_it_answers();
        rootless
    }

    /// Whether a request is answered: on the host by three of its addresses, and from outside. `expected` only
    /// selects the timeouts.
    fn answers(&self, expected: [bool; 4]) -> [bool; 4] {
        let clients = [("env", "127.0.0.1"), ("env", "[::1]"), ("env", OUTSIDE), ("ip netns exec client", OUTSIDE)];
        let request = |index: usize| {
            let (prefix, host) = clients[index];
            let timeout = if expected[index] { 30 } else { 1 };
            let line = format!("{prefix} curl -sfm{timeout} -o /dev/null http://{host}:12379/version");
            self.machine.command("env").args(line.split(' ')).spawn().unwrap()
        };
        [0, 1, 2, 3].map(request).map(|mut curl| curl.wait().unwrap().success())
    }

    fn wait_until_it_answers(&self) {
        eventually("the published port answers", || self.answers([true; 4]) == [true; 4]);
    }

    /// Asserts what the clients see while this playdead command holds its fault.
    #[track_caller]
    fn assert_answers_during(&self, line: &str, expected: [bool; 4]) {
        let mut holder = self.machine.command("sh");
        holder.args(["-c", &format!("{line} --no-require-hits -- sh -c 'echo active; read end'")]);
        let mut holder = holder.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let mut lines = BufReader::new(holder.stdout.take().unwrap()).lines();
        assert!(lines.any(|line| line.unwrap() == "active"), "{line}");
        let answers = self.answers(expected);
        holder.wait().unwrap();
        self.wait_until_it_answers();
        assert_eq!(answers, expected, "{line}");
    }

    /// The command that the note about published ports suggests, if there is such a note.
    fn advice(&self, playdead: &str, fault: &str) -> Option<String> {
        let output = self.machine.run(&format!("{playdead} {fault} --no-require-hits -- true"));
        assert!(output.status.success(), "{fault}: {output:?}");
        let notes = String::from_utf8(output.stderr).unwrap();
        let note = notes.lines().find(|line| line.contains("published port"))?;
        Some(note.split('`').nth(1).unwrap().replacen("playdead", program(), 1))
    }
}

#[testkit::extra_test]
fn a_fault_in_a_rootless_container_affects_its_published_port_or_names_one_that_does() {
    let rootless = Rootless::start();
    let (machine, sudo) = (&rootless.machine, &rootless.machine.playdead_under_sudo());
    for fault in ["dead-host", "dead-process", "hung-process", "lossy :2379 --percent 100", "slow :2379 --delay 2s"] {
        let fault = format!("{fault} --container db");
        assert_eq!(rootless.advice(sudo, &fault), None, "{fault}");
        rootless.assert_answers_during(&format!("{sudo} {fault}"), [false; 4]);
    }
    for fault in ["hush", "rebooted", "unreachable :2380", "unreachable 192.0.2.1", "dead-host --with 10.89.0.9"] {
        assert_eq!(rootless.advice(sudo, &format!("{fault} --container db")), None, "{fault}");
    }

    rootless.assert_answers_during(&format!("{sudo} unreachable --container db"), [true; 4]);
    let nodes = machine.file("nodes.toml", "nodes.db.container = 'db'\nnodes.host.pid = 1");
    for (fault, expected) in [
        ("unreachable --container db", [false; 4]),
        (&format!("unreachable --pid {}", rootless.pid), [false; 4]),
        (&format!("lossy --percent 100 --node db --nodes {nodes}"), [false; 4]),
        ("slow --delay 2s --container db", [false; 4]),
        ("dead-host --container db --with 10.97.0.2", [true, true, true, false]),
        (&format!("partition host db --nodes {nodes}"), [false, false, false, true]),
    ] {
        let advice = rootless.advice(sudo, fault).unwrap_or_else(|| panic!("{fault} has no note"));
        rootless.assert_answers_during(&advice, expected);
    }
    let advice = rootless.advice(sudo, "unreachable --container db --proto tcp --direction to").unwrap();
    assert!(advice.ends_with(" --direction to --proto tcp"), "{advice}");
    let without_engine = rootless.advice(program(), &format!("unreachable --pid {}", rootless.pid));
    assert!(without_engine.unwrap().contains("localhost:PORT"));

    // The real failure.
    assert!(machine.as_user("podman kill db").status.success());
    assert_eq!(rootless.answers([false; 4]), [false; 4]);
}
