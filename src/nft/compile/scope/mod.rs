//! Limits a fault's rules to one program.
//!
//! Only the output hook knows which socket has sent a packet. It records the program's flows with the peers in sets,
//! and each base chain passes only the packets of those flows on to its rules. Tables cannot share a set, so a scoped
//! fault does without the netdev, bridge and ARP tables and uses the rules for kernels without an egress hook. `slow`
//! needs its netdev table, which recognizes the program's packets by a tag.

mod contacts;
mod flows;
mod open_sockets;

use std::mem::take;

pub use self::contacts::{CONTACT_SETS, read_contact};
pub use self::flows::UNTRACKED_COUNTER;
use self::flows::{Sender, skip_other_segments, skip_other_segments_without_syn};
pub(super) use self::flows::{destination, dynamic_set};
pub use self::open_sockets::{OpenSocket, open_socket_sets};
use super::hooks::on_lo;
use super::statements::{accept, goto, is_udp, jump, opens_connection};
use super::tags::{self, has_tag, lacks_tag, tag};
use super::twin::counting_name;
use super::{
    Chain, Compiler, FIRST, Family, Hook, Ip, LAST, Order, Rule, Set, Stmt, Table, Verdict, Way, chain, in_ip_stack,
    mentions, rule, when,
};
use crate::fault::ResolvedScope;

/// The set of [`ProgramSockets::tags`](crate::fault::ProgramSockets::tags).
const TAGS: &str = "scope_tags";
/// The set of [`ProgramSockets::udp_ports`](crate::fault::ProgramSockets::udp_ports).
const UDP_PORTS: &str = "scope_udp_ports";

const SENT: &str = "scope_sent";
const SENT_NATED: &str = "scope_sent_translated";
const ARRIVED: &str = "scope_arrived";
const RECEIVED: &str = "scope_received";
const RECORD_SENT: &str = "scope_record_sent";
const RECORD_RECEIVED: &str = "scope_record_received";
const FORGET: &str = "scope_forget";

