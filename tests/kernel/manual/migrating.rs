//! Runs the commands and iptables rules of docs/migrating.md. `tests/services/sidecar.rs` runs its last section.

use std::io::ErrorKind::{self, ConnectionRefused, ConnectionReset, HostUnreachable, PermissionDenied, TimedOut};
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::process::Command;
use std::thread::{scope, sleep};
use std::time::{Duration, Instant};

use nix::sys::socket::{setsockopt, sockopt};
use playdead::linux::netns::NetNs;
use testkit::cli::{program, stdout_of};
use testkit::manual::{code_block, code_blocks};
use testkit::net::view::BRIEF;
use testkit::process::Background;
use testkit::shell::Script;
use testkit::{DEADLINE, concurrently, eventually};

const PAGE: &str = include_str!("../../../docs/migrating.md");
const CLIENT: [u8; 4] = [10, 0, 0, 1];
const DB: [u8; 4] = [10, 0, 0, 2];
const PORT: u16 = 5432;
const OTHER_PORT: u16 = 80;
/// The number of datagrams in a sample.
const SENT: usize = 400;
const DELAY: Duration = Duration::from_millis(100);

/// A client and the server `db`, with an idle connection between them. The test holds the sockets of both.
struct Link {
    name: String,
    client: NetNs,
    listeners: [TcpListener; 2],
    idle: [TcpStream; 2],
    udp: [UdpSocket; 2],
}

#[derive(Clone, Copy)]
enum Direction {
    To,
    From,
}

impl Link {
    fn new(name: String) -> Self {
        let script = include_str!("../../kit/src/script.sh").to_owned() + r#"link "$0" "$0-db""#;
        stdout_of(&Command::new("bash").args(["-c", &script, &name]).output().unwrap());
        let [client, server] = [&name, &format!("{name}-db")].map(|name| NetNs::named(name).unwrap());
        let listen = |port| server.run(|| TcpListener::bind(SocketAddr::from((DB, port)))).unwrap().unwrap();
        let listeners = [PORT, OTHER_PORT].map(listen);
        let idle = client.run(|| TcpStream::connect(SocketAddr::from((DB, PORT)))).unwrap().unwrap();
        let idle = [idle, listeners[0].accept().unwrap().0];
        let bind = |ns: &NetNs, at| ns.run(|| UdpSocket::bind(SocketAddr::from(at))).unwrap().unwrap();
        let udp = [bind(&client, (CLIENT, 0)), bind(&server, (DB, PORT))];
        for (socket, other) in udp.iter().zip(udp.iter().rev()) {
            socket.connect(other.local_addr().unwrap()).unwrap();
            setsockopt(socket, sockopt::RcvBufForce, &(8 << 20)).unwrap();
        }
        Self { name, client, listeners, idle, udp }
    }

    /// A shell script that runs `line` on the client, with a hosts file that has `db`.
    fn script(line: &str) -> String {
        let hosts = "mount -t tmpfs tmpfs /mnt; echo 10.0.0.2 db >/mnt/hosts; mount --bind /mnt/hosts /etc/hosts";
        format!("exec unshare --mount sh -ec '{hosts}; playdead() {{ \"{}\" \"$@\"; }}; {line}'", program())
    }

    #[track_caller]
    fn run(&self, line: &str) -> String {
        stdout_of(&self.client.run(|| Command::new("sh").args(["-c", &Self::script(line)]).output()).unwrap().unwrap())
    }

    /// `slow` stays in the foreground.
    fn inject(&self, command: &str) -> Option<Background> {
        if !command.starts_with("playdead slow") {
            self.run(command);
            return None;
        }
        let holder = Background::start(&self.client, &Self::script(command));
        eventually(command, || self.run("nft list tables").contains("playdead-"));
        Some(holder)
    }

    fn connect(&self, port: u16, timeout: Duration) -> Result<TcpStream, ErrorKind> {
        let connect = || TcpStream::connect_timeout(&(DB, port).into(), timeout);
        self.client.run(connect).unwrap().map_err(|error| error.kind())
    }

