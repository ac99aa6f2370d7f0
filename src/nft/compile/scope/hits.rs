//! Keeps bare ACKs out of a scoped fault's hits. The kernel delays them, so one may belong to an exchange that was
//! complete before the fault, and prove nothing about the test.

use super::super::super::key::{FIN, RST, SYN};
use super::super::statements::{carries_data, goto, has_flags, is_not_tcp, jump};
use super::super::{Chain, FROM, Rule, Stmt, TO, Table, Verdict, chain, rule};

/// Moves the end of each rule that counts a hit into its own chain, because a statement cannot be conditional.
pub(in super::super) fn ignore_bare_acks(table: &mut Table) {
    let mut endings: Vec<Vec<Rule>> = Vec::new();
    for Rule(statements) in table.chains.iter_mut().flat_map(|chain| &mut chain.rules) {
        let counts = |counter| Some((counter, statements.iter().position(|stmt| *stmt == Stmt::Count(counter))?));
        let Some((counter, position)) = [TO, FROM].into_iter().find_map(counts) else { continue };
        let ending = vec![rule([jump(&counting_chain_name(counter))]), rule(statements.drain(position..).skip(1))];
        let number = endings.iter().position(|known| *known == ending).unwrap_or(endings.len());
        endings.extend((number == endings.len()).then_some(ending));
        statements.push(goto(&ending_name(number)));
    }
    let counting = table.counters.iter().copied().filter(|counter| [TO, FROM].contains(counter)).map(counting_chain);
    let endings = endings.into_iter().enumerate().map(|(number, rules)| chain(&ending_name(number), None, rules));
    table.chains.splice(0..0, counting.chain(endings).collect::<Vec<_>>());
}

fn ending_name(number: usize) -> String {
    format!("scope_hit{number}")
}

fn counting_chain_name(counter: &str) -> String {
    format!("scope_count_{counter}")
}

fn counting_chain(counter: &'static str) -> Chain {
    let count =
        |conditions: Vec<Stmt>| Rule([conditions, vec![Stmt::Count(counter), Stmt::Do(Verdict::Return)]].concat());
    let hits = [vec![is_not_tcp()], vec![has_flags(SYN | FIN | RST)], carries_data()];
    chain(&counting_chain_name(counter), None, hits.map(count).into())
}
