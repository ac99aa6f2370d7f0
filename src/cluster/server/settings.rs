//! Tells a server's client port from its peer port by its arguments, variables and configuration files.
//!
//! Probing the ports would fail during a fault and disturb the peer port. The formats are only split
//! into words, which suffices because the ports of a running server must also be among its listening sockets.

use std::collections::BTreeSet;

use crate::cluster::check::Check;
use crate::id::ProcessId;
use crate::linux::process::settings;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct SystemPorts {
    pub(crate) client: Option<u16>,
    pub(crate) peer: Option<u16>,
}

/// The names of a system's settings, the most specific first. `a.b` is the key `b` in the section `a`.
#[derive(Default)]
struct Keys {
    /// The prefix of variables.
    prefix: &'static str,
    client: &'static [&'static str],
    /// Client ports that count only if the default port is closed.
    client_tls: &'static [&'static str],
    peer: &'static [&'static str],
    /// Configuration files and directories.
    files: &'static [&'static str],
}

fn keys(check: &Check) -> Keys {
    match check {
        // With `listen-client-http-urls`, the other client URLs serve only gRPC.
        Check::Etcd => Keys {
            prefix: "etcd-",
            client: &["listen-client-http-urls", "listen-client-urls"],
            peer: &["listen-peer-urls"],
            files: &["config-file"],
            ..Keys::default()
        },
        Check::Zookeeper => Keys { client: &["clientport"], files: &["dynamicconfigfile"], ..Keys::default() },
        Check::Consul => Keys {
            client: &["http-port", "ports.http"],
            client_tls: &["https-port", "ports.https"],
            peer: &["server-port", "ports.server"],
            files: &["config-file", "config-dir"],
            ..Keys::default()
        },
        Check::Cockroachdb => Keys {
            prefix: "cockroach-",
            client: &["http-addr", "http-port"],
            peer: &["listen-addr", "port"],
            ..Keys::default()
        },
        Check::Patroni => Keys { prefix: "patroni-", client: &["restapi-listen", "restapi.listen"], ..Keys::default() },
        Check::Nats => Keys {
            client: &["m", "http-port", "monitor-port", "http"],
            client_tls: &["ms", "https-port", "https"],
            peer: &["cluster", "cluster-listen", "cluster.listen", "cluster.port"],
            files: &["c", "config"],
            ..Keys::default()
        },
        _ => Keys::default(),
    }
}

/// The settings of one server.
pub(crate) struct Settings<'a> {
    check: &'a Check,
    keys: Keys,
    words: Vec<String>,
}

impl<'a> Settings<'a> {
    /// `texts` are arguments, `NAME=VALUE` or files.
    pub(crate) fn new<'t>(check: &'a Check, texts: impl IntoIterator<Item = &'t String>) -> Self {
        Self { check, keys: keys(check), words: texts.into_iter().flat_map(|text| words(text)).collect() }
    }

    pub(crate) fn of_process(check: &'a Check, pid: ProcessId) -> Self {
        let arguments = settings::arguments(pid);
        let mut settings = Self::new(check, arguments.iter().chain(&settings::environment(pid)));
        match (check, &arguments[..]) {
            // A standalone ZooKeeper also takes its port and its data directory.
            (Check::Zookeeper, [.., port, _]) if port.parse::<u16>().is_ok() => {
                settings.words.extend(["clientPort".into(), port.clone()]);
            }
            (Check::Zookeeper | Check::Patroni, [.., file]) => settings.add_files(pid, file),
            _ => {}
        }
        let files: Vec<_> = settings.keys.files.iter().flat_map(|key| settings.values(key)).map(String::from).collect();
        for file in files {
            settings.add_files(pid, &file);
        }
        settings
    }

    fn add_files(&mut self, pid: ProcessId, path: &str) {
        self.words.extend(settings::read_files(pid, path).iter().flat_map(|text| words(text)));
    }

    /// The ports of a server that may not be running. Settings that disagree give none.
    pub(crate) fn declared(&self) -> SystemPorts {
        let only = |ports: Vec<Vec<u16>>| {
            let first = ports.into_iter().find(|ports| !ports.is_empty())?;
            let are_equal = first.iter().all(|port| *port == first[0]);
            are_equal.then_some(first[0])
        };
        let client = only(self.client_ports());
        SystemPorts { client, peer: if self.has_one_port() { client } else { only(self.peer_ports()) } }
    }

    /// Chooses among the ports on which the server listens.
    pub(crate) fn among(&self, open: &BTreeSet<u16>) -> SystemPorts {
        let choose = |mut by_key: Vec<Vec<u16>>, default: Option<u16>| {
            by_key.push(Vec::from_iter(default));
            let best = |ports: &Vec<u16>| {
                ports.iter().copied().filter(|port| open.contains(port)).min_by_key(|port| Some(*port) != default)
            };
            by_key.iter().find_map(best)
        };
        let default = self.check.driver().default_ports();
        let client =
            choose(self.client_ports(), default.client).or_else(|| choose(self.ports(self.keys.client_tls), None));
        if self.has_one_port() {
            let client = client.or_else(|| open.first().copied().filter(|_| open.len() == 1));
            return SystemPorts { client, peer: client };
        }
        SystemPorts { client, peer: choose(self.peer_ports(), default.peer) }
    }

    fn has_one_port(&self) -> bool {
        let default = self.check.driver().default_ports();
        default.client == default.peer
    }

    fn client_ports(&self) -> Vec<Vec<u16>> {
        let of_servers = self.zookeeper_servers().filter_map(|server| port(server.split_once(';')?.1));
        [self.ports(self.keys.client), vec![of_servers.collect()]].concat()
    }

    fn peer_ports(&self) -> Vec<Vec<u16>> {
        let election = |server: &str| server.split(';').next()?.rsplit(':').find_map(port);
        [self.ports(self.keys.peer), vec![self.zookeeper_servers().filter_map(election).collect()]].concat()
    }

    /// The values of `server.N=HOST:PORT:ELECTION_PORT[:ROLE][;[HOST:]CLIENT_PORT]`.
    fn zookeeper_servers(&self) -> impl Iterator<Item = &str> {
        let is_server = |pair: &&[String]| *self.check == Check::Zookeeper && pair[0].starts_with("server.");
        self.words.windows(2).filter(is_server).map(|pair| pair[1].as_str())
    }

    /// The ports of each key. A value is a list of ports, addresses or URLs.
    fn ports(&self, keys: &[&str]) -> Vec<Vec<u16>> {
        let ports = |value: &str| value.trim_end_matches(';').split(',').filter_map(port).collect::<Vec<_>>();
        keys.iter().map(|key| self.values(key).into_iter().flat_map(ports).collect()).collect()
    }

    fn values(&self, key: &str) -> Vec<&str> {
        let is = |word: &str, key: &str| {
            let name = word.trim_start_matches('-').to_lowercase().replace('_', "-");
            name.strip_prefix(self.keys.prefix).unwrap_or(&name) == key
        };
        let (first, inner) = key.split_once('.').map_or((key, None), |(section, key)| (section, Some(key)));
        let value = |start: usize| {
            let rest = &self.words[start + 1..];
            let skipped = inner.map_or(Some(0), |key| Some(rest.iter().position(|word| is(word, key))? + 1))?;
            rest.get(skipped).map(String::as_str)
        };
        (0..self.words.len()).filter(|index| is(&self.words[*index], first)).filter_map(value).collect()
    }
}