    /// `None` means success. A connect that is expected to time out does so early.
    #[track_caller]
    fn assert_connect(&self, port: u16, expected: Option<ErrorKind>) {
        assert_eq!(self.connect(port, if expected == Some(TimedOut) { BRIEF } else { DEADLINE }).err(), expected);
    }

    /// `TimedOut` means that the idle connection stays open and silent, and `UnexpectedEof` that it gets a FIN.
    #[track_caller]
    fn assert_idle(&self, expected: ErrorKind) {
        self.idle[0].set_read_timeout(Some(if expected == TimedOut { BRIEF } else { DEADLINE })).unwrap();
        let found = (&self.idle[0]).read_exact(&mut [0]).unwrap_err().kind();
        assert_eq!(if found == ErrorKind::WouldBlock { TimedOut } else { found }, expected);
    }

    /// The sender and the receiver of datagrams between the client and the server's port.
    fn udp(&self, direction: Direction) -> [&UdpSocket; 2] {
        let [client, server] = &self.udp;
        match direction {
            Direction::To => [client, server],
            Direction::From => [server, client],
        }
    }

    /// Sends numbered datagrams, and returns the number and transit time of each one that arrives.
    fn sample(&self, direction: Direction) -> Vec<(usize, Duration)> {
        let ([sender, receiver], start) = (self.udp(direction), Instant::now());
        let send_one = |number: usize| {
            let sent = start.elapsed();
            sender.send(&number.to_be_bytes()).unwrap();
            sleep(Duration::from_millis(1));
            sent
        };
        receiver.set_read_timeout(Some(2 * BRIEF)).unwrap();
        scope(|scope| {
            let sender = scope.spawn(|| (0..SENT).map(send_one).collect::<Vec<_>>());
            let (mut arrived, mut buffer) = (Vec::new(), 0usize.to_be_bytes());
            loop {
                let is_last = sender.is_finished();
                match receiver.recv(&mut buffer) {
                    Ok(_) => arrived.push((usize::from_be_bytes(buffer), start.elapsed())),
                    Err(_) if is_last => break,
                    Err(_) => {}
                }
            }
            let sent = sender.join().unwrap();
            arrived.into_iter().map(|(number, at)| (number, at.saturating_sub(sent[number]))).collect()
        })
    }

    /// Asserts the share of the datagrams that arrive to and from the server, in percent.
    #[track_caller]
    fn assert_arrivals(&self, expected: [usize; 2]) {
        for (direction, expected) in [Direction::To, Direction::From].into_iter().zip(expected) {
            let arrived = self.sample(direction).len();
            // Six standard deviations at 20%.
            let tolerance = if expected % 100 == 0 { 0 } else { 48 };
            assert!(arrived.abs_diff(expected * SENT / 100) <= tolerance, "{arrived} of {SENT}, not {expected}%");
        }
    }

    fn assert_only_arp_works(&self) {
        self.run("ip neigh flush dev eth0");
        // The server's own ARP request can create the entry again at any time.
        self.run("ip neigh replace 10.0.0.2 dev eth0 nud none; ip neigh replace 10.0.0.2 dev eth0 use");
        eventually("ARP resolves", || self.run("ip neigh show 10.0.0.2").contains("lladdr"));
        self.assert_connect(PORT, Some(TimedOut));
    }

    /// Sends `bytes` to each of two clients at once, and returns the time until both have them.
    fn download_twice(&self, bytes: usize) -> Duration {
        let pairs = [(); 2].map(|()| (self.connect(PORT, DEADLINE).unwrap(), self.listeners[0].accept().unwrap().0));
        let start = Instant::now();
        for (_, server) in &pairs {
            (&*server).write_all(&vec![0; bytes]).unwrap();
        }
        for (client, _) in &pairs {
            client.set_read_timeout(Some(DEADLINE)).unwrap();
            (&*client).read_exact(&mut vec![0; bytes]).unwrap();
        }
        start.elapsed()
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        let _ = Command::new("sh").args(["-c", "ip netns delete $0; ip netns delete $0-db", &self.name]).status();
    }
}

