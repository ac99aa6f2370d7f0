//! Probes on connections that were opened before the event, which then stay idle or send.

use std::net::SocketAddr;
use std::os::fd::AsFd;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags};
use socket2::{Socket, TcpKeepalive};

use super::gate::Gate;
use super::socket::{Received, readable, receive, send, wait};
use super::tcp::{Dial, dial, leave_quietly, unanswered};
use super::tcp_info::tcp_info;
use super::trace::{Ended, Trace};
use super::{Keepalive, Options, Outcome, Probe, What};

/// Limits the wait for the last ACK if the kernel does not retransmit sooner.
const LAST_ACK_TIMEOUT: Duration = Duration::from_secs(1);
/// An ACK does not wake a reader, so the probe polls for it.
const LAST_ACK_POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The interval between the requests of the sending connection. Several fit into any timeout.
fn pace(watched: Duration) -> Duration {
    (watched / 4).clamp(Duration::from_nanos(1), Duration::from_millis(100))
}

/// A connection or the reason why it failed, with its trace.
pub(super) struct Opened {
    trace: Trace,
    socket: Result<Socket, String>,
}

/// Opens the connection of one probe.
pub(super) fn open(target: SocketAddr, probe: Probe, how: &Options) -> Result<Opened> {
    // The keepalive timer starts at the connect, so connect only after the other probes' wait for a greeting.
    if probe == Probe::Keepalive {
        thread::sleep(how.greeting_wait());
    }

    let mut trace = Trace::begin(target, probe);
    let socket = match dial(target, how)? {
        Dial::Connected(socket) => {
            trace.note(What::Connected);
            set_timers(&socket, probe, how).context("cannot set TCP timeouts on the probe connection")?;
            // A greeting that arrived after the first request would count as its response.
            if matches!(probe, Probe::Writing | Probe::UserTimeout) {
                thread::sleep(how.greeting_wait());
            }
            Ok(socket)
        }
        Dial::Failed(errno) => Err(format!("could not connect before the fault ({errno:?})")),
        Dial::Silent(_) => Err("could not connect before the fault (timed out)".to_owned()),
    };
    Ok(Opened { trace, socket })
}

fn set_timers(socket: &Socket, probe: Probe, how: &Options) -> std::io::Result<()> {
    let seconds = |number: u16| Duration::from_secs(number.into());
    match probe {
        Probe::UserTimeout => socket.set_tcp_user_timeout(Some(how.user_timeout)),
        Probe::Keepalive => {
            let Keepalive { idle, interval, count } = how.keepalive;
            let timers = TcpKeepalive::new().with_time(seconds(idle)).with_interval(seconds(interval));
            socket.set_tcp_keepalive(&timers.with_retries(count.into()))
        }
        _ => Ok(()),
    }
}

impl Opened {
    /// Watches the connection until the gate opens, and from then on for the timeout.
    pub(super) fn watch(self, gate: &Arc<Gate>, how: &Options) -> Result<Ended> {
        let socket = match self.socket {
            Ok(socket) => socket,
            Err(why) => return Ok(self.trace.end(Outcome::Untried { why })),
        };
        let mut connection = Connection::new(self.trace, socket);
        if connection.read_until_gate(gate)? {
            // What the peer has sent so far is not a response to the first request.
            connection.read_queued()?;
            let watched = how.watched(connection.trace.probe);
            let start = Instant::now();
            let until = start + watched;
            match connection.trace.probe {
                Probe::Writing => connection.write_between(how.request.repeated(), start, until)?,
                Probe::UserTimeout => {
                    connection.write_once(how.request.repeated());
                    connection.wait_for_reset(until)?;
                }
                _ => {}
            }
            connection.read_until(until)?;
        }
        connection.end()
    }
}

struct Connection {
    trace: Trace,
    socket: Socket,
    /// EOF or the error of the socket, which a read or a write can find.
    read: Option<Outcome>,
    /// How writing ended, if it did.
    write: Option<Outcome>,
    /// Something was received after the first write.
    answered: bool,
}

impl Connection {
    fn new(trace: Trace, socket: Socket) -> Self {
        Self { trace, socket, read: None, write: None, answered: false }
    }

    /// Returns false if the watch was dropped.
    fn read_until_gate(&mut self, gate: &Gate) -> Result<bool> {
        while self.read.is_none() && !gate.is_open()? {
            let both = [self.socket.as_fd(), gate.as_fd()];
            wait(&mut both.map(|fd| PollFd::new(fd, PollFlags::POLLIN)), None)?;
            self.read_once();
        }
        gate.wait()
    }

