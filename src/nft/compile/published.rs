//! Rules for the published ports that a share of a partition cannot send to.
//!
//! A proxy on the host replaces the sender's address, so the receiver's share cannot recognize these packets.

use super::verdict_chains::count_and_drop_of;
use super::{Compiler, DropMethod, Ip, Rule, Stmt, Way, sets};

impl Compiler<'_> {
    pub(super) fn sent_to_published_ports(&self, drop: DropMethod) -> Vec<Rule> {
        let of = |ip: Ip| {
            let set = self.set(ip.name(sets::OUTGOING)).filter(|_| self.fault.is_share())?;
            Some(count_and_drop_of(Way::To, drop, &[ip], vec![Stmt::In(set.key.clone(), set.name)]))
        };
        Ip::BOTH.into_iter().filter_map(of).flatten().collect()
    }
}
