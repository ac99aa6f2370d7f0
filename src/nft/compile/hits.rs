//! Keeps packets that prove nothing about the test out of a fault's hits. The fault still acts on them.

use super::super::key::{FIN, RST, SYN};
use super::statements::{
    carries_data, goto, has_flags, is_arp, is_destination_unreachable, is_neighbour_discovery, is_not_tcp, is_tcp,
    jump, opens_connection,
};
use super::{
    Base, Chain, Compiler, FIRST, FROM, Failure, Family, Hook, Ip, Key, Order, Rule, Stmt, TO, Table, Verdict, Way,
    chain, rule, when, with_extra,
};
use crate::fault::HEALTH_CHECK_PORTS;

/// The counter of the packets that local programs tried to send to a dead host. Those that wait for an ARP reply never
/// reach the other counters.
pub const ATTEMPTS_COUNTER: &str = "attempts";

impl Compiler<'_> {
    pub(super) fn restrict_hits(&self, table: &mut Table) {
        let family = table.family;
        if self.fault.scope.is_some() {
            count_through_chains(table, all_but_bare_acks);
        } else if self.fault.ignores_health_checks {
            count_through_chains(table, |count| all_but_health_checks(family, count));
        }
    }

    /// Matches what health checks send, so that they use up no limit that the fault applies to the test's packets.
    pub(super) fn sent_by_health_check(&self) -> Option<Vec<Stmt>> {
        self.fault.ignores_health_checks.then(|| vec![is_tcp(), is_health_check(Key::Sport)])
    }

    /// If ARP does not count, a client that has never resolved the dead host would leave no other trace.
    pub(super) fn count_attempts(&self) -> Option<Chain> {
        let is_needed =
            self.fault.ignores_health_checks && self.fault.kind == Failure::DeadHost && self.silences_neighbours();
        // If only replies are dropped, other packets may not need one.
        let needs_reply = (!self.fault.direction.to()).then(opens_connection);
        let to_other_host = with_extra(self.matches(Way::To), Some(&self.oif_is_lo(Order::Ne)));
        let rules = when(&with_extra(to_other_host, needs_reply.as_ref()), &Stmt::Count(ATTEMPTS_COUNTER));
        is_needed.then(|| chain("output_attempts", Some(Hook::Output(FIRST - 1)), rules))
    }
}

/// Moves the end of each rule that counts a hit into its own chain, because a statement cannot be conditional.
/// `counting_rules` decide whether to run the statement that counts.
fn count_through_chains(table: &mut Table, counting_rules: impl Fn(&Stmt) -> Vec<Rule>) {
    let (mut endings, mut counters) = (Vec::<Vec<Rule>>::new(), Vec::new());
    for Rule(statements) in table.chains.iter_mut().flat_map(|chain| &mut chain.rules) {
        let counts = |counter| Some((counter, statements.iter().position(|stmt| *stmt == Stmt::Count(counter))?));
        let Some((counter, position)) = [TO, FROM, ATTEMPTS_COUNTER].into_iter().find_map(counts) else { continue };
        counters.extend((!counters.contains(&counter)).then_some(counter));
        let rules = [rule([jump(&counting_chain_name(counter))]), rule(statements.drain(position..).skip(1))];
        let ending: Vec<_> = rules.into_iter().filter(|rule| !rule.0.is_empty()).collect();
        let number = endings.iter().position(|known| *known == ending).unwrap_or(endings.len());
        endings.extend((number == endings.len()).then_some(ending));
        statements.push(goto(&ending_name(number)));
    }
    table.counters.extend(counters.iter().filter(|counter| **counter == ATTEMPTS_COUNTER));
    let counting = |counter| chain(&counting_chain_name(counter), None, counting_rules(&Stmt::Count(counter)));
    let endings = endings.into_iter().enumerate().map(|(number, rules)| chain(&ending_name(number), None, rules));
    table.chains.splice(0..0, counters.into_iter().map(counting).chain(endings).collect::<Vec<_>>());
}

fn ending_name(number: usize) -> String {
    format!("hit{number}")
}

fn counting_chain_name(counter: &str) -> String {
    format!("hit_{counter}")
}

/// The kernel delays bare ACKs, so one may belong to an exchange that was complete before the fault.
fn all_but_bare_acks(count: &Stmt) -> Vec<Rule> {
    let hits = [vec![is_not_tcp()], vec![has_flags(SYN | FIN | RST)], carries_data()];
    when(&with_extra(hits.into(), Some(count)), &Stmt::Do(Verdict::Return))
}

/// ARP and neighbour discovery do not count either, because a check may have caused them.
fn all_but_health_checks(family: Family, count: &Stmt) -> Vec<Rule> {
    if family == Family::Arp {
        return vec![rule([Stmt::Do(Verdict::Return)])];
    }
    let mut ignored = Vec::from([Key::Sport, Key::Dport].map(|port| vec![is_tcp(), is_health_check(port)]));
    // An ICMP error has 8 bytes of its own, and then quotes the IP header and the source port.
    for (ip, header_bytes) in [(Ip::V4, 20), (Ip::V6, 40)] {
        let quoted_port = Key::Raw(Base::Transport, (8 + header_bytes) * 8, 16);
        ignored.push(vec![is_destination_unreachable(ip), is_health_check(quoted_port)]);
    }
    ignored.push(vec![is_neighbour_discovery()]);
    if family != Family::Inet {
        ignored.push(vec![is_arp()]);
    }
    when(&ignored, &Stmt::Do(Verdict::Return)).into_iter().chain([rule([count.clone()])]).collect()
}

fn is_health_check(port: Key) -> Stmt {
    let range = [HEALTH_CHECK_PORTS.start(), HEALTH_CHECK_PORTS.end()];
    Stmt::Is(port, Order::Within, range.map(|port| port.to_be_bytes()).concat())
}
