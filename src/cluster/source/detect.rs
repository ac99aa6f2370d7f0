//! Guesses the server of a container from its image, command and ports, for when no process shows it.
//!
//! Omitting a member gives wrong quorum verdicts, whereas a client that counts as a member shows up as a dead one. So
//! a container with a server's image is a member unless its command is known to run only other programs.
//!
//! All members count as one cluster, so only one of several detected systems is chosen. Patroni wins over a store that
//! runs from the same image.

use crate::cluster::check::Check;
use crate::cluster::server::{Server, file_name, is_server_program};

/// The last components of each server's image names.
static IMAGES: [(Server, &[&str]); 8] = [
    (Server::Of(Check::Etcd), &["etcd"]),
    (Server::Of(Check::Zookeeper), &["zookeeper", "cp-zookeeper"]),
    (Server::Of(Check::Consul), &["consul"]),
    (Server::Of(Check::Cockroachdb), &["cockroach", "cockroachdb"]),
    (Server::Of(Check::Patroni), &["patroni", "spilo"]),
    (Server::Of(Check::Nats), &["nats", "nats-server"]),
    (Server::Of(Check::RedisSentinel), &["redis-sentinel", "valkey-sentinel"]),
    (Server::Redis, &["redis", "valkey"]),
];

const SHELLS: [&str; 4] = ["sh", "bash", "ash", "dash"];

/// Programs and keywords that run the rest of their arguments.
const WRAPPERS: [&str; 18] = [
    "exec",
    "env",
    "tini",
    "dumb-init",
    "docker-init",
    "nohup",
    "timeout",
    "watch",
    "if",
    "then",
    "elif",
    "else",
    "while",
    "until",
    "do",
    "!",
    "{",
    "}",
];

/// Clients, utilities and keywords that never start a server.
const OTHER_PROGRAMS: [&str; 44] = [
    "etcdctl",
    "etcdutl",
    "benchmark",
    "zkCli.sh",
    "zookeeper-shell",
    "patronictl",
    "haproxy",
    "psql",
    "pg_isready",
    "nats",
    "redis-cli",
    "valkey-cli",
    "sleep",
    "tail",
    "cat",
    "echo",
    "printf",
    "date",
    "true",
    "false",
    ":",
    "test",
    "[",
    "[[",
    "set",
    "export",
    "cd",
    "trap",
    "wait",
    "exit",
    "break",
    "continue",
    "for",
    "done",
    "fi",
    "seq",
    "grep",
    "curl",
    "wget",
    "nc",
    "ping",
    "touch",
    "read",
    "pause",
];

/// `command` is the program with its arguments, and may be empty. `ports` are the declared TCP ports.
pub(super) fn detect_server(image: &str, command: &[String], ports: &[u16]) -> Option<Server> {
    let commands = simple_commands(command);
    if let Some(server) = server_of(&commands) {
        return is_usable(&server, &commands).then_some(server);
    }
    let is_idle_shell = matches!(&commands[..], [words] if words.len() == 1 && SHELLS.contains(&file_name(&words[0])));
    if is_idle_shell || (!command.is_empty() && commands.iter().all(|words| is_client(words))) {
        return None;
    }
    // Spilo's images are named after their database version, as in `spilo-16`.
    let name = image_name(image).trim_end_matches(|c: char| c.is_ascii_digit()).trim_end_matches('-');
    let by_image = IMAGES.iter().find(|(_, images)| images.contains(&name)).map(|(server, _)| server.clone());
    let by_ports = || {
        // The ports of the other systems are too common to be evidence.
        [Check::Etcd, Check::Zookeeper].into_iter().find(|check| {
            let default = check.driver().default_ports();
            [default.client, default.peer].iter().all(|port| port.is_some_and(|port| ports.contains(&port)))
        })
    };
    by_image.or_else(|| by_ports().map(Server::Of)).filter(|server| is_usable(server, &commands))
}

/// Whether the command itself shows that it starts a server.
pub(super) fn runs_server(command: &[String]) -> bool {
    server_of(&simple_commands(command)).is_some()
}

