//! How long the clients of a dying server keep their connections, with `dead-process` and with `kill -9`.
//!
//! Before it closes the first connection, playdead must start, commit its rules and list the sockets. That alone takes
//! more than three times as long as `kill -9` with one connection. playdead then sends a probe and a FIN for each
//! connection, and the kernel processes these packets. With 2,000 connections, that is the largest cost.

use std::io::Read;
use std::net::{TcpListener, TcpStream};
use std::os::fd::OwnedFd;
use std::process::{Child, Command, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use playdead::linux::netns::NetNs;
use socket2::SockRef;

use crate::Extent;
use crate::contest::{Contest, Turn};
use crate::places::{Places, wait_for_cleanup};
use crate::process::{self, playdead};
use crate::report::Row;

pub(crate) const SERVER: &str = "10.99.0.2:2379";
/// Lets the server process finish starting.
const STARTUP: Duration = Duration::from_millis(30);
const READ_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Clone, Copy)]
enum Death {
    Real,
    Simulated,
}

pub(crate) fn rows(extent: Extent) -> Result<Vec<Row>> {
    let places = Places::pair("connections")?;
    let (client, server) = (&places.open(0)?, &places.open(1)?);
    let compare = |(count, goal): (usize, f64)| {
        let mut turns = [Death::Simulated, Death::Real].map(|death| -> Turn {
            Box::new(move || {
                let ms = client.run(|| time_to_last_eof(server, count, death))??;
                wait_for_cleanup(client)?;
                Ok(vec![ms])
            })
        });
        let contest = Contest::hold(extent.rounds(40), &mut turns)?;
        let what = format!("dead-process, until the last EOF of {count}");
        Ok(Row::of(&contest, &what, 0, 0, ("kill -9", 1)).goal(goal))
    };
    [(1, 3.0), (100, 3.0), (2000, 2.0)].into_iter().map(compare).collect()
}

/// Measures from the start of `kill` or playdead until all idle connections have read EOF.
fn time_to_last_eof(server: &NetNs, count: usize, death: Death) -> Result<f64> {
    let (mut victim, mut clients) = start_server(server, count)?;
    let start = Instant::now();
    let mut killer = match death {
        Death::Real => Command::new("kill").args(["-9", &victim.id().to_string()]).spawn()?,
        Death::Simulated => Command::new(playdead()).args(["dead-process", SERVER]).stdout(Stdio::null()).spawn()?,
    };
    for client in &mut clients {
        ensure!(client.read(&mut [0])? == 0, "a client read data instead of EOF");
    }
    let ms = start.elapsed().as_secs_f64() * 1e3;
    ensure!(killer.wait()?.success(), "kill or playdead failed");
    victim.kill()?;
    victim.wait()?;
    process::line(playdead(), "heal --netns /proc/self/ns/net")?;
    Ok(ms)
}

/// The server is a `sleep` that has inherited the sockets. A larger process would die more slowly, because the kernel
/// frees its memory before it closes its sockets.
pub(crate) fn start_server(server: &NetNs, count: usize) -> Result<(Child, Vec<TcpStream>)> {
    let listener = server.run(|| TcpListener::bind(SERVER))??;
    let (mut clients, mut sockets) = (Vec::new(), Vec::new());
    for _ in 0..count {
        let client = TcpStream::connect(SERVER)?;
        client.set_read_timeout(Some(READ_TIMEOUT))?;
        // Closing then leaves no socket behind for the next round.
        SockRef::from(&client).set_linger(Some(Duration::ZERO))?;
        clients.push(client);
        sockets.push(OwnedFd::from(listener.accept()?.0));
    }
    sockets.push(listener.into());
    for socket in &sockets {
        SockRef::from(socket).set_cloexec(false)?;
    }
    let victim = server.run(|| Command::new("sleep").arg("60").spawn())??;
    sleep(STARTUP);
    Ok((victim, clients))
}
