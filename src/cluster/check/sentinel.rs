//! The Redis Sentinel check. The leader is the node that runs the Redis master.
//!
//! Sentinels agree with each other even if no Redis server runs, so a quorum also needs a working master. A sentinel
//! notices a silent master only after its next ping, so an active check connects to the master as well.

use std::io::{self, BufRead, BufReader, ErrorKind, Read, Take};
use std::net::{IpAddr, SocketAddr};
use std::sync::mpsc::channel;
use std::time::Duration;

use super::answer::{Answer, Live, Quorum};
use super::driver::{DefaultPorts, Driver, Question};
use super::endpoint::{Credentials, Endpoint, QueryError, Stream, first_to_accept};
use super::tcp::Tcp;
use crate::linux::net::resolve;
use crate::linux::thread::start;

const MAX_RESPONSE_BYTES: u64 = 1 << 20;
const PASSWORD_VARIABLES: [&str; 2] = ["REDISCLI_AUTH", "VALKEYCLI_AUTH"];

pub(super) struct Sentinel;

impl Driver for Sentinel {
    fn can_answer(&self, question: Question) -> bool {
        question != Question::Voter
    }

    fn query(&self, endpoint: &Endpoint) -> Result<Answer, QueryError> {
        let mut client = Client { stream: BufReader::new(endpoint.connect()?.take(MAX_RESPONSE_BYTES)), endpoint };
        if let (Reply::Error(_), Some(credentials)) = (client.call(&["PING"])?, &endpoint.access.credentials)
            // The server's error may repeat the password.
            && let Reply::Error(_) = client.call(&["AUTH", &credentials.password])?
        {
            return Err(QueryError::Unexpected(format!("the sentinel rejected the password; check {}", variables())));
        }
        let name = match &endpoint.access.master_name {
            Some(name) => name.clone(),
            None => only_master(&client.call(&["SENTINEL", "MASTERS"])?.values()?)?,
        };
        let quorum = match client.call(&["SENTINEL", "CKQUORUM", &name])? {
            Reply::Error(error) if error.starts_with("NOQUORUM") => {
                Quorum::No(error.split('.').next().unwrap_or(&error).to_owned())
            }
            reply => reply.values().map(|_| Quorum::Yes)?,
        };
        let master = client.call(&["SENTINEL", "MASTER", &name])?.values()?;
        let term = fields(&master, "config-epoch").next().and_then(|epoch| epoch.parse().ok());
        let mut answer = Answer { term, ..Answer::new(Live::Yes, quorum) };
        if answer.quorum == Quorum::Yes {
            answer.quorum = reported_master_state(&master, endpoint.timeout);
        }
        let Some((host, port)) = working_master(&master) else { return Ok(answer) };
        let address = host.parse().map(|ip| SocketAddr::new(ip, port)).ok();
        answer.leader = Some(address.map_or_else(|| host.to_owned(), |address| address.to_string()));
        if answer.quorum != Quorum::Yes {
            return Ok(answer);
        }

        let mut addresses = Vec::from_iter(address);
        if address.is_none() {
            addresses.extend(look_up(endpoint, host).into_iter().flatten().map(|ip| SocketAddr::new(ip, port)));
            answer.leader_addresses = addresses.iter().map(|address| as_seen_by_others(*address, endpoint)).collect();
        }
        if endpoint.evidence.is_active() && !addresses.is_empty() {
            answer.quorum = check_master(endpoint, &addresses)?;
        } else if endpoint.evidence.is_active() && endpoint.server_ns.is_some() {
            answer.quorum = Quorum::Unknown(format!("cannot resolve the master {host}"));
        }
        Ok(answer)
    }

    fn default_ports(&self) -> DefaultPorts {
        DefaultPorts { client: Some(26379), peer: Some(26379) }
    }

    fn credentials_from_env(&self) -> Option<Credentials> {
        let mut passwords = PASSWORD_VARIABLES.iter().filter_map(|name| std::env::var(name).ok());
        Some(Credentials { user: None, password: passwords.find(|password| !password.is_empty())? })
    }
}

fn variables() -> String {
    PASSWORD_VARIABLES.join(" or ")
}

/// The values of a key in a list of alternating keys and values.
fn fields<'a>(list: &'a [String], key: &str) -> impl Iterator<Item = &'a str> {
    list.as_chunks().0.iter().filter(move |[name, _]| name == key).map(|[_, value]| value.as_str())
}

fn only_master(masters: &[String]) -> Result<String, QueryError> {
    match fields(masters, "name").collect::<Vec<_>>()[..] {
        [name] => Ok(name.to_owned()),
        [] => Err(QueryError::Unexpected("the sentinel is not monitoring a master".into())),
        ref names => Err(QueryError::Unexpected(format!(
            "the sentinel monitors several masters; set master-name to one of: {}",
            names.join(", ")
        ))),
    }
}

