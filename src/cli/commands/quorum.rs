//! `playdead quorum`.

use anyhow::{Result, bail};

use crate::cli::args::{QuorumArgs, TlsArgs, entries};
use crate::cli::selection::Selection;
use crate::cli::{out, privileges};
use crate::cluster::{Node, Snapshot, stateful_set_deadlock};
use crate::error::{Exit, Usage};
use crate::fault::{Host, Members, PeerSpec};
use crate::ops::{Credentials, EtcdMembers, HealthRequest, QuorumReport, TargetSelector};
use crate::render::quorum::render;

pub(in crate::cli) fn run(selection: Selection, args: &QuorumArgs, json: bool) -> Result<Exit> {
    if let [url, others @ ..] = &entries(&args.endpoints)[..] {
        return of_etcd_url(&selection, url, others, args, json);
    }
    if args.tls != TlsArgs::default() && !args.place.kube.is_given() {
        bail!(Usage(
            "--cacert, --cert and --key apply only to etcd://HOST:PORT and --kube; for nodes, set them in the nodes file".into()
        ));
    }
    let from = selection.cluster.expand_groups(&args.from);
    let selectors = selection.selectors.clone();
    let cluster = selection.into_cluster(args.lab.as_deref())?;
    let observers = from.iter().cloned().map(TargetSelector::Node).collect();
    let entered = [selectors.clone(), observers, privileges::local_nodes(&cluster, Node::is_member)].concat();
    let executor = privileges::for_entering(&cluster, &entered, Credentials { of_nodes: true, of_etcd_urls: false })?;
    let request =
        HealthRequest { from, selectors, needs_quorum: args.wait.is_some(), timeout: args.timeout, etcd: None };
    let (mut watch, notes) = executor.watch_health(request)?;
    out::notes(&notes);
    show(args, json, || watch.check(), |snapshot| stateful_set_deadlock(&cluster, snapshot))
}

fn of_etcd_url(
    selection: &Selection,
    url: &PeerSpec,
    others: &[PeerSpec],
    args: &QuorumArgs,
    json: bool,
) -> Result<Exit> {
    let Host::Etcd { endpoint, which } = &url.host else {
        bail!(Usage(format!("{} is not an etcd URL; use etcd://HOST:PORT with a member's client port", url.text)));
    };
    let mut contacts = vec![endpoint.clone()];
    for other in others {
        contacts.push(further_endpoint(other, *which)?.to_owned());
    }
    let Selection { cluster, selectors, .. } = selection;
    let executor = privileges::for_entering(cluster, selectors, Credentials { of_nodes: false, of_etcd_urls: true })?;
    let request = HealthRequest {
        from: Vec::new(),
        selectors: selectors.clone(),
        needs_quorum: true,
        timeout: args.timeout,
        etcd: Some(EtcdMembers { contacts, which: *which }),
    };
    let (mut watch, _) = executor.watch_health(request)?;
    show(args, json, || watch.check(), |_| None)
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
) -> Result<Exit> {
    if args.wait.is_some() {
        return render(&QuorumReport::poll(args.wait, args.strict, check, deadlock)?).print(json);
    }
    out::watch(args.watch, json, || {
        Ok((Some(render(&QuorumReport::poll(None, args.strict, &mut check, &deadlock)?)), Vec::new()))
    })
}
