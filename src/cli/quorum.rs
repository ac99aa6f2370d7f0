//! `playdead quorum`.

use std::collections::HashSet;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Result, bail};
use serde_json::{Value, json};

use super::args::{QuorumArgs, TlsArgs, entries};
use super::out::{self, Outcome};
use super::selection::Selection;
use super::table;
use crate::cluster::{
    Cluster, EtcdCluster, Live, Observer, OtherNames, PeerReachability, Quorum, Snapshot, View, check_health,
    poll_health, stateful_set_deadlock, validate_members,
};
use crate::error::Usage;
use crate::fault::{Host, Members, PeerSpec};

pub(super) fn run(selection: Selection, args: &QuorumArgs, json: bool) -> Result<ExitCode> {
    if let [url, others @ ..] = &entries(&args.endpoints)[..] {
        return of_etcd_url(&selection, url, others, args, json);
    }
    if args.tls != TlsArgs::default() && !args.place.kube.is_given() {
        bail!(Usage(
            "--cacert, --cert and --key apply only to etcd://HOST:PORT and --kube; for nodes, set them in the nodes file".into()
        ));
    }
    let from = selection.cluster.expand_groups(&args.from);
    let mut observers: Vec<_> = from.iter().cloned().map(Observer::Node).collect();
    if !selection.places.is_empty() {
        observers.extend(selection.targets()?.into_local("quorum --node")?.into_iter().map(Observer::Namespace));
    }
    let mut labels = HashSet::new();
    observers.retain(|observer| labels.insert(observer.label().to_owned()));

    let cluster = selection.into_cluster(args.lab.as_deref())?;
    let notes = validate_members(&cluster, args.wait.is_some())?;
    from.iter().try_for_each(|name| cluster.target(name).map(drop))?;
    out::notes(&notes);
    show(
        args,
        json,
        || check_health(&cluster, &observers, args.timeout),
        |snapshot| stateful_set_deadlock(&cluster, snapshot),
    )
}

/// Reads the member list for every check, because members may start, join or leave during `--wait` and `--watch`.
fn of_etcd_url(
    selection: &Selection,
    url: &PeerSpec,
    others: &[PeerSpec],
    args: &QuorumArgs,
    json: bool,
) -> Result<ExitCode> {
    let Host::Etcd { endpoint, which } = &url.host else {
        bail!(Usage(format!("{} is not an etcd URL; use etcd://HOST:PORT with a member's client port", url.text)));
    };
    let mut contacts = vec![endpoint.as_str()];
    for other in others {
        contacts.push(further_endpoint(other, *which)?);
    }
    let target = selection.targets()?.into_single("quorum etcd://")?;
    let mut etcd = EtcdCluster::discover_any(&target.ns, &contacts)?;
    let (mut ids, observers) = (etcd.select(*which)?, [Observer::Namespace(target.try_clone()?)]);
    let mut is_first_check = true;
    let check = || {
        if !is_first_check {
            etcd.refresh(args.timeout);
        }
        is_first_check = false;
        // Roles are selected only once, because there is no leader during an election.
        if matches!(which, Members::All | Members::Others) {
            ids = etcd.select(*which)?;
        }
        check_health(&Cluster::new(etcd.nodes(&ids).0, OtherNames::Rejected), &observers, args.timeout)
    };
    show(args, json, check, |_| None)
}

/// Returns the `HOST:PORT` of an endpoint after the first, whose URL selects the members `selected`.
fn further_endpoint(peer: &PeerSpec, selected: Members) -> Result<&str, Usage> {
    match (&peer.host, peer.ports) {
        _ if selected == Members::Others => Err(Usage("?others needs a single etcd endpoint".into())),
        (Host::Etcd { endpoint, which }, _) if *which == selected => Ok(endpoint),
        (Host::Etcd { .. }, _) => Err(Usage(format!("{}: all endpoints must have the same selector", peer.text))),
        (_, Some(ports)) if ports.first == ports.last => Ok(&peer.text),
        _ => Err(Usage(format!("{} is not an etcd endpoint; use HOST:PORT with a member's client port", peer.text))),
    }
}

fn show(
    args: &QuorumArgs,
    json: bool,
    mut check: impl FnMut() -> Result<Snapshot>,
    deadlock: impl Fn(&Snapshot) -> Option<String>,
) -> Result<ExitCode> {
    if args.wait.is_some() {
        return report(args.wait, check, deadlock)?.print(json);
    }
    out::watch(args.watch, json, || Ok((Some(report(None, &mut check, &deadlock)?), Vec::new())))
}

/// Checks once, or until every voter has a quorum. The exit code is 3 if that takes longer than `wait`.
pub(super) fn report(
    wait: Option<Duration>,
    check: impl FnMut() -> Result<Snapshot>,
    deadlock: impl Fn(&Snapshot) -> Option<String>,
) -> Result<Outcome> {
    let is_done = |snapshot: &Snapshot| wait.is_none() || snapshot.is_healthy();
    let snapshot = poll_health(wait.unwrap_or_default(), check, is_done)?;
    let mut outcome = Outcome::new(text(&snapshot), document(&snapshot));
    if let Some(deadlock) = deadlock(&snapshot) {
        outcome.text = format!("{}{deadlock}\n", outcome.text);
        outcome.document["deadlock"] = deadlock.into();
    }
    if !is_done(&snapshot) {
        outcome.text.push_str("timed out: not every voter has a quorum\n");
        outcome.code = 3;
    }
    Ok(outcome)
}

/// The fields are listed in `docs/json.md`.
fn document(snapshot: &Snapshot) -> Value {
    json!({
        "format": out::FORMAT,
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
        if view.is_voter() { view.node.clone() } else { format!("{} (non-voter)", view.node) },
        view.from.clone().unwrap_or_else(|| "itself".into()),
        live(&answer.live),
        view.able.as_ref().map(able).unwrap_or_default(),
        quorum(&answer.quorum, &answer.live),
        answer.leader.clone().unwrap_or_default(),
        answer.term.map(|term| term.to_string()).unwrap_or_default(),
    ]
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
