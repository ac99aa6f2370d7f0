//! Tables for dry transactions that test whether the kernel has a feature.

use std::net::Ipv4Addr;

use super::compile::FIRST;
use super::key::{Base, Key};
use super::value::{Chain, Family, Hook, Order, Reject, Rule, Ruleset, Stmt, Table, Verdict};
use crate::fault::{ControlGroup, Feature};

/// Accepted only if the family can reject TCP.
pub fn reject_trial(family: Family) -> Ruleset {
    let hook = match family {
        Family::Netdev => Hook::Ingress(FIRST, vec!["lo".into()]),
        _ => Hook::Prerouting(FIRST),
    };
    trial(family, hook, vec![Stmt::Is(Key::L4proto, Order::Eq, vec![6]), Stmt::Reject(Reject::TcpReset)])
}

/// Accepted only if rules may rewrite packets. Only a chain of type `route` reroutes a packet with a new address.
pub fn write_trial() -> Ruleset {
    let address = Stmt::Write(Key::Daddr4, Ipv4Addr::LOCALHOST.octets().to_vec());
    trial(Family::Inet, Hook::Reroute(FIRST), vec![Stmt::Write(Key::Mark, vec![0; 4]), address])
}

/// Accepted only if the kernel has the feature. Each trial has its own table name, so that all fit in one transaction.
pub fn feature_trial(feature: Feature) -> Ruleset {
    let input = Hook::Input(FIRST);
    let accept = Stmt::Do(Verdict::Accept);
    let (family, hook, stmt) = match feature {
        Feature::Egress => (Family::Netdev, Hook::Egress(FIRST, vec!["lo".into()]), Stmt::RedirectToLo),
        Feature::Owner => (Family::Inet, input, accept),
        Feature::Cgroup => (Family::Inet, input, Stmt::Opened(ControlGroup { id: 1, level: 1, path: String::new() })),
        Feature::InnerPayload => (Family::Inet, input, Stmt::Is(Key::Raw(Base::Inner, 0, 8), Order::Eq, vec![0])),
        Feature::Socket => (Family::Inet, input, Stmt::Marked(0)),
        Feature::Bridge => (Family::Bridge, Hook::Prerouting(FIRST), accept),
        Feature::Arp => (Family::Arp, input, accept),
        Feature::Fib => (Family::Inet, input, Stmt::Is(Key::FibDaddrType, Order::Eq, vec![0; 4])),
        Feature::Dup => (Family::Ip, input, Stmt::CopyOnward(Key::Daddr4)),
    };
    let mut ruleset = trial(family, hook, vec![stmt]);
    if feature == Feature::Dup {
        ruleset.tables.extend(trial(Family::Ip6, Hook::Input(FIRST), vec![Stmt::CopyOnward(Key::Daddr6)]).tables);
    }
    for table in &mut ruleset.tables {
        table.name = format!("{}:{}", table.name, feature.name());
        table.owner = feature == Feature::Owner;
    }
    ruleset
}

fn trial(family: Family, hook: Hook, rule: Vec<Stmt>) -> Ruleset {
    let table = Table {
        family,
        name: "playdead:trial".into(),
        comment: String::new(),
        fields: Vec::new(),
        bounds: None,
        owner: false,
        holder: None,
        counters: Vec::new(),
        sets: Vec::new(),
        chains: vec![Chain { name: "trial".into(), hook: Some(hook), rules: vec![Rule(rule)] }],
    };
    Ruleset { tables: vec![table] }
}