    /// Reads the data that has already arrived, and once more for a RST behind it. The byte count ends the loop if the
    /// peer sends without a pause.
    fn read_queued(&mut self) -> Result<()> {
        let arrived = usize::try_from(tcp_info(&self.socket)?.bytes_received)?;
        while self.read.is_none() && self.trace.received <= arrived && readable(&self.socket, Instant::now())? {
            self.read_once();
        }
        Ok(())
    }

    fn read_until(&mut self, until: Instant) -> Result<()> {
        while self.read.is_none() && Instant::now() < until && readable(&self.socket, until)? {
            self.read_once();
        }
        self.read_queued()
    }

    fn read_once(&mut self) {
        let mut buffer = [0; 4096];
        match receive(&self.socket, &mut buffer) {
            Received::Data(bytes) => {
                self.answered |= self.trace.sent > 0;
                self.trace.received(&buffer[..bytes]);
            }
            Received::EndOfFile => {
                self.trace.note(What::EndOfFile);
                self.read = Some(Outcome::EndOfFile);
            }
            Received::Failed(errno) => self.read = Some(self.trace.receive_failed(errno)),
            Received::Nothing => {}
        }
    }

    /// Sends repeatedly. Continues after the peer's FIN, because the first write only triggers the RST and the
    /// second one fails.
    fn write_between(&mut self, request: &[u8], start: Instant, until: Instant) -> Result<()> {
        let pace = pace(until - start);
        let acked_before = tcp_info(&self.socket)?.bytes_acked;
        let mut next = start;
        let mut last_write = start;
        while next + pace <= until && !self.is_over() {
            self.write_once(request);
            last_write = Instant::now();
            next += pace;
            self.read_until(next)?;
            thread::sleep(next.saturating_duration_since(Instant::now()));
        }
        // The last request needs a whole interval to be acknowledged, even if this thread sent it late.
        self.read_until(last_write + pace)?;
        if tcp_info(&self.socket)?.bytes_acked > acked_before {
            self.wait_for_last_ack()?;
        }
        Ok(())
    }

    /// A delayed ACK or a long round trip can take longer than one interval. The ACK is overdue only when the kernel
    /// retransmits.
    fn wait_for_last_ack(&mut self) -> Result<()> {
        let deadline = Instant::now() + LAST_ACK_TIMEOUT;
        while self.read.is_none() && !self.answered && Instant::now() < deadline {
            let tcp = tcp_info(&self.socket)?;
            if tcp.unacked == 0 || tcp.retransmits > 0 {
                break;
            }
            self.read_until(Instant::now() + LAST_ACK_POLL_INTERVAL)?;
        }
        Ok(())
    }

    /// Waits for the RST that a write after the peer's FIN triggers. It does not change the outcome, but it changes the
    /// reported TCP state.
    fn wait_for_reset(&self, until: Instant) -> Result<()> {
        if self.read == Some(Outcome::EndOfFile) {
            // A socket at EOF is always readable, so wait only for an error or a hang-up.
            wait(&mut [PollFd::new(self.socket.as_fd(), PollFlags::empty())], Some(until))?;
        }
        Ok(())
    }

    fn write_once(&mut self, request: &[u8]) {
        match send(&self.socket, request) {
            Ok(()) => self.trace.sent(),
            // The send buffer is full, but the connection is still open.
            Err(Errno::EAGAIN) => {}
            // The kernel reports a socket's error only once, so the next read would return EOF.
            Err(errno) if errno != Errno::EPIPE && self.read.is_none() => {
                self.read = Some(self.trace.send_failed(errno));
            }
            Err(errno) => self.write = Some(self.trace.send_failed(errno)),
        }
    }

    /// An HTTP server may close the connection after it has replied, which ends the probe.
    fn is_over(&self) -> bool {
        match &self.read {
            Some(Outcome::EndOfFile) => self.answered || self.write.is_some(),
            Some(_) => true,
            None => self.write.is_some(),
        }
    }

    fn end(mut self) -> Result<Ended> {
        self.trace.tcp = Some(tcp_info(&self.socket)?);
        if let Some(outcome) = self.ended_by() {
            return Ok(self.trace.end_at_last_step(outcome));
        }
        let outcome = if self.trace.sent > 0 { unanswered(&self.socket)? } else { Outcome::Silence };
        leave_quietly(&self.socket, &outcome);
        Ok(self.trace.end(outcome))
    }