/// Splits flags, variables, properties, YAML, JSON and HCL into keys and values.
fn words(text: &str) -> Vec<String> {
    let lines = text.lines().filter(|line| !["#", "//"].iter().any(|mark| line.trim_start().starts_with(mark)));
    let words = lines.flat_map(|line| line.split(|c: char| c.is_whitespace() || "=\"'{}".contains(c)));
    words.map(|word| word.trim_matches([':', ','])).filter(|word| !word.is_empty()).map(Into::into).collect()
}

fn port(address: &str) -> Option<u16> {
    address.trim_end_matches('/').rsplit(':').next()?.parse().ok().filter(|port| *port != 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_settings_tell_the_client_port_from_the_peer_port() {
        let servers = "server.1=[::1]:1:2:participant;0.0.0.0:3 server.2=b:4:5;6";
        let roach = "start --http-addr=a:8081 --listen-addr=a:26357 --sql-addr=a:26257 --join=b:26357";
        let nats = "port: 1\n# http_port: 1\nhttp: 0.0.0.0:2\ncluster {\n name: c\n listen: 0.0.0.0:3\n}";
        for (check, text, open, expected) in [
            (
                Check::Etcd,
                "--listen-client-urls http://[::]:2380/ -listen-peer-urls=http://a:2379",
                "2379 2380",
                "2380 2379",
            ),
            (Check::Etcd, "ETCD_LISTEN_CLIENT_URLS=http://a:4001,http://a:2379", "2379 2380 4001", "2379 2380"),
            (Check::Etcd, "--listen-client-urls http://a:2379 --listen-client-http-urls http://a:1", "1 2379", "1 -"),
            (Check::Etcd, "listen-peer-urls: 'http://a:2'\nlisten-client-urls: http://a:9", "1 2", "- 2"),
            (Check::Zookeeper, servers, "1 2 3 8080", "3 2"),
            (Check::Zookeeper, servers, "5 6", "6 5"),
            (Check::Zookeeper, "clientPort = 2182", "2182 8080", "2182 -"),
            (Check::Consul, r#"-server {"server":true,"ports":{"dns":1,"http":2,"server":3}}"#, "1 2 3", "2 3"),
            (Check::Consul, "ports { https = 8501 }", "8300 8500 8501", "8500 8300"),
            (Check::Consul, "ports { http = -1, https = 8501 }", "8300 8501", "8501 8300"),
            (Check::Cockroachdb, roach, "8081 26257 26357", "8081 26357"),
            (Check::Nats, nats, "1 2 3", "2 3"),
            (Check::Nats, "-p 1 -m 2 --cluster_name c --cluster nats://a:3", "1 2 3", "2 3"),
            (Check::Patroni, "raft:\n self_addr: a:1\nrestapi:\n listen: a:2", "1 2", "2 2"),
            (Check::RedisSentinel, "", "5000", "5000 5000"),
            (Check::RedisSentinel, "", "5000 5001", "- -"),
        ] {
            let open = open.split(' ').map(|port| port.parse().unwrap()).collect();
            let SystemPorts { client, peer } = Settings::new(&check, &[text.to_owned()]).among(&open);
            let found = [client, peer].map(|port| port.map_or("-".into(), |port| port.to_string()));
            assert_eq!(found.join(" "), expected, "{text}");
        }
    }

    #[test]
    fn a_list_of_all_members_declares_only_a_port_that_they_share() {
        let text = ["ZOO_SERVERS=server.1=a:2888:3999;2181 server.2=b:2888:3999;2182".to_owned()];
        assert_eq!(Settings::new(&Check::Zookeeper, &text).declared(), SystemPorts { client: None, peer: Some(3999) });
    }
}
