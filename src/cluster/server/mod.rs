//! Recognizes the servers of the supported systems by their programs, and reads their ports from their settings.

mod settings;

use serde::{Deserialize, Serialize};

pub(super) use self::settings::{Settings, SystemPorts};
use super::check::Check;

/// A kind of server that a node can run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Server {
    /// A member of the system with this built-in check.
    Of(Check),
    /// A Redis or Valkey master or replica.
    Redis,
}

/// Each server's programs. If there are subcommands, the program is a server only with one of them.
static PROGRAMS: [(Server, &[&str], &[&str]); 8] = [
    (Server::Of(Check::Etcd), &["etcd"], &[]),
    (Server::Of(Check::Zookeeper), &["zkServer.sh", "zookeeper-server-start.sh", "zookeeper-server-start"], &[]),
    (Server::Of(Check::Consul), &["consul"], &["agent"]),
    (Server::Of(Check::Cockroachdb), &["cockroach", "cockroach.sh"], &["start", "start-single-node"]),
    (Server::Of(Check::Patroni), &["patroni", "patroni.py"], &[]),
    (Server::Of(Check::Nats), &["nats-server"], &[]),
    (Server::Of(Check::RedisSentinel), &["redis-sentinel", "valkey-sentinel"], &[]),
    (Server::Redis, &["redis-server", "valkey-server"], &[]),
];

const ZOOKEEPER_CLASSES: [&str; 2] =
    ["org.apache.zookeeper.server.quorum.QuorumPeerMain", "org.apache.zookeeper.server.ZooKeeperServerMain"];

impl Server {
    /// The server that a program runs with these arguments.
    pub(super) fn run_by(words: &[String]) -> Option<Self> {
        let (program, arguments) = words.split_first()?;
        let program = file_name(program);
        let has = |wanted: &[&str]| arguments.iter().any(|word| wanted.contains(&word.as_str()));
        if program.starts_with("python") {
            return Self::run_by(&arguments[arguments.iter().position(|word| !word.starts_with('-'))?..]);
        }
        if program == "java" {
            return has(&ZOOKEEPER_CLASSES).then_some(Self::Of(Check::Zookeeper));
        }
        let (server, _, subcommands) = PROGRAMS.iter().find(|(_, programs, _)| programs.contains(&program))?;
        match server {
            // A running Redis shows its mode in its title.
            Self::Redis if has(&["--sentinel", "[sentinel]"]) => Some(Self::Of(Check::RedisSentinel)),
            _ if is_etcd_proxy(words) => None,
            _ if subcommands.is_empty() || has(subcommands) => Some(server.clone()),
            _ => None,
        }
    }

    pub(super) fn check(&self) -> Option<&Check> {
        if let Self::Of(check) = self { Some(check) } else { None }
    }

    /// Whether members with this check keep their state in such a server, or manage it.
    pub(super) fn supports(&self, check: &Check) -> bool {
        matches!(
            (self, check),
            (Self::Of(Check::Etcd | Check::Zookeeper | Check::Consul), Check::Patroni)
                | (Self::Redis, Check::RedisSentinel)
        )
    }
}

/// The checks whose servers can be recognized. If a project has several systems, the first one is the default.
pub(super) fn known_checks() -> impl Iterator<Item = &'static Check> {
    PROGRAMS.iter().filter_map(|(server, ..)| server.check())
}

/// Whether the program runs a server, at least with the right subcommand.
pub(super) fn is_server_program(program: &str) -> bool {
    PROGRAMS.iter().any(|(_, programs, _)| programs.contains(&file_name(program)))
}

pub(super) fn is_etcd_proxy(words: &[String]) -> bool {
    let [program, mode, ..] = words else { return false };
    file_name(program) == "etcd" && ["grpc-proxy", "gateway"].contains(&mode.as_str())
}

pub(super) fn file_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_is_recognized_by_its_program_and_not_by_a_mention_of_one() {
        let of = |check| Some(Server::Of(check));
        for (line, expected) in [
            ("/usr/bin/python3 -u /usr/bin/patroni postgres0.yml", of(Check::Patroni)),
            ("python3 -m patroni a.yml", of(Check::Patroni)),
            ("java -cp a.jar org.apache.zookeeper.server.quorum.QuorumPeerMain zoo.cfg", of(Check::Zookeeper)),
            ("redis-server *:26379 [sentinel]", of(Check::RedisSentinel)),
            ("valkey-server *:6379", Some(Server::Redis)),
            ("/cockroach/cockroach start --insecure", of(Check::Cockroachdb)),
            ("cockroach sql", None),
            ("etcd gateway start", None),
            ("python3 /usr/bin/patronictl list", None),
            ("python3 app.py patroni", None),
            ("java -cp a.jar org.apache.zookeeper.ZooKeeperMain", None),
            ("confd -node etcd etcd", None),
        ] {
            assert_eq!(Server::run_by(&shlex::split(line).unwrap()), expected, "{line}");
        }
    }
}
