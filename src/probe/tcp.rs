//! A new TCP connection, and whether a process answers on it.

use std::net::SocketAddr;
use std::os::fd::AsFd;
use std::time::{Duration, Instant};

use anyhow::Result;
use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags};
use socket2::{Protocol, Socket, Type};

use super::socket::{Received, client, errno_of, readable, receive, send, wait, writable};
use super::tcp_info::tcp_info;
use super::trace::{Ended, Trace};
use super::{Options, Outcome, Probe, Tcp, What};

/// The result of a connection attempt.
pub(super) enum Dial {
    Connected(Socket),
    Failed(Errno),
    Silent(Tcp),
}

/// Connects; waits for the outcome no longer than the timeout.
pub(super) fn dial(target: SocketAddr, how: &Options) -> Result<Dial> {
    let until = Instant::now() + how.timeout;
    let socket = client(target, Type::STREAM, Protocol::TCP, how)?;
    socket.set_tcp_nodelay(true)?;
    match socket.connect(&target.into()).map_err(|error| errno_of(&error)) {
        Ok(()) => return Ok(Dial::Connected(socket)),
        Err(Errno::EINPROGRESS) => {}
        Err(errno) => return Ok(Dial::Failed(errno)),
    }
    if !writable(&socket, until)? {
        return Ok(Dial::Silent(tcp_info(&socket)?));
    }
    Ok(match socket.take_error()? {
        Some(error) => Dial::Failed(errno_of(&error)),
        None => Dial::Connected(socket),
    })
}

/// Connects and sends the request. The first bytes from the peer may be a greeting, which a process can send without
/// ever reading. Unless they are an HTTP response, a second connection therefore waits for a greeting before it sends.
pub(super) fn probe(target: SocketAddr, how: &Options) -> Result<Ended> {
    let start = Instant::now();
    let first = attempt(target, how, Duration::ZERO)?;
    if *first.outcome() != Outcome::Answered || first.first_line().is_some_and(|line| line.starts_with("HTTP/")) {
        return Ok(first);
    }

    let greeting_wait = how.greeting_wait() + 2 * start.elapsed();
    let second = attempt(target, how, greeting_wait)?;
    // Only the first attempt has the times that a client sees.
    Ok(if *second.outcome() == Outcome::Answered { first } else { second })
}

fn attempt(target: SocketAddr, how: &Options, greeting_wait: Duration) -> Result<Ended> {
    let mut trace = Trace::begin(target, Probe::Connect);
    match dial(target, how)? {
        Dial::Connected(socket) => {
            trace.note(What::Connected);
            let outcome = match read_greeting(&mut trace, &socket, Instant::now() + greeting_wait)? {
                Some(ending) => ending,
                None => send_request(&mut trace, &socket, how)?,
            };
            trace.tcp = Some(tcp_info(&socket)?);
            leave_quietly(&socket, &outcome);
            Ok(trace.end(outcome))
        }
        Dial::Failed(errno) => {
            let outcome = trace.receive_failed(errno);
            Ok(trace.end(outcome))
        }
        Dial::Silent(tcp) => {
            trace.tcp = Some(tcp);
            Ok(trace.end(Outcome::Silence))
        }
    }
}

/// Connects and reads the result with `poll`, as an event loop does.
pub(super) fn poll_probe(target: SocketAddr, how: &Options) -> Result<Ended> {
    let mut trace = Trace::begin(target, Probe::PollConnect);
    let socket = client(target, Type::STREAM, Protocol::TCP, how)?;
    let outcome = match socket.connect(&target.into()).map_err(|error| errno_of(&error)) {
        Ok(()) => connected(&mut trace),
        Err(Errno::EINPROGRESS) => polled(&mut trace, &socket, Instant::now() + how.timeout)?,
        Err(errno) => trace.receive_failed(errno),
    };
    trace.tcp = Some(tcp_info(&socket)?);
    Ok(trace.end(outcome))
}

fn polled(trace: &mut Trace, socket: &Socket, until: Instant) -> Result<Outcome> {
    let interest = PollFlags::POLLIN | PollFlags::POLLOUT | PollFlags::POLLPRI;
    let mut fds = [PollFd::new(socket.as_fd(), interest)];
    if !wait(&mut fds, Some(until))? {
        return Ok(Outcome::Silence);
    }
    let raised = fds[0].revents().unwrap_or(PollFlags::empty());
    let names: Vec<_> = raised.iter_names().map(|(name, _)| name).collect();
    trace.note(What::Polled { events: names.join("|") });
    Ok(match socket.take_error()? {
        Some(error) => trace.receive_failed(errno_of(&error)),
        None => connected(trace),
    })
}

fn connected(trace: &mut Trace) -> Outcome {
    trace.note(What::Connected);
    Outcome::Connected
}

/// Reads all that the peer sends unasked. Returns an outcome if the connection ends meanwhile.
fn read_greeting(trace: &mut Trace, socket: &Socket, until: Instant) -> Result<Option<Outcome>> {
    while Instant::now() < until {
        match read_once(trace, socket, until)? {
            Some(Outcome::Answered) | None => {}
            ending => return Ok(ending),
        }
    }
    Ok(None)
}

/// Sends the request and waits for the first byte of a reply. Only this step detects a stopped process, because its
/// kernel still accepts connections and acknowledges data.
fn send_request(trace: &mut Trace, socket: &Socket, how: &Options) -> Result<Outcome> {
    let request = how.request.once();
    if request.is_empty() {
        return Ok(Outcome::Connected);
    }
    if let Err(errno) = send(socket, request) {
        return Ok(trace.send_failed(errno));
    }
    trace.sent();

    match read_once(trace, socket, Instant::now() + how.timeout)? {
        Some(outcome) => Ok(outcome),
        None => unanswered(socket),
    }
}

/// Waits for data, EOF or an error. Returns `None` on timeout.
fn read_once(trace: &mut Trace, socket: &Socket, until: Instant) -> Result<Option<Outcome>> {
    let mut buffer = [0; 4096];
    while readable(socket, until)? {
        match receive(socket, &mut buffer) {
            Received::Data(bytes) => {
                trace.received(&buffer[..bytes]);
                return Ok(Some(Outcome::Answered));
            }
            Received::EndOfFile => {
                trace.note(What::EndOfFile);
                return Ok(Some(Outcome::EndOfFile));
            }
            Received::Failed(errno) => return Ok(Some(trace.receive_failed(errno))),
            Received::Nothing => {}
        }
    }
    Ok(None)
}

/// Without a reply, checks whether the peer's kernel has acknowledged the data.
pub(super) fn unanswered(socket: &Socket) -> Result<Outcome> {
    let tcp = tcp_info(socket)?;
    let taken = tcp.unacked == 0 && tcp.not_sent == 0;
    Ok(if taken { Outcome::Acknowledged } else { Outcome::Unacknowledged })
}

/// Resets an unanswered connection instead of closing it. Otherwise the kernel would retransmit the data and FIN long
/// after the probe, and a resumed process would receive stale requests.
pub(super) fn leave_quietly(socket: &Socket, outcome: &Outcome) {
    if matches!(outcome, Outcome::Acknowledged | Outcome::Unacknowledged) {
        let _ = socket.set_linger(Some(Duration::ZERO));
    }
}
