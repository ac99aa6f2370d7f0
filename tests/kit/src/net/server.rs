//! The peer's process: this very program again, in the peer's namespace.

use std::io::{BufRead, BufReader, Lines, Read, Write};
use std::net::{TcpListener, TcpStream, UdpSocket};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::thread;
use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::sys::socket::{setsockopt, sockopt};
use nix::sys::wait::{WaitPidFlag, waitpid};
use nix::unistd::{Pid, Uid, setuid};

use super::view::BRIEF;
use super::{At, OTHER_PORT, PORT, Segment};
use crate::DEADLINE;

impl Segment {
    /// Starts the peer's process, and another one that has the other port.
    pub fn serve(&self) -> Server {
        self.serve_at(At::Peer)
    }

    /// Starts them elsewhere.
    pub fn serve_at(&self, at: At) -> Server {
        let [process, other] = [PORT, OTHER_PORT].map(|port| self.start(at, port));
        Server { process, _other: other }
    }

    fn start(&self, at: At, port: u16) -> Process {
        let program = std::env::current_exe().unwrap();
        // A probe that also waits out a silence has a short timeout, so the server must not wait for a CPU.
        let mut command = Command::new("nice");
        command.args(["-n", "-20"]).arg(program);
        command
            .args(["--exact", "peer_process", "--ignored", "--nocapture"])
            .env(SERVED, port.to_string())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped());
        let mut child = self.netns(at).run(|| command.spawn()).unwrap().unwrap();
        let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
        assert!(lines.any(|line| line.unwrap().contains("listening")), "the peer's process did not start");
        Process { child, lines }
    }
}

/// Where the peer's process takes datagrams: no process listens there by TCP.
pub const DATAGRAM_PORT: u16 = 2378;

/// The port that a process serves.
const SERVED: &str = "PLAYDEAD_TEST_PORT";

/// The peer's process, and another one. Killed with SIGKILL when dropped.
pub struct Server {
    process: Process,
    _other: Process,
}

struct Process {
    child: Child,
    lines: Lines<BufReader<ChildStdout>>,
}

impl Server {
    pub fn pid(&self) -> u32 {
        self.process.child.id()
    }

    /// Has the process open a connection, or read from the one that it opened; gives what came of it.
    pub fn tell(&mut self, command: &str) -> String {
        writeln!(self.process.child.stdin.as_mut().unwrap(), "{command}").unwrap();
        self.process.lines.next().unwrap().unwrap()
    }

    /// Waits until the process has passed its whole answer to `MEGABYTE` to its kernel.
    pub fn wait_until_written(&mut self) {
        assert_eq!(self.process.lines.next().unwrap().unwrap(), "written");
    }

    /// Stops it for real. `kill` returns before the threads on other processors have stopped.
    pub fn stop(&self) {
        let pid = Pid::from_raw(self.pid().cast_signed());
        kill(pid, Signal::SIGSTOP).unwrap();
        waitpid(pid, Some(WaitPidFlag::WUNTRACED)).unwrap();
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Serves until killed. A test binary that uses [`Segment::serve`] calls this from an ignored test named `peer_process`.
pub fn run() -> ! {
    let port: u16 = std::env::var(SERVED).unwrap().parse().unwrap();
    let listener = TcpListener::bind(("::", port)).unwrap();
    thread::spawn(move || accept(&listener));
    let echo = UdpSocket::bind(("::", if port == PORT { DATAGRAM_PORT } else { port })).unwrap();
    roomy(&echo);
    thread::spawn(move || count_datagrams(&echo));
    println!("listening");
    let mut opened = None;
    for line in std::io::stdin().lines() {
        println!("{:?}", obey(&line.unwrap(), &mut opened).map_err(|error| error.kind()));
    }
    loop {
        thread::park();
    }
}

/// `setuid ID`, `connect ADDRESS`, `read` or `write`.
fn obey(command: &str, opened: &mut Option<TcpStream>) -> std::io::Result<usize> {
    if let Some(id) = command.strip_prefix("setuid ") {
        setuid(Uid::from_raw(id.parse().unwrap()))?;
        return Ok(0);
    }
    if let Some(address) = command.strip_prefix("connect ") {
        *opened = Some(TcpStream::connect_timeout(&address.parse().unwrap(), BRIEF)?);
        return Ok(0);
    }
    let stream = opened.as_mut().unwrap();
    if command == "write" {
        return stream.write(b"!");
    }
    stream.set_read_timeout(Some(DEADLINE))?;
    stream.read(&mut [0])
}

fn accept(listener: &TcpListener) {
    for stream in listener.incoming() {
        let stream = stream.unwrap();
        thread::spawn(move || answer(stream));
    }
}

/// Serves `GET` over HTTP/1.1 on both families, closes on `BYE`, on `STREAM` sends a byte every millisecond, and on `MEGABYTE`
/// has its kernel take so much at once.
fn answer(mut stream: TcpStream) {
    let mut buffer = [0; 1024];
    while let Ok(bytes @ 1..) = stream.read(&mut buffer) {
        if buffer[..bytes].starts_with(b"STREAM") {
            while stream.write_all(b".").is_ok() {
                thread::sleep(Duration::from_millis(1));
            }
        }
        if buffer[..bytes].starts_with(b"MEGABYTE") {
            setsockopt(&stream, sockopt::SndBufForce, &(4 << 20)).unwrap();
            stream.write_all(&vec![b'.'; 1 << 20]).unwrap();
            println!("written");
            continue;
        }
        if buffer[..bytes].starts_with(b"BYE")
            || stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n").is_err()
        {
            return;
        }
    }
}

/// Gives a socket room for all that a test sends: what overflows would look like a loss on the way.
pub fn roomy(socket: &UdpSocket) {
    setsockopt(socket, sockopt::RcvBufForce, &(8 << 20)).unwrap();
}

/// Sends every datagram back, with how many there have been in front.
fn count_datagrams(socket: &UdpSocket) {
    let (mut buffer, mut count) = ([0; 64], 0_u32);
    while let Ok((length, from)) = socket.recv_from(&mut buffer) {
        count += 1;
        let _ = socket.send_to(&[&count.to_be_bytes(), &buffer[..length]].concat(), from);
    }
}