/// Asserts what the client observes under a rule or command of the page.
fn check(link: &Link, command: &str) {
    if command == "iptables -F" || command == "playdead heal" {
        link.run("iptables -A OUTPUT -p tcp --dport 80 -j REJECT; playdead dead-host db:5432 --no-require-hits");
        link.run(command);
        if command == "playdead heal" {
            link.assert_connect(OTHER_PORT, Some(ConnectionRefused));
            link.assert_connect(PORT, None);
        } else {
            link.assert_connect(OTHER_PORT, None);
            link.assert_connect(PORT, Some(TimedOut));
        }
        return;
    }
    let _holder = link.inject(command);
    match command.split_once(' ').unwrap() {
        ("iptables", rule) => check_rule(link, rule),
        (_, fault) => match fault.strip_prefix("slow ") {
            Some(arguments) => check_slow(link, arguments),
            None => check_fault(link, fault),
        },
    }
}

fn check_rule(link: &Link, rule: &str) {
    match rule {
        "-A OUTPUT -d db -j DROP" => {
            assert_eq!(link.udp[0].send(b"x").unwrap_err().kind(), PermissionDenied);
            assert_eq!(link.sample(Direction::From).len(), SENT);
            link.assert_only_arp_works();
        }
        "-A INPUT -s db -j DROP" => check_fault(link, "dead-host db --direction from --proto ip"),
        "-A OUTPUT -d db -p tcp --dport 5432 -j DROP" => {
            link.assert_connect(PORT, Some(TimedOut));
            link.assert_connect(OTHER_PORT, None);
            link.assert_arrivals([100, 100]);
            (&link.idle[1]).write_all(b"x").unwrap();
            (&link.idle[0]).read_exact(&mut [0]).unwrap();
        }
        "-A OUTPUT -d db -p tcp --dport 5432 -j REJECT --reject-with tcp-reset" => {
            link.assert_connect(PORT, Some(ConnectionRefused));
            link.assert_idle(TimedOut);
        }
        "-A OUTPUT -d db -j REJECT --reject-with icmp-host-unreachable" => {
            link.assert_connect(PORT, Some(HostUnreachable));
            assert_eq!(link.sample(Direction::From).len(), SENT);
        }
        "-A INPUT -s db -m statistic --mode random --probability 0.2 -j DROP" => link.assert_arrivals([100, 80]),
        _ => panic!("no expectation for iptables {rule}"),
    }
}

fn check_fault(link: &Link, fault: &str) {
    match fault {
        "dead-host db --direction to --proto ip" => {
            link.assert_arrivals([0, 100]);
            link.assert_only_arp_works();
        }
        "dead-host db" => {
            link.assert_arrivals([0, 0]);
            link.run("echo 100 >/proc/sys/net/ipv4/neigh/eth0/retrans_time_ms; ip neigh flush dev eth0");
            link.assert_connect(PORT, Some(HostUnreachable));
        }
        "dead-host db --direction from --proto ip" => {
            link.assert_arrivals([100, 0]);
            link.assert_only_arp_works();
        }
        "dead-host db:5432" => {
            link.assert_connect(PORT, Some(TimedOut));
            link.assert_connect(OTHER_PORT, None);
            link.assert_arrivals([0, 0]);
            (&link.idle[1]).write_all(b"x").unwrap();
            link.assert_idle(TimedOut);
        }
        "dead-process db:5432" => {
            link.assert_connect(PORT, Some(ConnectionRefused));
            link.assert_idle(ErrorKind::UnexpectedEof);
            let client = &link.udp[0];
            client.set_read_timeout(Some(DEADLINE)).unwrap();
            client.send(b"x").unwrap();
            assert_eq!(client.recv(&mut [0]).unwrap_err().kind(), ConnectionRefused);
        }
        "dead-process db:5432 --open-connections reset" => {
            link.assert_idle(ConnectionReset);
            link.assert_connect(PORT, Some(ConnectionRefused));
        }
        "hung-process db:5432" => {
            link.assert_connect(PORT, None);
            (&link.idle[1]).write_all(b"x").unwrap();
            link.idle[1].shutdown(std::net::Shutdown::Write).unwrap();
            link.assert_idle(TimedOut);
        }
        "unreachable db" => {
            link.assert_connect(PORT, Some(HostUnreachable));
            assert_eq!(link.sample(Direction::From), []);
        }
        "lossy db --percent 20 --direction from" => link.assert_arrivals([100, 80]),
        "lossy db --percent 20" => link.assert_arrivals([80, 80]),
        _ => panic!("no expectation for playdead {fault}"),
    }
}

