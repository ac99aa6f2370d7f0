//! The accuracy and throughput of `slow`, and its cost for traffic to other peers.

use std::io::{self, BufReader, Read};
use std::net::{TcpListener, TcpStream, UdpSocket};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use crate::Extent;
use crate::contest::{Contest, Turn};
use crate::held::HeldFault;
use crate::places::{Places, ip};
use crate::report::Row;
use crate::traffic::{self, Pair};

const SERVER: &str = "10.99.0.2";
/// An address on the server's link that receives no traffic.
const OTHER_PEER: &str = "10.99.0.3";
const READ_TIMEOUT: Option<Duration> = Some(Duration::from_secs(10));

fn slow(places: &Places, peer: &str, options: &str) -> Result<HeldFault> {
    HeldFault::inject(places, &format!("slow {peer} {options}"))
}

/// Milliseconds that one datagram takes.
fn one_way(sender: &UdpSocket, receiver: &UdpSocket) -> Result<f64> {
    let start = Instant::now();
    sender.send(&[0])?;
    receiver.recv(&mut [0]).context("the datagram was lost")?;
    Ok(start.elapsed().as_secs_f64() * 1e3)
}

/// The error includes the path through the kernel and the receiver's wake-up.
fn delay_rows(extent: Extent, delay_ms: u8) -> Result<[Row; 2]> {
    let places = Places::pair("slow-delay")?;
    let client = places.open(0)?.run(|| UdpSocket::bind("10.99.0.1:9000"))??;
    let server = places.open(1)?.run(|| UdpSocket::bind((SERVER, 9000)))??;
    for (socket, other) in [(&client, &server), (&server, &client)] {
        socket.connect(other.local_addr()?)?;
        socket.set_read_timeout(READ_TIMEOUT)?;
    }
    let _fault = slow(&places, SERVER, &format!("--delay {delay_ms}ms"))?;
    let error = |sender, receiver| anyhow::Ok((one_way(sender, receiver)? - f64::from(delay_ms)).abs());
    let turn: Turn = Box::new(|| Ok(vec![error(&client, &server)?, error(&server, &client)?]));
    let contest = Contest::hold(extent.rounds(100), &mut [turn])?;
    Ok([(0, "to"), (1, "from")].map(|(figure, direction)| {
        let what = format!("slow --delay {delay_ms}ms, error {direction} the peer");
        Row::alone(&what, contest.spread(0, figure), "ms").goal(0.3)
    }))
}

/// Mbit/s of payload in one TCP transfer to the server. The first fifth is not timed, to leave out slow start.
fn throughput(places: &Places, bytes: u32) -> Result<f64> {
    let listener = places.open(1)?.run(|| TcpListener::bind((SERVER, 0)))??;
    let address = listener.local_addr()?;
    let mut client = places.open(0)?.run(|| TcpStream::connect(address))??;
    let mut server = listener.accept()?.0;
    server.set_read_timeout(READ_TIMEOUT)?;
    // An error in the sender shows as a short transfer.
    thread::spawn(move || {
        let mut zeros = BufReader::with_capacity(1 << 18, io::repeat(0).take(bytes.into()));
        io::copy(&mut zeros, &mut client)
    });
    let mut buffer = vec![0; 1 << 18];
    let mut receive_until = |mut received: u32, target: u32| {
        while received < target {
            let length = server.read(&mut buffer)?;
            ensure!(length > 0, "the transfer ended after {received} of {bytes} bytes");
            received += u32::try_from(length)?;
        }
        Ok(received)
    };
    let untimed = receive_until(0, bytes / 5)?;
    let start = Instant::now();
    receive_until(untimed, bytes)?;
    Ok(f64::from(bytes - untimed) * 8.0 / 1e6 / start.elapsed().as_secs_f64())
}

/// Each transfer takes at least 2 s and has at least 1 MB, so that the losses of slow start are repaired before it is
/// timed. The queue of tbf holds all of it, so retransmissions do not lower the baseline.
fn rate_row(extent: Extent, mbit: u32) -> Result<Row> {
    let (ours, tbf) = (Places::pair("slow-rate")?, Places::pair("slow-tbf")?);
    let _fault = slow(&ours, SERVER, &format!("--rate {mbit}mbit"))?;
    ip(&format!("netns exec {} tc qdisc add dev eth0 root tbf rate {mbit}mbit burst 16kb limit 64mb", tbf.name(0)))?;
    let bytes = mbit.max(4) * 250_000;
    let mut turns = [&ours, &tbf].map(|places| -> Turn { Box::new(move || Ok(vec![throughput(places, bytes)?])) });
    let contest = Contest::hold(extent.rounds(5), &mut turns)?;
    let what = format!("slow --rate {mbit}mbit, TCP throughput");
    Ok(Row::of(&contest, &what, 0, 0, ("tbf", 1)).unit("Mbit/s").goal(1.0))
}

fn throughput_row(extent: Extent) -> Result<Row> {
    let places = Places::pair("slow-bulk")?;
    let _fault = slow(&places, SERVER, "--delay 1ms")?;
    let turn: Turn = Box::new(|| Ok(vec![throughput(&places, 1 << 28)?]));
    let contest = Contest::hold(extent.rounds(15), &mut [turn])?;
    Ok(Row::alone("slow --delay 1ms, TCP throughput", contest.spread(0, 0), "Mbit/s").goal(1000.0))
}

/// The slow peer is behind the same device as the server, so the server's packets pass the fault's rules.
fn other_peer_rows(extent: Extent) -> Result<[Row; 2]> {
    let mut pairs = [Pair::new("slow-beside")?, Pair::new("slow-none")?];
    let _fault = slow(&pairs[0].places, OTHER_PEER, "--delay 100ms")?;
    let contest = traffic::compare(extent, &mut pairs)?;
    let (what, figure) = ("slow, a round trip to another peer", traffic::ROUND_TRIP_IN_ONE_THREAD);
    Ok([
        Row::of(&contest, what, figure, 0, ("no fault", 1)).unit("µs"),
        Row::alone(&format!("{what}, time added"), contest.difference(0, 1, figure), "µs").goal(1.0),
    ])
}

pub(crate) fn rows(extent: Extent) -> Result<Vec<Row>> {
    let mut rows = Vec::new();
    for delay_ms in [1, 10, 100] {
        rows.extend(delay_rows(extent, delay_ms)?);
    }
    for mbit in [1, 10, 100] {
        rows.push(rate_row(extent, mbit)?);
    }
    rows.push(throughput_row(extent)?);
    rows.extend(other_peer_rows(extent)?);
    Ok(rows)
}
