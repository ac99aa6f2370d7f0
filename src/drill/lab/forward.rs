//! `--forward`: relays a TCP port of the service's loopback to a server outside the lab.
//!
//! All labs have the same addresses, so a route would not work. The relay's sockets are outside the service's cgroup,
//! and faults match only the members' addresses, so no fault affects it.

use std::io::{self, ErrorKind};
use std::net::{Ipv4Addr, Ipv6Addr, Shutdown, SocketAddr, ToSocketAddrs};
use std::os::fd::{AsFd, AsRawFd};
use std::str::FromStr;
use std::sync::OnceLock;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use derive_more::Display;
use nix::errno::Errno;
use socket2::{Domain, SockRef, Socket, Type};
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::runtime;
use tokio::task::JoinSet;

use crate::linux::netns::NetNs;
use crate::linux::process::file_limit::{self, allow_more_files};
use crate::linux::thread::start;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const ACCEPT_RETRY_PAUSE: Duration = Duration::from_millis(50);
/// The file descriptors that the relays leave to drill, which cannot observe the service without any.
const RESERVED_FILES: u64 = 128;
const SYNTAX: &str = "expected PORT or LOCAL:HOST:PORT, e.g. 6379 or 5432:db1:5432";

/// All relays share the limit of this process.
static REACHED_FILE_LIMIT: OnceLock<u64> = OnceLock::new();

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
            match std::net::TcpStream::connect_timeout(&address, CONNECT_TIMEOUT) {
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

/// Serves connections on one thread until it is dropped.
pub(crate) struct Relay {
    /// Where it listens in the lab.
    pub(super) endpoints: Vec<SocketAddr>,
    listeners: Vec<Socket>,
}

impl Relay {
    /// Listens in `ns`, and connects from the namespace of the calling thread.
    pub(super) fn start(forward: &Forward, ns: &NetNs) -> Result<Self> {
        let server = forward.find_server().with_context(|| format!("--forward: cannot connect to {forward}"))?;
        allow_more_files();
        Self::listen(loopback(forward.local_port).into(), ns, Some(server)).context("--forward")
    }

    /// Closes each connection at once, as a proxy does whose server is dead.
    pub(crate) fn without_server(endpoints: Vec<SocketAddr>, ns: &NetNs) -> Result<Self> {
        Self::listen(endpoints, ns, None)
    }

    /// Fails once any relay has reset a connection for lack of file descriptors, so that the service is not blamed.
    pub(crate) fn check_file_limit() -> Result<()> {
        if let Some(limit) = REACHED_FILE_LIMIT.get() {
            bail!(
                "--forward needs two open files for each connection, and has reached the limit of {limit}; raise \
                 `ulimit -Hn`, or check whether the service leaks connections"
            );
        }
        Ok(())
    }

    fn listen(endpoints: Vec<SocketAddr>, ns: &NetNs, server: Option<SocketAddr>) -> Result<Self> {
        let runtime = runtime::Builder::new_current_thread().enable_all().build()?;
        let mut relay = Self { endpoints, listeners: Vec::new() };
        let mut tasks = JoinSet::new();
        for &endpoint in &relay.endpoints {
            let listener = ns.run(|| bind(endpoint))?.with_context(|| format!("cannot listen on {endpoint}"))?;
            relay.listeners.push(listener.try_clone()?);
            let _in_runtime = runtime.enter();
            tasks.spawn(accept_all(TcpListener::from_std(listener.into())?, server));
        }
        start(move || runtime.block_on(tasks.join_all()))?;
        Ok(relay)
    }
}

impl Drop for Relay {
    /// This frees the ports at once. It also makes `accept` fail with `EINVAL`, which ends the thread.
    fn drop(&mut self) {
        for listener in &self.listeners {
            let _ = listener.shutdown(Shutdown::Both);
        }
    }
}

fn bind(endpoint: SocketAddr) -> io::Result<Socket> {
    let listener = Socket::new(Domain::for_address(endpoint), Type::STREAM.nonblocking(), None)?;
    listener.set_reuse_address(true)?;
    listener.bind(&endpoint.into())?;
    // The kernel reduces the backlog to `net.core.somaxconn`.
    listener.listen(i32::MAX)?;
    Ok(listener)
}

async fn accept_all(listener: TcpListener, server: Option<SocketAddr>) {
    loop {
        match listener.accept().await {
            Ok((client, _)) => {
                if let Some(server) = server {
                    start_relaying(client, server);
                }
            }
            Err(error) if error.kind() == ErrorKind::InvalidInput => return,
            Err(_) => tokio::time::sleep(ACCEPT_RETRY_PAUSE).await,
        }
    }
}

/// Opens the second socket before the next `accept`, so that a burst of connections cannot take the reserved files.
fn start_relaying(client: TcpStream, server: SocketAddr) {
    match open_socket(server) {
        Ok(socket) => drop(tokio::spawn(serve(client, socket, server))),
        Err(_) => reset(client),
    }
}

fn open_socket(server: SocketAddr) -> io::Result<TcpSocket> {
    let socket = if server.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    // A new file gets the lowest free descriptor.
    let open_files = u64::from(socket.as_raw_fd().cast_unsigned());
    let limit = file_limit::current()?.soft;
    if open_files + RESERVED_FILES >= limit {
        REACHED_FILE_LIMIT.get_or_init(|| limit);
        return Err(Errno::EMFILE.into());
    }
    Ok(socket)
}

/// Passes on EOF as EOF, and an error as a reset. Only the kernel's timeout limits the connection attempt, because a
/// burst can overflow the server's backlog for several seconds.
async fn serve(mut client: TcpStream, socket: TcpSocket, server: SocketAddr) {
    let Ok(mut server) = socket.connect(server).await else { return reset(client) };
    let _ = client.set_nodelay(true);
    let _ = server.set_nodelay(true);
    if copy_bidirectional(&mut client, &mut server).await.is_err() {
        reset(client);
        reset(server);
    }
}

/// Closes the socket with an RST.
fn reset(stream: impl AsFd) {
    let _ = SockRef::from(&stream).set_linger(Some(Duration::ZERO));
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::net::{TcpListener, TcpStream};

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
        let relay = bind("127.0.0.1:0".parse().unwrap()).map(TcpListener::from).unwrap();
        let server = TcpListener::bind("127.0.0.1:0").unwrap();
        let client = TcpStream::connect(relay.local_addr().unwrap()).unwrap();
        let address = server.local_addr().unwrap();
        let runtime = runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let accept = async move { accept_all(relay.try_into().unwrap(), Some(address)).await };
        std::thread::spawn(move || runtime.block_on(accept));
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
        reset(server);
        assert_eq!(client.read(&mut [0]).unwrap_err().kind(), ErrorKind::ConnectionReset);

        let [client, mut server] = connect();
        reset(client);
        assert_eq!(server.read(&mut [0]).unwrap_err().kind(), ErrorKind::ConnectionReset);
    }
}
