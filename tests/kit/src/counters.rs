//! Kernel counters as evidence: a fault's counters for silence, and retransmits for "immediately".

use std::fs;

use playdead::linux::netns::NetNs;

use crate::eventually;
use crate::net::run_in;

/// The number of packets that the faults in a namespace have matched, as `nft` reports it.
pub fn matched_packets(netns: &NetNs) -> u64 {
    let packets = |line: &str| line.trim().strip_prefix("packets ")?.split(' ').next()?.parse::<u64>().ok();
    run_in(netns, &["nft", "list", "counters"]).lines().filter_map(packets).sum()
}

/// Runs `send`, then waits until a fault in `netns` has matched another packet.
///
/// A missing reply proves nothing by itself: the peer may be slow, or the network of the test broken.
#[track_caller]
pub fn matched_by_fault<T>(netns: &NetNs, send: impl FnOnce() -> T) -> T {
    let before = matched_packets(netns);
    let result = send();
    eventually("the fault has matched a packet", || matched_packets(netns) > before);
    result
}

/// The number of SYNs that were retransmitted in a namespace.
pub fn syn_retransmits(netns: &NetNs) -> u64 {
    let netstat = netns.run(|| fs::read_to_string("/proc/thread-self/net/netstat")).unwrap().unwrap();
    let mut lines = netstat.lines().filter(|line| line.starts_with("TcpExt:")).map(str::split_whitespace);
    let (names, values) = (lines.next().unwrap(), lines.next().unwrap());
    names.zip(values).find(|(name, _)| *name == "TCPSynRetrans").unwrap().1.parse().unwrap()
}

/// Runs `connect`, and asserts that the first SYN of each connect from `client` got the answer.
#[track_caller]
pub fn without_retransmits<T>(client: &NetNs, connect: impl FnOnce() -> T) -> T {
    let before = syn_retransmits(client);
    let result = connect();
    assert_eq!(syn_retransmits(client) - before, 0, "SYNs were retransmitted");
    result
}