/// Of several servers, the one whose system is the default.
fn server_of(commands: &[Vec<String>]) -> Option<Server> {
    let servers: Vec<_> = commands.iter().filter_map(|words| Server::run_by(words)).collect();
    let is_sentinel = commands.iter().flatten().any(|word| word == "--sentinel");
    let is_run =
        |server: &&Server| servers.contains(server) || (is_sentinel && server.check() == Some(&Check::RedisSentinel));
    IMAGES.iter().map(|(server, _)| server).find(is_run).cloned()
}

/// The NATS check needs JetStream and the monitoring port. Only flags or the user's own configuration enable both.
pub(super) fn is_usable(server: &Server, commands: &[Vec<String>]) -> bool {
    let words = || commands.iter().flatten();
    let has_flag = |names: [&str; 2]| {
        words().any(|word| {
            word.starts_with('-')
                && word.trim_start_matches('-').split('=').next().is_some_and(|name| names.contains(&name))
        })
    };
    let has_own_file = words().any(|word| word.contains(".conf") && file_name(word) != "nats-server.conf");
    server.check() != Some(&Check::Nats)
        || has_own_file
        || (has_flag(["js", "jetstream"]) && has_flag(["m", "http_port"]))
}

/// Whether a simple command is known not to start a member.
fn is_client(words: &[String]) -> bool {
    let Some(program) = words.first().map(|program| file_name(program)) else { return true };
    // The entry points of Consul and CockroachDB take a subcommand without the program.
    let is_subcommand = ["init", "sql", "workload", "kv", "members"].contains(&words[0].as_str());
    let has_subcommand = words.get(1).is_some_and(|word| !word.starts_with('$'));
    let is_other_subcommand = is_server_program(program) && has_subcommand && Server::run_by(words).is_none();
    OTHER_PROGRAMS.contains(&program) || is_subcommand || is_other_subcommand
}

/// The commands that a container runs, each starting with its program. Shell scripts are split only roughly. Leading
/// flags belong to the entry point of the image.
fn simple_commands(command: &[String]) -> Vec<Vec<String>> {
    if command.first().is_some_and(|word| word.starts_with('-')) {
        return vec![[&["entrypoint".to_owned()], command].concat()];
    }
    let is_duration = |word: &str| word.trim_end_matches(['s', 'm']).parse::<u32>().is_ok();
    let is_prefix = |word: &String| {
        WRAPPERS.contains(&file_name(word)) || word.starts_with('-') || word.contains('=') || is_duration(word)
    };
    let words: Vec<_> = command.iter().skip_while(|word| is_prefix(word)).cloned().collect();
    match &words[..] {
        [program, next, ..] if file_name(program).contains("entrypoint") && !next.starts_with('-') => {
            simple_commands(&words[1..])
        }
        [shell, arguments @ ..] if SHELLS.contains(&file_name(shell)) => {
            let is_script_flag = |word: &String| word.starts_with('-') && !word.starts_with("--") && word.contains('c');
            match arguments.iter().skip_while(|word| !is_script_flag(word)).find(|word| !word.starts_with('-')) {
                Some(script) => script_commands(script),
                // A script may start several programs, and take the name of one.
                None if arguments.get(1).is_some_and(|role| names_program(role)) => vec![arguments[1..].to_vec()],
                None => vec![words],
            }
        }
        _ => vec![words],
    }
}

fn names_program(word: &str) -> bool {
    !word.contains('/') && (is_server_program(word) || word == "haproxy")
}

fn script_commands(script: &str) -> Vec<Vec<String>> {
    // A command substitution becomes part of a word, like a variable.
    let script = script.replace("\\\n", " ").replace(">&", ">").replace("$(", "$").replace('`', "$");
    let split = |part: &str| -> Vec<_> {
        part.split_whitespace().map(|word| word.trim_matches(['"', '\'', '(', ')']).to_owned()).collect()
    };
    let parts = script.split([';', '&', '|', '\n']).filter(|part| !part.trim_start().starts_with('#'));
    parts.flat_map(|part| simple_commands(&split(part))).collect()
}

