//! `--forward`: relays a TCP port of the service's loopback to a server outside the lab.
//!
//! All labs have the same addresses, so a route would not work. The relay's sockets are outside the service's cgroup,
//! and faults match only the members' addresses, so no fault affects it.

use std::io::{self, ErrorKind};
use std::net::{Ipv4Addr, Ipv6Addr, Shutdown, SocketAddr, TcpListener, TcpStream, ToSocketAddrs};
use std::str::FromStr;
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result};
use derive_more::Display;
use socket2::SockRef;

use crate::linux::netns::NetNs;
use crate::linux::rights::allow_more_files;
use crate::linux::thread::{start, start_in};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const ACCEPT_RETRY_PAUSE: Duration = Duration::from_millis(50);
const SYNTAX: &str = "expected PORT or LOCAL:HOST:PORT, e.g. 6379 or 5432:db1:5432";

#[derive(Debug, Clone, PartialEq, Eq, Display)]
#[display("port {port} of {}", host.as_deref().unwrap_or("this host"))]
pub(crate) struct Forward {
    pub(crate) local_port: u16,
    /// `None` for this host's loopback.
    host: Option<String>,
    port: u16,
}

impl FromStr for Forward {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let Some((local_port, server)) = text.split_once(':') else {
            let port = parse_port(text)?;
            return Ok(Self { local_port: port, host: None, port });
        };
        let (host, port) = server.rsplit_once(':').ok_or(SYNTAX)?;
        let host = host.trim_matches(['[', ']']);
        if host.is_empty() {
            return Err(SYNTAX);
        }
        Ok(Self { local_port: parse_port(local_port)?, host: Some(host.into()), port: parse_port(port)? })
    }
}

fn parse_port(text: &str) -> Result<u16, &'static str> {
    text.trim().parse().ok().filter(|port| *port != 0).ok_or(SYNTAX)
}

impl Forward {
    /// The first of the server's addresses that accepts a connection.
    fn find_server(&self) -> io::Result<SocketAddr> {
        let addresses: Vec<_> = match &self.host {
            Some(host) => (host.as_str(), self.port).to_socket_addrs()?.collect(),
            None => loopback(self.port).into(),
        };
        let mut first_error = None;
        for address in addresses {
            match TcpStream::connect_timeout(&address, CONNECT_TIMEOUT) {
                Ok(_) => return Ok(address),
                Err(error) => first_error = first_error.or(Some(error)),
            }
        }
        Err(first_error.unwrap_or(ErrorKind::NotFound.into()))
    }
}

fn loopback(port: u16) -> [SocketAddr; 2] {
    [(Ipv4Addr::LOCALHOST, port).into(), (Ipv6Addr::LOCALHOST, port).into()]
}

/// Accepts connections until it is dropped.
pub(crate) struct Relay {
    /// Where it listens in the lab.
    pub(super) endpoints: Vec<SocketAddr>,
    listeners: Vec<TcpListener>,
}

impl Relay {
    /// Listens in `ns`, and connects from the namespace of the calling thread.
    pub(super) fn start(forward: &Forward, ns: &NetNs) -> Result<Self> {
        let server = forward.find_server().with_context(|| format!("--forward: cannot connect to {forward}"))?;
        allow_more_files();
        // Without a thread, the connection is closed.
        let relay = move |client| drop(start(move || serve(&client, server)));
        Self::listen(loopback(forward.local_port).into(), ns, relay).context("--forward")
    }

    /// Closes each connection at once, as a proxy does whose server is dead.
    pub(crate) fn without_server(endpoints: Vec<SocketAddr>, ns: &NetNs) -> Result<Self> {
        Self::listen(endpoints, ns, drop)
    }

    fn listen(
        endpoints: Vec<SocketAddr>,
        ns: &NetNs,
        handle: impl Fn(TcpStream) + Copy + Send + 'static,
    ) -> Result<Self> {
        let mut relay = Self { endpoints, listeners: Vec::new() };
        for endpoint in &relay.endpoints {
            let listener = ns.run(|| TcpListener::bind(endpoint))?;
            let listener = listener.with_context(|| format!("cannot listen on {endpoint}"))?;
            relay.listeners.push(listener.try_clone()?);
            start(move || accept_all(&listener, handle))?;
        }
        Ok(relay)
    }
}

impl Drop for Relay {
    /// This makes `accept` fail with `EINVAL`.
    fn drop(&mut self) {
        for listener in &self.listeners {
            let _ = SockRef::from(listener).shutdown(Shutdown::Both);
        }
    }
}

fn accept_all(listener: &TcpListener, handle: impl Fn(TcpStream)) {
    for client in listener.incoming() {
        match client {
            Ok(client) => handle(client),
            Err(error) if error.kind() == ErrorKind::InvalidInput => return,
            Err(_) => thread::sleep(ACCEPT_RETRY_PAUSE),
        }
    }
}

fn serve(client: &TcpStream, server: SocketAddr) -> Result<()> {
    let server = &TcpStream::connect_timeout(&server, CONNECT_TIMEOUT).inspect_err(|_| reset(client))?;
    thread::scope(|scope| {
        start_in(scope, || copy(server, client))?;
        copy(client, server);
        Ok(())
    })
}

/// Passes on EOF as EOF, and an error as a reset.
fn copy(mut from: &TcpStream, mut to: &TcpStream) {
    let _ = to.set_nodelay(true);
    if io::copy(&mut from, &mut to).is_ok() {
        let _ = to.shutdown(Shutdown::Write);
    } else {
        reset(from);
        reset(to);
    }
}

/// Wakes the socket's reader, and makes its close send an RST.
fn reset(stream: &TcpStream) {
    let _ = SockRef::from(stream).set_linger(Some(Duration::ZERO));
    let _ = stream.shutdown(Shutdown::Read);
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};

    use super::*;

    #[test]
    fn a_forward_is_a_port_or_three_parts() {
        for (text, local_port, host, port) in
            [("6379", 6379, None, 6379), ("1:db:2", 1, Some("db"), 2), ("1:[fd00::5]:2", 1, Some("fd00::5"), 2)]
        {
            assert_eq!(text.parse(), Ok(Forward { local_port, host: host.map(Into::into), port }));
        }
        for text in ["", "0", "65536", "db", "db:5432", "1:2", "1::2", "db:1:2", "1:db:"] {
            assert_eq!(text.parse::<Forward>(), Err(SYNTAX), "{text}");
        }
    }

    /// The client's and the server's end of one relayed connection.
    fn connect() -> [TcpStream; 2] {
        let relay = TcpListener::bind("127.0.0.1:0").unwrap();
        let server = TcpListener::bind("127.0.0.1:0").unwrap();
        let client = TcpStream::connect(relay.local_addr().unwrap()).unwrap();
        let address = server.local_addr().unwrap();
        thread::spawn(move || serve(&relay.accept().unwrap().0, address));
        [client, server.accept().unwrap().0]
    }

    #[test]
    fn a_half_closed_client_gets_its_reply() {
        let [mut client, mut server] = connect();
        client.write_all(b"ping").unwrap();
        client.shutdown(Shutdown::Write).unwrap();
        assert_eq!(io::read_to_string(&server).unwrap(), "ping");

        server.write_all(b"pong").unwrap();
        drop(server);
        assert_eq!(io::read_to_string(&client).unwrap(), "pong");
    }

    #[test]
    fn a_reset_stays_a_reset() {
        let [mut client, server] = connect();
        reset(&server);
        drop(server);
        assert_eq!(client.read(&mut [0]).unwrap_err().kind(), ErrorKind::ConnectionReset);
    }
}
