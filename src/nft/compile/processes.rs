//! A partition between processes that share their addresses.
//!
//! Each member's packets are marked, and dropped on input to the sockets of the members that block it. The sender gets
//! no error.

use std::net::SocketAddr;

use super::super::sets::PORTS;
use super::statements::{is_ip, is_mark, is_tcp, mark};
use super::{Compiler, FIRST, FROM, Family, Hook, Ip, Key, Order, Stmt, Table, Verdict, chain, rule};

/// The mark of the first member's packets ("mem" and a number). Each further member uses the next value.
const MEMBER_MARK: u32 = 0x6d65_6d00;

impl Compiler<'_> {
    pub(super) fn between_processes(&self) -> Option<Table> {
        // Packets to other hosts keep their mark.
        let is_local = || self.oif_is_lo(Order::Eq);
        let (mut marks, mut drops) = (Vec::new(), Vec::new());
        for (member_mark, member) in (MEMBER_MARK..).zip(&self.fault.members) {
            let group = || Stmt::Opened(member.group.clone());
            marks.push(rule([is_local(), group(), mark(member_mark)]));
            // Until a connection is established, its socket belongs to no cgroup (`sk_fullsock`).
            marks.extend(member.serves.iter().map(|at| {
                let from = sent_from(*at);
                rule([is_local()].into_iter().chain(from).chain([mark(member_mark)]))
            }));
            drops.extend(member.unheard.iter().map(|unheard| {
                rule([is_mark(MEMBER_MARK + unheard), group(), Stmt::Count(FROM), Stmt::Do(Verdict::Drop)])
            }));
        }
        // No rule uses these sets, but they record the fault's peers.
        let peers = self.sets.iter().filter(|set| PORTS.contains(&set.name)).cloned().collect();
        let chains =
            vec![chain("output", Some(Hook::Output(FIRST)), marks), chain("input", Some(Hook::Input(FIRST)), drops)];
        self.table(Family::Inet, peers, chains)
    }
}

fn sent_from(at: SocketAddr) -> [Stmt; 4] {
    let (ip, address) = Ip::encode(at.ip());
    let is = |key: Key, value: Vec<u8>| Stmt::Is(key, Order::Eq, value);
    [is_ip(ip), is(ip.saddr(), address), is_tcp(), is(Key::Sport, at.port().to_be_bytes().to_vec())]
}
