//! The ZooKeeper check. It uses `srvr`, the only four-letter command that is allowed by default.
//!
//! The response is the server's own state, not a read: an isolated server still reports `follower` for up to
//! `syncLimit` ticks.

use std::io::{Read, Write};

use super::answer::{Answer, Live, Quorum};
use super::driver::{DefaultPorts, Driver, Question};
use super::endpoint::{Endpoint, QueryError};

const MAX_RESPONSE_BYTES: u64 = 1 << 16;

pub(super) struct Zookeeper;

impl Driver for Zookeeper {
    fn can_answer(&self, _: Question) -> bool {
        true
    }

    fn query(&self, endpoint: &Endpoint) -> Result<Answer, QueryError> {
        let mut stream = endpoint.connect_plain()?;
        let mut response = Vec::new();
        let read = stream.write_all(b"srvr").and_then(|()| stream.take(MAX_RESPONSE_BYTES).read_to_end(&mut response));
        read.map_err(|error| endpoint.classify(&error))?;
        Ok(parse(endpoint.name, &String::from_utf8_lossy(&response)))
    }

    /// The peer port is the election port, because 2888 is open only on the leader.
    fn default_ports(&self) -> DefaultPorts {
        DefaultPorts { client: Some(2181), peer: Some(3888) }
    }
}

fn parse(name: &str, response: &str) -> Answer {
    let field = |name: &str| response.lines().find_map(|line| line.strip_prefix(name)).map(str::trim);
    let first_line = response.lines().next().unwrap_or_default().trim().trim_end_matches('.');
    let quorum = match field("Mode:") {
        Some(mode @ ("leader" | "standalone" | "follower" | "observer")) => {
            let zxid = field("Zxid:").and_then(|zxid| u64::from_str_radix(zxid.trim_start_matches("0x"), 16).ok());
            return Answer {
                id: Some(name.to_owned()),
                // An ensemble has no id, but a standalone server is not part of one.
                cluster_id: Some(if mode == "standalone" { format!("standalone {name}") } else { "ensemble".into() }),
                // Followers do not report their leader.
                leader: if matches!(mode, "leader" | "standalone") { Some(name.to_owned()) } else { None },
                // The upper half of a zxid is the epoch.
                term: zxid.map(|zxid| zxid >> 32),
                voter: Some(mode != "observer"),
                ..Answer::new(Live::Yes, Quorum::Yes)
            };
        }
        Some("read-only") => Quorum::No("the server is in read-only mode".into()),
        Some(mode) => Quorum::Unknown(format!("unknown mode {mode:?}")),
        None if first_line.contains("not currently serving") => Quorum::No(first_line.to_owned()),
        None if first_line.contains("whitelist") => Quorum::Unknown("srvr is not in 4lw.commands.whitelist".into()),
        None => Quorum::Unknown(format!("unexpected response to srvr: \"{first_line:.80}\"")),
    };
    Answer::new(Live::Yes, quorum)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_mode_decides_about_quorum_leader_and_vote() {
        let answer = |mode| parse("zk", &format!("Zookeeper version: 3.8.0\nZxid: 0x300000002\nMode: {mode}\n"));
        for (mode, leader, voter) in [("leader", Some("zk"), true), ("follower", None, true), ("observer", None, false)]
        {
            let answer = answer(mode);
            assert_eq!((answer.quorum, answer.term), (Quorum::Yes, Some(3)));
            assert_eq!((answer.leader.as_deref(), answer.voter), (leader, Some(voter)));
        }
        assert_eq!(answer("leader").cluster_id, answer("observer").cluster_id);
        assert_ne!(answer("leader").cluster_id, answer("standalone").cluster_id);
        assert!(matches!(answer("read-only").quorum, Quorum::No(_)));
        assert!(matches!(answer("other").quorum, Quorum::Unknown(_)));
    }

    #[test]
    fn only_zookeepers_own_refusal_means_no_quorum() {
        let alone = parse("zk", "This ZooKeeper instance is not currently serving requests\n");
        assert!(matches!((alone.live, alone.quorum), (Live::Yes, Quorum::No(_))));
        for response in ["srvr is not executed because it is not in the whitelist.\n", "", "HTTP/1.1 400 Bad Request"] {
            assert!(matches!(parse("zk", response).quorum, Quorum::Unknown(_)), "{response}");
        }
    }
}
