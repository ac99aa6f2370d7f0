//! The rules of a companion fault, which handles only the connections that NAT hides from the original fault.
//!
//! Matching other connections too would apply a loss twice, and would block the probes with which the original fault
//! closes connections.

use super::first_packet::{is_first_packet, is_untagged};
use super::nat::{ORIGINAL, REPLY, has_direction, is_dnat, is_snat};
use super::statements::goto;
use super::verdict_chains::{FROM_PEER, REFUSE, TO_PEER};
use super::{
    Chain, Compiler, DropMethod, FIRST, Failure, Family, Hook, Key, LAST, Rule, Stmt, Table, Way, chain, when,
};

impl Compiler<'_> {
    pub(super) fn companion(&self) -> Vec<Table> {
        [self.companion_inet(), self.table(Family::Netdev, Vec::new(), self.drop_tagged())]
            .into_iter()
            .flatten()
            .collect()
    }

    /// The filters run between DNAT and SNAT, where packets have the real addresses of both ends.
    fn companion_inet(&self) -> Option<Table> {
        let [to_peer, from_peer] = [Way::To, Way::From].map(|way| {
            let mut chain = self.peer_chain(way, DropMethod::Drop);
            self.tag_first_packet(&mut chain);
            chain
        });
        let mut refuse = self.refuse();
        self.undo_dnat_before_reset(&mut refuse);
        let to = [self.match_nated(Way::To, &refuse, REFUSE), self.match_nated(Way::To, &to_peer, TO_PEER)].concat();
        let from = self.match_nated(Way::From, &from_peer, FROM_PEER);
        let masqueraded = [
            self.first_snat_packet(Way::To, &to_peer, TO_PEER),
            self.first_snat_packet(Way::From, &from_peer, FROM_PEER),
        ];
        let forged = self.untracked().into_iter().chain(self.in_their_name()).collect();
        let mut chains = vec![
            to_peer,
            from_peer,
            refuse,
            chain("forward", Some(Hook::Forward(LAST)), [&to[..], &from].concat()),
            chain("postrouting", Some(Hook::Postrouting(LAST)), masqueraded.concat()),
            chain("output", Some(Hook::Output(FIRST)), forged),
        ];
        // A Service's backend can be on the node's own network.
        if !self.facts.here.is_empty() {
            chains.push(chain("input", Some(Hook::Input(LAST)), to));
            chains.push(chain("output_translated", Some(Hook::Output(LAST)), from));
        }
        self.table(
            Family::Inet,
            self.sets.iter().cloned().chain(self.absorb()).chain([self.covered()]).collect(),
            chains,
        )
    }

    /// Sends the NATed packets that go `way` to the chain `verdicts`, which is called `name`.
    fn match_nated(&self, way: Way, verdicts: &Chain, name: &'static str) -> Vec<Rule> {
        if verdicts.rules.is_empty() {
            return Vec::new();
        }
        // Dropping is idempotent, so `dead-host` can take every NATed packet. A partition needs that for masquerading.
        let translations = if self.fault.kind == Failure::DeadHost {
            vec![vec![is_dnat()], vec![is_snat()]]
        } else {
            vec![vec![is_dnat(), has_direction(if way == Way::To { ORIGINAL } else { REPLY })]]
        };
        let matches = self.matches(way);
        let all = translations.iter().flat_map(|nat| matches.iter().map(move |ends| [&nat[..], ends].concat()));
        when(&all.collect::<Vec<_>>(), &goto(name))
    }

    /// In the forward hook, it is not yet known that a new connection will be masqueraded.
    fn first_snat_packet(&self, way: Way, verdicts: &Chain, name: &'static str) -> Vec<Rule> {
        if verdicts.rules.is_empty() || self.fault.kind != Failure::DeadHost {
            return Vec::new();
        }
        let is_new = [is_snat(), is_first_packet(), is_untagged()];
        let before_snat =
            |ends: Vec<Stmt>| is_new.iter().cloned().chain(ends.into_iter().map(by_original_source)).collect();
        when(&self.matches(way).into_iter().map(before_snat).collect::<Vec<_>>(), &goto(name))
    }
}

/// Makes a set lookup use the source address from before SNAT.
fn by_original_source(mut stmt: Stmt) -> Stmt {
    if let Stmt::In(keys, _) | Stmt::NotIn(keys, _) = &mut stmt {
        for key in keys.iter_mut().filter(|key| matches!(key, Key::Saddr4 | Key::Saddr6)) {
            *key = Key::CtOriginalSaddr(key.kind());
        }
    }
    stmt
}