/// `etcd` for `quay.io/coreos/etcd:v3.5@sha256:...`.
fn image_name(image: &str) -> &str {
    file_name(image.split('@').next().unwrap_or(image)).split(':').next().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn detect(image: &str, command: &str, ports: &[u16]) -> Option<Check> {
        detect_server(image, &shlex::split(command).unwrap(), ports)?.check().cloned()
    }

    #[test]
    fn servers_are_members_however_they_are_started() {
        for (image, command, check) in [
            ("quay.io/coreos/etcd:v3.5.9", "", Check::Etcd),
            ("localhost:5000/etcd@sha256:00", "--name a", Check::Etcd),
            ("mine", "/usr/local/bin/etcd --name a", Check::Etcd),
            ("mine", "sh -c 'sleep 1; ETCD_NAME=a exec etcd'", Check::Etcd),
            ("etcd", "bash -ec 'etcdctl member add a && etcd --name a & wait'", Check::Etcd),
            ("etcd", "sh -c 'sleep 1; $SERVER --name a'", Check::Etcd),
            ("etcd", "sh -c 'sleep 1; /start.sh'", Check::Etcd),
            ("etcd", "sh /start.sh", Check::Etcd),
            ("etcd", "01-start.sh", Check::Etcd),
            ("etcd", "--name test", Check::Etcd),
            ("etcd", "sh -c 'cat /start.sh | sh'", Check::Etcd),
            ("consul", "sh -c 'exec consul $ARGUMENTS'", Check::Consul),
            ("nats", "--cluster_name nats --jetstream --http_port=8222", Check::Nats),
            ("bitnami/etcd", "/opt/bitnami/scripts/etcd/entrypoint.sh /opt/bitnami/scripts/etcd/run.sh", Check::Etcd),
            ("zookeeper:3.9", "/docker-entrypoint.sh zkServer.sh start-foreground", Check::Zookeeper),
            ("confluentinc/cp-zookeeper", "/etc/confluent/docker/run", Check::Zookeeper),
            ("hashicorp/consul", "docker-entrypoint.sh agent -server", Check::Consul),
            ("cockroachdb/cockroach", "/cockroach/cockroach.sh start --insecure", Check::Cockroachdb),
            ("ghcr.io/zalando/spilo-16:3.2", "/bin/sh /launch.sh init", Check::Patroni),
            ("patroni", "/bin/sh /entrypoint.sh", Check::Patroni),
            ("patroni", "/bin/sh /entrypoint.sh etcd --name a", Check::Etcd),
            ("nats", "/nats-server -js -m 8222", Check::Nats),
            ("nats:alpine", "docker-entrypoint.sh -c /etc/nats/cluster.conf", Check::Nats),
            ("redis:7", "docker-entrypoint.sh redis-server /s.conf --sentinel", Check::RedisSentinel),
            ("redis:7", "sh -c 'cp /s.conf /tmp && redis-sentinel /tmp/s.conf'", Check::RedisSentinel),
            ("bitnami/redis-sentinel", "", Check::RedisSentinel),
        ] {
            assert_eq!(detect(image, command, &[]), Some(check), "{image} {command}");
        }
        assert_eq!(detect("mine", "/start.sh", &[2379, 2380]), Some(Check::Etcd));
    }

    #[test]
    fn clients_with_the_image_and_ports_of_a_server_are_not_members() {
        for (image, command) in [
            ("etcd", "sleep infinity"),
            ("etcd", "/bin/sh"),
            ("etcd", "tail -f /dev/null"),
            ("etcd", "etcdctl --endpoints etcd:2379 watch etcd"),
            ("etcd", "etcd grpc-proxy start"),
            (
                "etcd",
                "sh -c 'while true; do etcdctl put a $(date) >/dev/null 2>&1 || echo \"etcd down\"; sleep 1; done'",
            ),
            ("etcd", "sh -c 'i=0; until etcdctl get a; do i=$((i+1)); done'"),
            ("bitnami/etcd", "/opt/bitnami/scripts/etcd/entrypoint.sh sleep 100"),
            ("zookeeper", "/docker-entrypoint.sh zkCli.sh -server zoo1"),
            ("patroni", "/bin/sh /entrypoint.sh haproxy"),
            ("consul", "consul kv put a b"),
            ("cockroachdb/cockroach", "/cockroach/cockroach.sh init --insecure"),
        ] {
            assert_eq!(detect(image, command, &[2379, 2380]), None, "{image} {command}");
        }
        for (image, command) in [("redis", "redis-server"), ("nats", "/nats-server --config nats-server.conf")] {
            assert_eq!(detect(image, command, &[6379, 8222, 6222]), None, "{image} {command}");
        }
        assert_eq!(detect("etcd-browser", "node server.js", &[8000]), None);
    }
}
