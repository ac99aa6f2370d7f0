//! Tables that a kernel takes only if it has what is in question: for dry transactions.

use std::net::Ipv4Addr;

use super::compile::FIRST;
use super::key::Key;
use super::value::{Chain, Family, Hook, Order, Reject, Rule, Ruleset, Stmt, Table};

/// Taken only if TCP can be refused in that family.
pub fn reject_trial(family: Family) -> Ruleset {
    let hook = match family {
        Family::Netdev => Hook::Ingress(FIRST, vec!["lo".into()]),
        _ => Hook::Prerouting(FIRST),
    };
    trial(family, hook, vec![Stmt::Is(Key::L4proto, Order::Eq, vec![6]), Stmt::Reject(Reject::TcpReset)])
}

/// Taken only if rules may write into packets there. One with a new address is routed again in a chain of this type only.
pub fn write_trial() -> Ruleset {
    let address = Stmt::Write(Key::Daddr4, Ipv4Addr::LOCALHOST.octets().to_vec());
    trial(Family::Inet, Hook::Reroute(FIRST), vec![Stmt::Write(Key::Mark, vec![0; 4]), address])
}

fn trial(family: Family, hook: Hook, rule: Vec<Stmt>) -> Ruleset {
    let table = Table {
        family,
        name: "playdead:trial".into(),
        comment: String::new(),
        fields: Vec::new(),
        bounds: None,
        owner: false,
        counters: Vec::new(),
        sets: Vec::new(),
        chains: vec![Chain { name: "trial".into(), hook: Some(hook), rules: vec![Rule(rule)] }],
    };
    Ruleset { tables: vec![table] }
}