    /// An error takes precedence over an earlier reply, and a reply over the FIN that follows it.
    fn ended_by(&mut self) -> Option<Outcome> {
        match self.read.take() {
            Some(error @ Outcome::Errno { .. }) => Some(error),
            _ if self.answered => Some(Outcome::Answered),
            Some(end) => Some(end),
            None => self.write.take(),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::net::{TcpListener, TcpStream};

    use super::super::Observation;
    use super::*;

    const WRITING_PROBES: [Probe; 2] = [Probe::Writing, Probe::UserTimeout];

    fn options() -> Options {
        let timeout = Duration::from_millis(400);
        Options { timeout, user_timeout: timeout, ..Options::default() }
    }

    /// Connects, runs `server`, and waits until the probe's socket has something to read.
    fn open_unread<T>(probe: Probe, server: impl FnOnce(TcpStream) -> T) -> (Opened, T) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let opened = open(listener.local_addr().unwrap(), probe, &options()).unwrap();
        let kept_open = server(listener.accept().unwrap().0);
        assert!(readable(opened.socket.as_ref().unwrap(), Instant::now() + Duration::from_secs(30)).unwrap());
        (opened, kept_open)
    }

    /// Opens the gate before the probe reads, as if its thread had not been scheduled.
    fn watch_late<T>(probe: Probe, server: impl FnOnce(TcpStream) -> T) -> Observation {
        let (opened, _kept_open) = open_unread(probe, server);
        let (reader, mut starter) = std::io::pipe().unwrap();
        starter.write_all(b"!").unwrap();
        opened.watch(&Arc::new(Gate::new(reader)), &options()).unwrap().since(Instant::now())
    }

    fn reset(stream: TcpStream) {
        Socket::from(stream).set_linger(Some(Duration::ZERO)).unwrap();
    }

    #[test]
    fn an_unread_greeting_is_not_a_response() {
        for probe in WRITING_PROBES {
            // The second greeting needs several reads.
            for length in [20, 10_000] {
                let seen = watch_late(probe, |mut stream| {
                    stream.write_all(&vec![b'x'; length]).unwrap();
                    stream
                });
                assert_eq!(seen.outcome, Outcome::Acknowledged, "{seen:#?}");
            }
        }
    }

    #[test]
    fn an_unread_fin_is_reported_before_the_first_request() {
        for probe in WRITING_PROBES {
            let seen = watch_late(probe, drop);
            let steps: Vec<_> = seen.steps.iter().map(|step| step.what.clone()).take(3).collect();
            assert_eq!(steps, [What::Connected, What::EndOfFile, What::Sent], "{seen:#?}");
        }
    }

    #[test]
    fn an_unread_reset_is_not_reported_as_eof() {
        for probe in WRITING_PROBES {
            for greeting in ["", "hello"] {
                let seen = watch_late(probe, |mut stream| {
                    stream.write_all(greeting.as_bytes()).unwrap();
                    reset(stream);
                });
                assert_eq!(seen.outcome, Outcome::errno("ECONNRESET"), "{seen:#?}");
            }
        }
    }

    #[test]
    fn a_reset_that_a_write_finds_is_not_reported_as_eof() {
        let (opened, ()) = open_unread(Probe::Writing, reset);
        let mut connection = Connection::new(opened.trace, opened.socket.unwrap());
        connection.write_once(b"request");
        connection.read_queued().unwrap();
        assert_eq!(connection.end().unwrap().since(Instant::now()).outcome, Outcome::errno("ECONNRESET"));
    }

    #[test]
    fn a_late_request_gets_a_whole_interval_to_be_acknowledged() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let opened = open(listener.local_addr().unwrap(), Probe::Writing, &options()).unwrap();
        let mut connection = Connection::new(opened.trace, opened.socket.unwrap());
        let timeout = options().timeout;
        let until = Instant::now();
        connection.write_between(b"request", until.checked_sub(timeout).unwrap(), until).unwrap();
        assert!(until.elapsed() >= pace(timeout));
    }

    #[test]
    fn a_peer_that_sends_without_a_pause_gets_a_request_and_the_probe_ends() {
        let seen = watch_late(Probe::Writing, |mut stream| {
            thread::spawn(move || while stream.write_all(&vec![b'x'; 1 << 20]).is_ok() {})
        });
        assert!(seen.sent > 0, "{seen:#?}");
    }
}
