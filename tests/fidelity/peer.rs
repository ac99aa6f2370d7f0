//! Child processes: this program again as a server of every port, a bystander or a client, and a real etcd.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpStream, UdpSocket};
use std::path::PathBuf;
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::sync::Mutex;
use std::thread;
use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::sys::wait::{WaitPidFlag, waitpid};
use nix::unistd::Pid;
use playdead::linux::netns::NetNs;
use serde::{Deserialize, Serialize};
use socket2::{Domain, Protocol, Socket, Type};
use testkit::servers::spawn_server;

use crate::places::Location;
use crate::probes::Probe;
use crate::{bystanders, delivery, scoped};

/// Holds the [`Role`] of a child process, as JSON.
pub(crate) const ROLE: &str = "PLAYDEAD_FIDELITY_PEER";
/// How many connections wait for `accept`: few, so that a stopped process soon has a full queue.
pub(crate) const BACKLOG: i32 = 16;
const ETCD_PEER_PORT: u16 = 2480;
/// Where the peer itself is a client of its etcd.
pub(crate) const ETCD_LOCAL_PORT: u16 = 2481;

/// What this program does as a child process.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) enum Role {
    /// The peer, which serves the port of every probe.
    Server,
    /// A bystander that listens on this port.
    Bystander(u16),
    /// The client that runs the probes of a scoped row.
    FirstClient(Location),
    /// The client outside the scope.
    SecondClient(Location),
}

/// A process in a namespace. Killed with SIGKILL when dropped.
pub(crate) struct Process {
    child: Child,
    /// Absent for etcd.
    pipes: Option<Mutex<(ChildStdin, BufReader<ChildStdout>)>>,
    data: Option<PathBuf>,
}

impl Process {
    /// Starts this program in a namespace, and waits until it listens.
    pub(crate) fn start(ns: &str, role: Role) -> Self {
        let mut command = Command::new(std::env::current_exe().unwrap());
        command.env(ROLE, serde_json::to_string(&role).unwrap()).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = NetNs::named(ns).unwrap().run(|| command.spawn()).unwrap().unwrap();
        let mut output = BufReader::new(child.stdout.take().unwrap());
        assert_eq!(read_line(&mut output), "listening", "the process in {ns} did not start");
        let pipes = Some(Mutex::new((child.stdin.take().unwrap(), output)));
        Self { child, pipes, data: None }
    }

    /// Sends a line over a pipe, which no fault affects, and returns the reply.
    pub(crate) fn query(&self, line: &str) -> String {
        let (input, output) = &mut *self.pipes.as_ref().unwrap().lock().unwrap();
        writeln!(input, "{line}").unwrap();
        read_line(output)
    }

    /// A real etcd of one member that serves clients at these URLs.
    pub(crate) fn etcd(ns: &str, clients: &[String]) -> Self {
        let data = std::env::temp_dir().join(format!("{ns}-etcd"));
        let [peer, local] = [ETCD_PEER_PORT, ETCD_LOCAL_PORT].map(|port| format!("http://127.0.0.1:{port}"));
        let clients = [clients, &[local]].concat().join(",");
        let mut command = Command::new("ip");
        command.args(["netns", "exec", ns, "etcd", "--name", "e", "--data-dir"]).arg(&data);
        command.args(["--listen-client-urls", &clients, "--advertise-client-urls", &clients]);
        command.args(["--listen-peer-urls", &peer, "--initial-advertise-peer-urls", &peer]);
        command.args(["--initial-cluster", &format!("e={peer}")]);
        let child = spawn_server(command.stdout(Stdio::null()).stderr(Stdio::null()));
        Self { child, pipes: None, data: Some(data) }
    }

    pub(crate) fn pid(&self) -> Pid {
        Pid::from_raw(self.child.id().cast_signed())
    }

    /// Stops it for real. `kill` returns before the threads on other processors have stopped.
    pub(crate) fn stop(&self) {
        kill(self.pid(), Signal::SIGSTOP).unwrap();
        waitpid(self.pid(), Some(WaitPidFlag::WUNTRACED)).unwrap();
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
        if let Some(data) = &self.data {
            let _ = std::fs::remove_dir_all(data);
        }
    }
}

fn read_line(output: &mut impl BufRead) -> String {
    output.lines().next().expect("the process has exited").unwrap()
}

/// The main function of a child process. Returns when the test closes its input.
pub(crate) fn run(role: &str) {
    match serde_json::from_str(role).unwrap() {
        Role::Server => {
            serve_probes();
            answer_queries(delivery::was_received);
        }
        Role::Bystander(port) => answer_queries(bystanders::serve(port)),
        Role::FirstClient(location) => answer_queries(scoped::first_client(&NetNs::current().unwrap(), location)),
        Role::SecondClient(location) => answer_queries(scoped::second_client(location)),
    }
}

fn answer_queries(mut reply: impl FnMut(&str) -> String) {
    println!("listening");
    for line in std::io::stdin().lines() {
        println!("{}", reply(&line.unwrap()));
    }
}

fn serve_probes() {
    for probe in Probe::ALL.iter().filter(|probe| !probe.needs_etcd()) {
        let serve = match probe {
            Probe::Unread => keep,
            Probe::Opened => call_back,
            Probe::Delivery => delivery::record_lines,
            _ => answer,
        };
        for address in
            [SocketAddr::from((Ipv4Addr::UNSPECIFIED, probe.port())), (Ipv6Addr::UNSPECIFIED, probe.port()).into()]
        {
            let listener = listen(address);
            thread::spawn(move || accept(&listener, serve));
        }
        let socket = UdpSocket::bind(("::", probe.port())).unwrap();
        let serve = if *probe == Probe::Delivery { delivery::record_datagrams } else { send_back };
        thread::spawn(move || serve(&socket));
    }
}

/// By one family only, so that each has an accept queue of its own.
fn listen(address: SocketAddr) -> Socket {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, Some(Protocol::TCP)).unwrap();
    if address.is_ipv6() {
        socket.set_only_v6(true).unwrap();
    }
    socket.set_reuse_address(true).unwrap();
    socket.bind(&address.into()).unwrap();
    socket.listen(BACKLOG).unwrap();
    socket
}

fn accept(listener: &Socket, serve: fn(TcpStream)) {
    loop {
        let stream: TcpStream = listener.accept().unwrap().0.into();
        thread::spawn(move || serve(stream));
    }
}

/// Reads nothing.
fn keep(stream: TcpStream) {
    let _stream = stream;
    loop {
        thread::park();
    }
}

/// Connects to the address that the client sends, and reads from that connection.
fn call_back(stream: TcpStream) {
    let client = read_line(&mut BufReader::new(stream));
    let mut opened = TcpStream::connect(client).unwrap();
    while let Ok(1..) = opened.read(&mut [0; 16]) {}
}

/// An answer at once may carry the acknowledgment of the request, or come behind it: that is chance, and a difference
/// with a name. One that comes later than a delayed acknowledgment (`TCP_DELACK_MIN`, 40 ms) never does.
const THOUGHT: Duration = Duration::from_millis(60);

fn answer(mut stream: TcpStream) {
    let mut buffer = [0; 1024];
    while let Ok(1..) = stream.read(&mut buffer) {
        thread::sleep(THOUGHT);
        if stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n").is_err() {
            return;
        }
    }
}

fn send_back(socket: &UdpSocket) {
    let mut buffer = [0; 64];
    while let Ok((length, from)) = socket.recv_from(&mut buffer) {
        let _ = socket.send_to(&buffer[..length], from);
    }
}
