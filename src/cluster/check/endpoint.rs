//! Connections to a member with deadlines, and their errors.

use std::fmt;
use std::io::{self, ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::mpsc::channel;
use std::time::{Duration, Instant};

use derive_more::Display;
use nix::errno::Errno;
use rustls::StreamOwned;
use serde::{Deserialize, Serialize};

use super::evidence::Evidence;
use super::source_port;
use super::tls::{self, Tls};
use super::tokens::TokenCache;
use crate::linux::netns::NetNs;
use crate::linux::reason;
use crate::linux::thread::start;

/// Why a request got no usable response.
#[derive(Debug, Clone, PartialEq, Eq, Display)]
pub(crate) enum QueryError {
    #[display("Connection refused")]
    Refused,
    /// There is no route, or an ICMP error arrived.
    Unreachable(String),
    #[display("no response within {:.1} s", _0.as_secs_f64())]
    Timeout(Duration),
    /// The connection was closed without a response. The text is a hint.
    #[display("the server closed the connection{_0}")]
    Closed(String),
    #[display("TLS: {_0}")]
    Tls(String),
    /// The server rejected the request, or speaks another protocol.
    Unexpected(String),
    /// playdead ran out of a resource, which says nothing about the member.
    Local(String),
}

impl QueryError {
    fn from_socket(error: &io::Error, timeout: Duration) -> Self {
        use Errno::{EMFILE, ENFILE, ENOBUFS, ENOMEM};
        use ErrorKind::{BrokenPipe, ConnectionAborted, ConnectionReset, NotConnected, UnexpectedEof};
        match (error.kind(), error.raw_os_error().map(Errno::from_raw)) {
            (ErrorKind::ConnectionRefused, _) => Self::Refused,
            (ErrorKind::TimedOut | ErrorKind::WouldBlock, _) => Self::Timeout(timeout),
            (BrokenPipe | ConnectionAborted | ConnectionReset | NotConnected | UnexpectedEof, _) => {
                Self::Closed(String::new())
            }
            (_, Some(EMFILE | ENFILE | ENOBUFS | ENOMEM)) => Self::Local(reason(error)),
            (_, Some(_)) => Self::Unreachable(reason(error)),
            (_, None) => Self::Unexpected(error.to_string()),
        }
    }
}

impl std::error::Error for QueryError {}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Credentials {
    pub(crate) user: Option<String>,
    pub(crate) password: String,
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credentials").field("user", &self.user).finish_non_exhaustive()
    }
}

/// What a check needs besides the member's address.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Access {
    pub(crate) tls: Option<Tls>,
    /// Host names that the server's certificate may have instead of its address.
    pub(crate) server_names: Vec<String>,
    pub(crate) credentials: Option<Credentials>,
    #[serde(skip)]
    pub(crate) tokens: TokenCache,
    /// Selects one of the masters that a Redis Sentinel monitors.
    pub(crate) master_name: Option<String>,
}

/// A port of a member, as reached from the namespace of the calling thread.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Endpoint<'a> {
    /// The name of the node.
    pub(crate) name: &'a str,
    pub(crate) address: SocketAddr,
    pub(crate) access: &'a Access,
    /// The time limit of each connection.
    pub(crate) timeout: Duration,
    /// The member's namespace, if it is on this host.
    pub(crate) server_ns: Option<&'a NetNs>,
    pub(crate) evidence: Evidence,
}

/// A connection, with or without TLS.
pub(super) trait Stream: Read + Write + fmt::Debug + Send + Sync {}

impl<T: Read + Write + fmt::Debug + Send + Sync> Stream for T {}

impl Endpoint<'_> {
    pub(super) fn connect_plain(&self) -> Result<DeadlineStream, QueryError> {
        let deadline = Instant::now() + self.timeout;
        Ok(DeadlineStream { socket: connect(self.address, self.timeout)?, deadline })
    }

    /// Connects with TLS if it is configured.
    pub(super) fn connect(&self) -> Result<Box<dyn Stream>, QueryError> {
        let Some(tls) = &self.access.tls else { return Ok(Box::new(self.connect_plain()?)) };
        let address = self.address.ip().to_string();
        let names = self.access.server_names.iter().map(String::as_str).chain([&address, self.name]);
        let client = tls.client(names).map_err(|error| QueryError::Local(format!("{error:#}")))?;
        Ok(Box::new(StreamOwned::new(client, self.connect_plain()?)))
    }

    /// Classifies an error on an open connection.
    pub(super) fn classify(&self, error: &io::Error) -> QueryError {
        if let Some(error) = error.get_ref().and_then(|inner| inner.downcast_ref()) {
            return QueryError::Tls(tls::explain(error));
        }
        match (QueryError::from_socket(error, self.timeout), &self.access.tls) {
            (QueryError::Closed(_), None) => QueryError::Closed("; if it uses TLS, set cacert, cert and key".into()),
            (QueryError::Closed(_), Some(_)) => {
                QueryError::Closed("; check that it uses TLS and accepts the client certificate (cert, key)".into())
            }
            (other, _) => other,
        }
    }
}

/// A TCP connection on which all I/O fails after a deadline, even if the server keeps sending.
#[derive(Debug)]
pub(super) struct DeadlineStream {
    pub(super) socket: TcpStream,
    deadline: Instant,
}

impl DeadlineStream {
    fn before_deadline(&self, mut operation: impl FnMut(&TcpStream) -> io::Result<usize>) -> io::Result<usize> {
        loop {
            let left = self.deadline.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return Err(ErrorKind::TimedOut.into());
            }
            self.socket.set_read_timeout(Some(left))?;
            self.socket.set_write_timeout(Some(left))?;
            match operation(&self.socket) {
                Err(error) if matches!(error.kind(), ErrorKind::Interrupted | ErrorKind::WouldBlock) => {}
                result => return result,
            }
        }
    }
}

impl Read for DeadlineStream {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.before_deadline(|mut socket| socket.read(buffer))
    }
}

impl Write for DeadlineStream {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.before_deadline(|mut socket| socket.write(bytes))
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn connect(address: SocketAddr, timeout: Duration) -> Result<TcpStream, QueryError> {
    let socket = source_port::connect(address, timeout).and_then(|socket| socket.set_nodelay(true).map(|()| socket));
    socket.map_err(|error| QueryError::from_socket(&error, timeout))
}

/// Connects to all addresses concurrently, and returns the first that accepts.
pub(crate) fn first_to_accept(addresses: &[SocketAddr], timeout: Duration) -> Result<SocketAddr, QueryError> {
    let (send, results) = channel();
    for address in addresses.iter().copied() {
        let send = send.clone();
        let attempt = move || send.send(connect(address, timeout).map(|_| address));
        start(attempt).map_err(|error| QueryError::Local(format!("{error:#}")))?;
    }
    drop(send);
    let mut errors = Vec::new();
    for result in results {
        match result {
            Ok(address) => return Ok(address),
            Err(error) => errors.push(error),
        }
    }
    // A local error invalidates the attempt. Otherwise the slowest failure is the most informative.
    let error = errors.into_iter().max_by_key(|error| matches!(error, QueryError::Local(_)));
    Err(error.unwrap_or_else(|| QueryError::Unreachable("no address".into())))
}
