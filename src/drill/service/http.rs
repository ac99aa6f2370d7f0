//! One HTTP request to a service. It has no timeout, and can be abandoned at any time.

use std::io;
use std::net::{Shutdown, SocketAddr, TcpStream, ToSocketAddrs};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::Instant;

use anyhow::{Context, Result};
use socket2::{Domain, Socket, Type};
use ureq::http::Uri;

use super::log::{Printed, message};
use crate::cluster::get_over;
use crate::drill::options::{Patterns, Stream};
use crate::linux::netns::NetNs;
use crate::linux::reason;
use crate::linux::thread::{lock, start};

/// Dropping it closes the connection.
pub(super) struct HttpRequest {
    socket: Arc<Mutex<SocketSlot>>,
    thread: Option<JoinHandle<Completion>>,
}

/// How and when a request has ended.
pub(super) struct Completion {
    pub(super) result: Result<Reply, String>,
    pub(super) at: Instant,
}

/// A reply that is not an error in itself.
#[derive(Clone, Copy)]
pub(super) enum Reply {
    Success,
    /// With its status.
    Redirect(u16),
}

/// Lets another thread interrupt the request.
#[derive(Default)]
struct SocketSlot {
    socket: Option<Socket>,
    is_abandoned: bool,
}

pub(super) fn resolve(url: &Uri, namespace: Option<&NetNs>) -> Result<Vec<SocketAddr>> {
    let host = url.host().unwrap_or_default().trim_matches(['[', ']']);
    let port = url.port_u16().unwrap_or(80);
    let look_up = || (host, port).to_socket_addrs().map(Iterator::collect);
    namespace
        .map_or_else(|| Ok(look_up()), |ns| ns.run_with_etc(look_up))?
        .with_context(|| format!("--request: cannot resolve {host}"))
}

impl HttpRequest {
    /// Tries the addresses in order until one accepts.
    pub(super) fn send(
        url: &Uri,
        addresses: &[SocketAddr],
        namespace: Option<Arc<NetNs>>,
        patterns: &Patterns,
    ) -> Result<Self> {
        let socket = Arc::<Mutex<SocketSlot>>::default();
        let url = url.clone();
        let addresses = addresses.to_vec();
        let patterns = patterns.clone();
        let slot = Arc::clone(&socket);
        let exchange = move || -> Result<Result<Reply, String>> {
            let connect = || connect(&addresses, &slot);
            let (status, body) = get_over(namespace.map_or_else(|| Ok(connect()), |ns| ns.run(connect))??, &url)?;
            let mut printed = Printed::default();
            for line in body.lines().filter(|line| !line.trim().is_empty()) {
                printed.add(&patterns, Stream::Stdout, line);
            }
            Ok(match printed.failure(&patterns, (200..400).contains(&status)) {
                Some(details) => Err(format!("HTTP {status}{details}")),
                None if status >= 300 => Ok(Reply::Redirect(status)),
                None => Ok(Reply::Success),
            })
        };
        let describe =
            |error: anyhow::Error| message(&error.downcast_ref().map_or_else(|| format!("{error:#}"), reason));
        let thread = start(move || {
            let result = exchange().unwrap_or_else(|error| Err(describe(error)));
            Completion { result, at: Instant::now() }
        })?;
        Ok(Self { socket, thread: Some(thread) })
    }

    /// Returns the result once, when the request has ended.
    pub(super) fn result(&mut self) -> Option<Completion> {
        let joined = self.thread.take_if(|thread| thread.is_finished())?.join();
        Some(joined.unwrap_or_else(|_| Completion { result: Err("a thread panicked".into()), at: Instant::now() }))
    }
}

impl Drop for HttpRequest {
    fn drop(&mut self) {
        let mut slot = lock(&self.socket);
        slot.is_abandoned = true;
        // This also interrupts `connect`.
        if let Some(socket) = slot.socket.take() {
            let _ = socket.shutdown(Shutdown::Both);
        }
    }
}

fn connect(addresses: &[SocketAddr], slot: &Mutex<SocketSlot>) -> io::Result<TcpStream> {
    let attempt = |address: SocketAddr| {
        let socket = Socket::new(Domain::for_address(address), Type::STREAM, None)?;
        match &mut *lock(slot) {
            SocketSlot { is_abandoned: true, .. } => return Err(io::ErrorKind::Interrupted.into()),
            slot => slot.socket = Some(socket.try_clone()?),
        }
        socket.connect(&address.into()).map(|()| socket.into())
    };
    let mut result = Err(io::ErrorKind::AddrNotAvailable.into());
    for address in addresses {
        result = result.or_else(|_| attempt(*address));
    }
    result
}