/// What the sentinel knows about the master. It declares a master down only after `down-after-milliseconds`.
fn reported_master_state(master: &[String], timeout: Duration) -> Quorum {
    let field = |key: &str| fields(master, key).next().unwrap_or_default();
    let flags = field("flags");
    let unanswered_for = Duration::from_millis(field("last-ping-sent").parse().unwrap_or(0));
    if flags.split(',').any(|flag| flag == "s_down" || flag == "o_down") {
        Quorum::No("the sentinel reports that the master is down".into())
    } else if flags != "master" {
        Quorum::Unknown(format!("the sentinel reports the master as {flags}"))
    } else if field("role-reported") == "slave" {
        Quorum::Unknown("the master reports that it is a replica".into())
    } else if unanswered_for > timeout {
        Quorum::Unknown("the master has not answered the sentinel's last ping".into())
    } else {
        Quorum::Yes
    }
}

/// Tests the master's liveness, which needs neither its password nor its certificate. Its address may be valid only in
/// the sentinel's namespace. If that is on another host, the sentinel's report stands.
fn check_master(sentinel: &Endpoint, addresses: &[SocketAddr]) -> Result<Quorum, QueryError> {
    let Some(ns) = sentinel.server_ns else { return Ok(Quorum::Yes) };
    let query = || {
        let address = first_to_accept(addresses, sentinel.timeout)?;
        Tcp.query(&Endpoint { address, server_ns: None, ..*sentinel })
    };
    let live = match ns.run(query).map_err(|error| QueryError::Local(format!("{error:#}")))? {
        Ok(answer) => answer.live,
        Err(error @ QueryError::Local(_)) => return Err(error),
        Err(error) => Answer::from_error(&error).live,
    };
    Ok(match live {
        Live::Yes | Live::PeerPort => Quorum::Yes,
        Live::No(reason) => Quorum::No(format!("master {}: {reason}", addresses[0])),
        Live::Unknown(reason) => Quorum::Unknown(format!("master {}: {reason}", addresses[0])),
    })
}

/// A sentinel keeps reporting a master that is down until the failover has finished.
fn working_master(master: &[String]) -> Option<(&str, u16)> {
    let field = |key: &str| fields(master, key).next();
    if field("flags")? != "master" {
        return None;
    }
    Some((field("ip")?, field("port")?.parse().ok()?))
}

/// Resolves a name where the sentinel runs. The resolver has no deadline of its own, and a fault may have cut off the
/// name server.
fn look_up(endpoint: &Endpoint, host: &str) -> Option<Vec<IpAddr>> {
    let ns = endpoint.server_ns?.try_clone().ok()?;
    let host = host.to_owned();
    let (send, result) = channel();
    start(move || send.send(resolve::addresses(&ns, &host))).ok()?;
    let found = result.recv_timeout(endpoint.timeout).ok()?;
    found.inspect_err(|error| log::debug!("{}: {error:#}", endpoint.name)).ok()
}

/// A host's own name often resolves to a loopback address.
fn as_seen_by_others(address: SocketAddr, sentinel: &Endpoint) -> SocketAddr {
    let own = sentinel.address.ip();
    if address.ip().is_loopback() && !own.is_loopback() { SocketAddr::new(own, address.port()) } else { address }
}

/// A RESP2 reply, with arrays flattened.
enum Reply {
    Values(Vec<String>),
    Error(String),
}

impl Reply {
    fn values(self) -> Result<Vec<String>, QueryError> {
        match self {
            Self::Values(values) => Ok(values),
            Self::Error(error) if error.starts_with("NOAUTH") => {
                Err(QueryError::Unexpected(format!("the sentinel needs a password; set {}", variables())))
            }
            Self::Error(error) => Err(QueryError::Unexpected(format!("{error:.200}"))),
        }
    }
}

struct Client<'a> {
    stream: BufReader<Take<Box<dyn Stream>>>,
    endpoint: &'a Endpoint<'a>,
}

impl Client<'_> {
    fn call(&mut self, command: &[&str]) -> Result<Reply, QueryError> {
        let arguments: Vec<_> =
            command.iter().map(|argument| format!("${}\r\n{argument}\r\n", argument.len())).collect();
        let request = format!("*{}\r\n{}", command.len(), arguments.concat());
        let sent = self.stream.get_mut().get_mut().write_all(request.as_bytes());
        sent.and_then(|()| self.read_reply()).map_err(|error| self.endpoint.classify(&error))
    }

    /// No value in the replies to our commands contains a line break.
    fn read_reply(&mut self) -> io::Result<Reply> {
        let invalid = || io::Error::other("the server does not speak the Redis protocol");
        let mut values = Vec::new();
        let mut remaining = 1u64;
        while remaining > 0 {
            remaining -= 1;
            match self.read_line()?.split_at_checked(1).ok_or_else(invalid)? {
                ("-", error) => return Ok(Reply::Error(error.to_owned())),
                ("+" | ":", value) => values.push(value.to_owned()),
                ("$" | "*", "-1") => values.push(String::new()),
                ("$", _) => values.push(self.read_line()?),
                ("*", count) => remaining += u64::from(count.parse::<u32>().map_err(|_| invalid())?),
                _ => return Err(invalid()),
            }
        }
        Ok(Reply::Values(values))
    }

    fn read_line(&mut self) -> io::Result<String> {
        let mut line = String::new();
        if self.stream.read_line(&mut line)? == 0 {
            return Err(ErrorKind::UnexpectedEof.into());
        }
        Ok(line.trim_end().to_owned())
    }
}