fn check_slow(link: &Link, arguments: &str) {
    let both = || [Direction::To, Direction::From].map(|direction| link.sample(direction));
    let is_in_order = |sample: &[(usize, Duration)]| sample.iter().map(|(number, _)| *number).eq(0..SENT);
    let fastest = |sample: &[(usize, Duration)]| sample.iter().map(|(_, time)| *time).min().unwrap();
    match arguments {
        "db --delay 100ms --delay-jitter 20ms" => {
            assert!(both().iter().all(|sample| is_in_order(sample) && fastest(sample) >= DELAY * 4 / 5));
        }
        "db --delay 100ms --reorder 20%" => {
            assert!(both().iter().all(|sample| sample.len() == SENT && !is_in_order(sample)));
        }
        "db --duplicate 20%" => link.assert_arrivals([120, 120]),
        "db --corrupt 20%" => {
            link.assert_arrivals([80, 80]);
            let counters = link.run("cat /proc/net/snmp");
            let mut udp = counters.lines().filter(|line| line.starts_with("Udp:")).map(|line| line.split(' '));
            let mut named = udp.next().unwrap().zip(udp.next().unwrap());
            assert_ne!(named.find(|(name, _)| *name == "InCsumErrors").unwrap().1, "0");
        }
        "db:5432 --delay 100ms --direction from" => {
            let start = Instant::now();
            link.assert_connect(PORT, None);
            assert!(start.elapsed() >= DELAY && fastest(&link.sample(Direction::From)) >= DELAY);
        }
        "db --rate 1mbit" => assert!(link.download_twice(25_000) >= Duration::from_millis(400)),
        "db:5432 --rate 800kbit --direction from" => assert!(link.download_twice(25_000) >= Duration::from_millis(500)),
        _ => panic!("no expectation for playdead slow {arguments}"),
    }
}

#[testkit::slow_test]
fn each_rule_and_command_in_the_text_does_what_the_page_says() {
    let text: String = PAGE.split("```").step_by(2).collect();
    let commands = text.split('`').skip(1).step_by(2).filter(|code| code.contains("playdead")).map(str::to_owned);
    let first_cells = text.lines().filter_map(|line| line.strip_prefix("| `-")?.split('`').next());
    let mut lines: Vec<_> = commands.chain(first_cells.map(|rule| format!("iptables -{rule}"))).collect();
    lines.sort();
    lines.dedup();
    assert_eq!(lines.len(), 25, "{lines:#?}");
    concurrently(lines.iter().enumerate(), |(number, line)| {
        let run = || check(&Link::new(format!("migrating-{}-{number}", std::process::id())), line);
        assert!(std::panic::catch_unwind(run).is_ok(), "{line}");
    });
}

#[test]
fn each_command_in_a_code_block_has_a_test() {
    let found: Vec<_> = code_blocks(PAGE, "").flat_map(str::lines).filter(|line| line.contains("playdead")).collect();
    let tested = ["playdead dead-host a:7000", "playdead hush", "playdead session"];
    assert!(
        found.len() == tested.len() && found.iter().zip(tested).all(|(line, one)| line.contains(one)),
        "{found:#?}"
    );
}

#[testkit::slow_test]
fn one_port_is_cut_between_two_nodes() {
    let command = code_block(PAGE, "--with");
    Script::new("tests/kernel/manual/migrating.sh", "cuts_one_port").args(&[command]).run();
}

#[test]
fn hush_hides_that_the_server_was_killed() {
    let example = code_block(PAGE, "playdead hush");
    Script::new("tests/kernel/manual/migrating.sh", "hides_the_kill").args(&[example]).run();
}
