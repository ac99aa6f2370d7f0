//! Renders the health of a cluster.

use serde_json::{Value, json};

use super::{FORMAT, Rendered, table};
use crate::cluster::{Live, PeerReachability, Quorum, Snapshot, View};
use crate::error::Exit;
use crate::ops::QuorumReport;

pub(crate) fn render(QuorumReport { snapshot, deadlock, has_timed_out, problems }: &QuorumReport) -> Rendered {
    let mut rendered = Rendered::new(text(snapshot), document(snapshot));
    if let Some(deadlock) = deadlock {
        rendered.text = format!("{}{deadlock}\n", rendered.text);
        rendered.document["deadlock"] = json!(deadlock);
    }
    if !problems.is_empty() {
        let result = if *has_timed_out { "timed out" } else { "not healthy" };
        rendered.text = format!("{}{result}: {}\n", rendered.text, problems.join("; "));
        rendered.document["problems"] = json!(problems);
        rendered.code = Exit::Unmet;
    } else if *has_timed_out {
        rendered.text.push_str("timed out: not every voter has a quorum\n");
        rendered.code = Exit::Unmet;
    }
    rendered
}

/// The fields are listed in `docs/json.md`.
fn document(snapshot: &Snapshot) -> Value {
    json!({
        "format": FORMAT,
        "quorum": { "through": snapshot.with_quorum(), "leader": snapshot.leader(), "term": snapshot.term() },
        "views": snapshot.views.iter().map(view_document).collect::<Vec<_>>(),
        "took_ms": snapshot.took.as_secs_f64() * 1e3,
    })
}

fn view_document(view: &View) -> Value {
    let misses = |able: &PeerReachability| {
        able.misses.iter().map(|(name, reason)| json!({ "name": name, "why": reason })).collect::<Vec<_>>()
    };
    json!({
        "member": view.node,
        "from": view.from,
        "live": view.answer.live,
        "able": view.able.as_ref().map(|able| json!({
            "able": able.is_enough(), "reaches": able.reaches, "misses": misses(able), "needs": able.needs,
            "serves": able.serves,
        })),
        "quorum": view.answer.quorum,
        "leader": view.answer.leader,
        "term": view.answer.term,
        "voter": view.is_voter(),
        "alarms": view.answer.alarms,
    })
}

fn text(snapshot: &Snapshot) -> String {
    let mut table = table::new(["MEMBER", "CHECKED FROM", "LIVE", "REACHES MAJORITY", "QUORUM", "LEADER", "TERM"]);
    table.add_rows(snapshot.views.iter().map(row));
    format!("{}{} [{:.2} s]\n", table::text(&table), snapshot.summary(), snapshot.took.as_secs_f64())
}

fn row(view: &View) -> [String; 7] {
    let answer = &view.answer;
    [
        member(view),
        view.from.clone().unwrap_or_else(|| "itself".into()),
        live(&answer.live),
        view.able.as_ref().map_or_default(able),
        quorum(&answer.quorum, &answer.live),
        answer.leader.clone().unwrap_or_default(),
        answer.term.map_or_default(|term| term.to_string()),
    ]
}

fn member(view: &View) -> String {
    if view.answer.is_removed {
        format!("{} (not in the member list)", view.node)
    } else if view.is_voter() {
        view.node.clone()
    } else {
        format!("{} (non-voter)", view.node)
    }
}

fn live(live: &Live) -> String {
    match live {
        Live::Yes => "yes".into(),
        Live::PeerPort => "peer port only".into(),
        Live::No(reason) => format!("no: {reason}"),
        Live::Unknown(reason) => format!("unknown: {reason}"),
    }
}

fn able(able: &PeerReachability) -> String {
    let others = able.reaches.len() + able.misses.len();
    let verdict = if able.is_enough() { "yes" } else { "no" };
    let own = if able.serves || able.is_enough() { "" } else { ", is itself down or a non-voter" };
    format!("{verdict}: reaches {} of {others}{own}", able.reaches.len())
}

/// Does not repeat the reason of the LIVE column.
fn quorum(quorum: &Quorum, live: &Live) -> String {
    match quorum {
        Quorum::Unknown(reason) if *live == Live::Unknown(reason.clone()) => "unknown".into(),
        Quorum::Yes => "yes".into(),
        Quorum::No(reason) => format!("no: {reason}"),
        Quorum::Unknown(reason) => format!("unknown: {reason}"),
    }
}