impl Compiler<'_> {
    /// Limits the `inet` table of any kind but `slow`. The other tables act only on packets that it has tagged.
    pub(super) fn limit_to_program(&self, table: &mut Table) {
        let chains = &mut table.chains;
        // A forwarded packet belongs to no local program.
        chains.retain(|chain| !matches!(chain.hook, Some(Hook::Forward(_))));
        let track_output =
            |sent| [self.for_own_packets(&jump(sent)), vec![skip_other_segments(), rule([jump(FORGET)])]].concat();
        let first_packets = [opens_connection(), is_udp()].map(|is_first| rule([is_first, jump(ARRIVED)]));
        let track_input = [skip_other_segments_without_syn()].into_iter().chain(first_packets).collect();
        let mut tracking = vec![
            chain("prerouting", Some(Hook::Prerouting(FIRST)), track_input),
            chain("output", Some(Hook::Output(FIRST)), track_output(SENT)),
        ];
        if self.facts.translates {
            // DNAT gives a flow a second pair of addresses, which the later hooks and the replies have.
            tracking.push(chain("output_translated", Some(Hook::Output(LAST)), track_output(SENT_NATED)));
        }
        guard_base_chains(chains, tracking);
        chains.splice(0..0, [self.outgoing_chains(), self.incoming_chains()].concat());
        self.declare_scope_sets(table);
    }

    /// Records the flows of the program's packets to the peers, and forgets those that other programs have taken over.
    fn outgoing_chains(&self) -> Vec<Chain> {
        let mut to_peers = when(&self.matches(Way::To), &goto(RECORD_SENT));
        to_peers.extend(self.gateway_routes(RECORD_SENT));
        to_peers.extend(self.local_process_flows(&self.oif_is_lo(Order::Eq), Way::From, RECORD_SENT));
        let nated = [to_peers.clone(), when(&self.matches_translated(Way::To), &goto(RECORD_SENT))].concat();
        let mut chains = vec![
            chain(RECORD_SENT, None, flows::record(Sender::Program)),
            chain(FORGET, None, [self.for_own_packets(&Stmt::Do(Verdict::Return)), flows::forget()].concat()),
            chain(SENT, None, [contacts::record(), to_peers].concat()),
        ];
        if self.facts.translates {
            chains.push(chain(SENT_NATED, None, nated));
        }
        chains
    }

    /// Records the flows that the peers begin.
    fn incoming_chains(&self) -> Vec<Chain> {
        let mut from_peers = when(&self.matches(Way::From), &goto(RECORD_RECEIVED));
        from_peers.extend(self.local_process_flows(&on_lo(), Way::To, RECORD_RECEIVED));
        let receivers = self.opened_in_cgroups().chain(flows::is_served());
        vec![
            chain(RECORD_RECEIVED, None, flows::record(Sender::Other)),
            chain(RECEIVED, None, from_peers),
            chain(ARRIVED, None, receivers.map(|is_own| rule([is_own, goto(RECEIVED)])).collect()),
        ]
    }

    /// The connections that a local peer's process opens have none of the peer's ports. So these rules record all of
    /// the program's loopback flows, except for those that it serves as the peer: their packets go in direction `served`.
    fn local_process_flows(&self, is_loopback: &Stmt, served: Way, record: &str) -> Vec<Rule> {
        if self.facts.processes.is_none() {
            return Vec::new();
        }
        let mut rules = Vec::new();
        for ip in Ip::BOTH {
            let mut is_client = Vec::from_iter(self.is_not_served(served, ip));
            is_client.extend(self.is_not_on_opened_connection(served, ip));
            if !is_client.is_empty() {
                rules.push(rule([vec![is_loopback.clone()], is_client, vec![goto(record)]].concat()));
            }
        }
        rules
    }

    /// Tags the program's packets to the peers in the `inet` table of a slow fault.
    pub(super) fn tag_for_egress(&self, scope: &ResolvedScope, inet: &mut Table) {
        let is_foreign = lacks_tag(tags::sent_in_scope(scope));
        for chain in inet.chains.iter_mut().filter(|chain| matches!(chain.hook, Some(Hook::Postrouting(_)))) {
            chain.rules.insert(0, rule([is_foreign.clone(), accept()]));
        }
        let to_peers = [self.matches(Way::To), self.matches_translated(Way::To)].concat();
        let tagging = when(&to_peers, &tag(tags::sent_in_scope(scope)));
        // After the other faults, which may need the socket's own tag.
        let mut rules = Vec::from([tags::FORGED_TAG, tags::DOOMED].map(|kept| rule([has_tag(kept), accept()])));
        rules.extend(self.for_own_packets(&goto(SENT)));
        let output = chain("output", Some(Hook::Output(LAST + 2)), rules);
        inet.chains.splice(0..0, [chain(SENT, None, [contacts::record(), tagging].concat()), output]);
        self.declare_scope_sets(inet);
    }

    /// Records the flows of tagged packets in the netdev table of a slow fault. `egress` builds the base chains.
    pub(super) fn track_at_egress(
        &self,
        scope: &ResolvedScope,
        netdev: &mut Table,
        egress: impl FnOnce(Vec<Rule>) -> Vec<Chain>,
    ) {
        let own = rule([has_tag(tags::sent_in_scope(scope)), goto(RECORD_SENT)]);
        let tracking = [chain(RECORD_SENT, None, flows::record(Sender::Program)), chain(FORGET, None, flows::forget())];
        netdev.chains.splice(0..0, tracking);
        netdev.chains.extend(egress(vec![own, skip_other_segments(), rule([jump(FORGET)])]));
        self.declare_scope_sets(netdev);
    }

    fn opened_in_cgroups(&self) -> impl Iterator<Item = Stmt> {
        self.facts.program.cgroups.iter().cloned().map(Stmt::Opened)
    }

    /// Applies `verdict` to the program's outgoing packets.
    fn for_own_packets(&self, verdict: &Stmt) -> Vec<Rule> {
        let is_older = self.older_socket_sets().into_iter().map(|set| Stmt::In(set.key, set.name));
        self.opened_in_cgroups().chain(is_older).map(|is_own| rule([is_own, verdict.clone()])).collect()
    }

    fn older_socket_sets(&self) -> Vec<Set> {
        tags::of_older_sockets(TAGS, UDP_PORTS, &self.facts.program)
    }

    /// Adds the sets and the counter that the rules of this module use.
    fn declare_scope_sets(&self, table: &mut Table) {
        let older = self.older_socket_sets();
        for set in self.sets.iter().cloned().chain(flows::sets()).chain(contacts::sets()).chain(older) {
            let is_declared = table.sets.iter().any(|declared| declared.name == set.name);
            if !is_declared && table.chains.iter().any(|chain| mentions(chain, set.name)) {
                table.sets.push(set);
            }
        }
        if table.chains.iter().any(|chain| chain.name == RECORD_SENT) {
            table.counters.push(UNTRACKED_COUNTER);
        }
        if table.family == Family::Inet {
            let rules = table.chains.iter_mut().flat_map(|chain| &mut chain.rules);
            for stmt in rules.flat_map(|rule| &mut rule.0) {
                in_ip_stack(stmt);
            }
        }
    }
}

/// Whether the set describes a scope's program. Such a set must keep its elements while the fault flaps.
pub fn is_scope_set(set: &Set) -> bool {
    flows::sets().iter().chain(&contacts::sets()).any(|own| own.name == set.name)
}

/// Moves the rules of each base chain into a regular chain, which only the program's flows enter.
///
/// Each `tracking` chain becomes the start of the base chain with its name, or of a twin's counting chain, which runs
/// earlier. It is added separately only if there is neither, because each base chain costs every packet time.
pub(super) fn guard_base_chains(chains: &mut Vec<Chain>, mut tracking: Vec<Chain>) {
    for tracker in &mut tracking {
        if chains.iter().any(|chain| chain.name == counting_name(&tracker.name)) {
            tracker.name = counting_name(&tracker.name);
        }
    }
    let mut bodies = Vec::new();
    for base in chains.iter_mut().filter(|chain| chain.hook.is_some()) {
        let body = chain(&format!("scoped_{}", base.name), None, take(&mut base.rules));
        let tracker = tracking.extract_if(.., |tracker| tracker.name == base.name).next();
        base.rules = tracker.map_or_else(|| vec![skip_other_segments()], |tracker| tracker.rules);
        if matches!(base.hook, Some(Hook::Prerouting(_))) {
            // A packet that was rerouted to lo to be dropped no longer has the addresses of its flow.
            base.rules.push(rule([has_tag(tags::DOOMED), goto(&body.name)]));
        }
        base.rules.extend(flows::select(&body.name));
        bodies.push(body);
    }
    chains.extend(bodies.into_iter().chain(tracking));
    chains.sort_by_key(|chain| chain.hook.is_some());
}
