//! Checks every member from its own namespace and from each observer.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};

use super::cross_check::discard_forwarded_answers;
use super::member::HealthQuery;
use super::replication::{discard_disconnected_replicas, is_stalled};
use super::snapshot::Snapshot;
use super::vitals::Vitals;
use super::{command, member, udp};
use crate::cluster::check::{Access, Answer, Check, Evidence, Live, Question, Quorum};
use crate::cluster::node::Node;
use crate::cluster::resolve::{Cluster, Presence, ResolvedNode};
use crate::cluster::view::{PeerReachability, View};
use crate::error::{Missing, NotRunning, Usage, is_of};
use crate::fault::in_place;
use crate::inject::NetnsTarget;
use crate::linux::netns::NetNs;
use crate::linux::thread::at_once;
use crate::session::REPLY_TIMEOUT;

/// The default time limit of each request. A member with a quorum answers in milliseconds.
pub(crate) const HEALTH_TIMEOUT: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// A namespace from which all members are checked.
pub(crate) enum Observer {
    Node(String),
    Namespace(NetnsTarget),
}

impl Observer {
    pub(crate) fn label(&self) -> &str {
        match self {
            Self::Node(name) => name,
            Self::Namespace(target) => &target.label,
        }
    }

    pub(super) fn open(&self, cluster: &Cluster) -> Result<NetnsTarget> {
        match self {
            Self::Node(name) => cluster.target(name),
            Self::Namespace(target) if target.ns.is_still_at_path() => target.try_clone(),
            Self::Namespace(target) => target.origin.open(),
        }
    }
}

/// Reports mistakes in the members before the first check, and returns notes about names that may be mistyped.
pub(crate) fn validate_members(cluster: &Cluster, needs_quorum: bool) -> Result<Vec<String>> {
    cluster.require_members()?;
    if needs_quorum {
        for member in cluster.possible_voters() {
            member.require(Question::Quorum).map_err(Usage)?;
        }
    }
    let note = |ResolvedNode { node, state, .. }| match state {
        // In a test that expects no quorum, a mistyped name would pass.
        Presence::NotRunning(NotRunning { text, exists: false })
            if node.file.is_none() && node.container().is_some() =>
        {
            Some(Err(Usage(text).into()))
        }
        Presence::NotRunning(NotRunning { text, exists: false }) => Some(Ok(format!("node {}: {text}", node.name))),
        _ => None,
    };
    cluster.validate(Node::is_member)?.into_iter().filter_map(note).collect()
}

/// Resolves and checks all members. Fails only if playdead itself lacks something; a member's failure is an answer.
pub(crate) fn check_health(
    evidence: Evidence,
    cluster: &Cluster,
    observers: &[Observer],
    timeout: Duration,
) -> Result<Snapshot> {
    let start = Instant::now();
    let check = || check_once(evidence, cluster, observers, timeout);
    let first = check()?;
    let has_stalled_replica = |later: &Snapshot| later.views.iter().any(|view| is_stalled(&first, view));
    // Compared with itself, every replica that is behind has made no progress.
    let has_lagging_replica = has_stalled_replica(&first);
    if evidence == Evidence::Passive || !has_lagging_replica {
        return Ok(first);
    }

    // Under load, a working replica is also behind its leader. It differs from a stalled one only by its progress.
    let mut last = poll_health(timeout, check, |later| !has_stalled_replica(later))?;
    for view in last.views.iter_mut().filter(|view| is_stalled(&first, view)) {
        let seconds = timeout.as_secs_f64();
        view.answer.quorum = Quorum::No(format!("the replica is behind, and received no WAL within {seconds:.1} s"));
    }
    Ok(Snapshot { took: start.elapsed(), ..last })
}

fn check_once(evidence: Evidence, cluster: &Cluster, observers: &[Observer], timeout: Duration) -> Result<Snapshot> {
    let start = Instant::now();
    if observers.is_empty() && !cluster.has_located_member() {
        bail!("no members to check; set `check` and one of netns, pid, container, pod, node or via on each member");
    }
    // The leader may be a node without a check, as with Redis Sentinel. Remote ones are not worth a login.
    let mut resolved =
        cluster.resolve(|node| node.is_member() || node.via().is_none() || !node.addresses.is_empty())?;
    for one in &mut resolved {
        one.node.access = cluster.access(&one.node.name)?;
        if one.node.is_member()
            && one.node.is_local()
            && matches!(&one.state, Presence::Unknown(error) if is_of::<Missing>(error))
        {
            one.require_running()?;
        }
        if matches!(one.state, Presence::NotRunning(_)) {
            // Another container may have taken over its address.
            one.node.addresses.clear();
        }
    }
    let nodes: Vec<_> = resolved.iter().map(|one| one.node.clone()).collect();
    resolved.retain(|one| one.node.is_member());
    let neighbour = resolved.iter().find_map(ResolvedNode::target);
    let round = &Round {
        cluster,
        neighbour,
        members: resolved.iter().map(|one| one.node.clone()).collect(),
        timeout,
        evidence,
    };
    let observers: Vec<_> = observers.iter().map(|observer| (observer.label(), observer.open(cluster))).collect();

    let own = resolved.iter().filter(|member| member.node.location.is_some() || observers.is_empty());
    let observed = observers.iter().flat_map(|observer| resolved.iter().map(move |member| (member, Some(observer))));
    let tasks = own.map(|member| (member, None)).chain(observed).map(|(member, observer)| {
        move || match observer {
            None => round.own_view(member),
            Some((label, target)) => Ok(round.view(member, Some(label), round.observe(member, target)?)),
        }
    });
    let mut views = at_once(tasks.collect()).into_iter().collect::<Result<Vec<_>>>()?;
    discard_forwarded_answers(&mut views, &nodes);
    udp::discard_tcp_failures(&mut views, &nodes);
    mark_removed_members(&mut views, &nodes, cluster)?;
    for view in &mut views {
        let id = cluster.remember_id(&view.node, view.answer.id.clone());
        // Until the next election, passive answers still name a leader that is down or died during its check.
        if evidence == Evidence::Passive {
            view.answer.id = id;
        }
    }
    let mut snapshot = Snapshot::new(views, &nodes, start.elapsed(), |name, voter| cluster.remember_voter(name, voter));
    discard_disconnected_replicas(&mut snapshot, &nodes);

    let is_unlocated = |one: &ResolvedNode| matches!(one.state, Presence::Unknown(_)) && one.node.addresses.is_empty();
    let has_doubtful_port = nodes
        .iter()
        .filter(|node| snapshot.is_voter(&node.name))
        .any(|node| node.port_evidence.is_peer_port_guessed || udp::is_udp_only(node, node.peer_port, &snapshot.views));
    for view in &mut snapshot.views {
        // A member whose address or port is unknown may be the one that is missing for a quorum.
        view.able.take_if(|able| !able.is_enough() && (has_doubtful_port || resolved.iter().any(is_unlocated)));
        log::debug!("{}", describe(view));
    }
    Ok(snapshot)
}

/// Checks the process of one member, without waiting for the others.
pub(crate) fn check_vitals(cluster: &Cluster, name: &str, timeout: Duration) -> Result<Vitals> {
    let is_unlocated = cluster.node(name)?.location.is_none();
    let mut resolved =
        cluster.resolve(|node| node.name == name || (is_unlocated && node.is_member() && node.is_local()))?;
    let position = resolved.iter().position(|one| one.node.name == name).context("unknown member")?;
    let mut member = resolved.remove(position);
    member.node.access = cluster.access(name)?;

    // The others may share its namespace. Without a peer port, they are not contacted.
    let mut members = vec![member.node.clone()];
    for other in cluster.members().filter(|other| other.name != name) {
        members.push(Node { peer_port: None, addresses: cluster.last_known_addresses(&other.name), ..other.clone() });
    }
    let evidence = if member.node.client_port.is_some() { Evidence::Passive } else { Evidence::Active };
    let neighbour = resolved.iter().find_map(ResolvedNode::target);
    Round { cluster, neighbour, members, timeout, evidence }.vitals(&member)
}

fn mark_removed_members(views: &mut [View], nodes: &[Node], cluster: &Cluster) -> Result<()> {
    for node in nodes {
        let is_removed = cluster.with_membership(&node.name, |membership| {
            membership.update(node, views, nodes);
            membership.is_removed
        })?;
        for view in views.iter_mut().filter(|view| view.node == node.name) {
            view.answer.is_removed = is_removed;
        }
    }
    Ok(())
}

/// Repeats `check` until `is_done` or until `limit` has passed, and returns the last snapshot.
pub(crate) fn poll_health(
    limit: Duration,
    mut check: impl FnMut() -> Result<Snapshot>,
    is_done: impl Fn(&Snapshot) -> bool,
) -> Result<Snapshot> {
    let start = Instant::now();
    loop {
        let snapshot = check()?;
        if is_done(&snapshot) || start.elapsed() > limit {
            return Ok(snapshot);
        }
        thread::sleep(POLL_INTERVAL);
    }
}

/// Formats a health check result for `-v`.
fn describe(view: &View) -> String {
    let word = |answer: Option<bool>| answer.map_or("unknown", |yes| if yes { "yes" } else { "no" });
    let live = word(view.live());
    let quorum = word(view.quorum());
    let observer = view.from.as_deref().map_or_default(|label| format!(" (checked {})", in_place(label)));
    let reason = view.reason().map_or_default(|reason| format!(" ({reason})"));
    let leader = view.answer.leader.as_deref().unwrap_or("unknown");
    let term = view.answer.term.map_or_default(|term| format!(", term {term}"));
    format!("{}{observer}: live {live}, quorum {quorum}{reason}, leader {leader}{term}", view.node)
}

fn not_running() -> Answer {
    Answer { listeners: Some(Vec::new()), ..Answer::down("not running".into()) }
}

struct Round<'a> {
    cluster: &'a Cluster,
    /// The namespace of any running member on this host.
    neighbour: Option<&'a NetnsTarget>,
    members: Vec<Node>,
    timeout: Duration,
    evidence: Evidence,
}

impl Round<'_> {
    fn view(&self, member: &ResolvedNode, from: Option<&str>, answer: Answer) -> View {
        let evidence = member.node.check.as_ref().map_or(self.evidence, |check| check.evidence(self.evidence));
        View {
            node: member.node.name.clone(),
            from: from.map(str::to_owned),
            answer: Answer { evidence, ..answer },
            able: None,
        }
    }

    fn own_view(&self, member: &ResolvedNode) -> Result<View> {
        let unknown = |reason: String| self.view(member, None, Answer::unknown(reason));
        Ok(match &member.state {
            Presence::Local(target) => {
                member::own_view(&member.node, &target.ns, &member.facts, &self.members, self.timeout, self.evidence)?
            }
            Presence::Elsewhere if member.node.via().is_none() => {
                self.view(member, None, self.confirm_from_outside(&member.node)?)
            }
            Presence::Elsewhere => self.remote_view(&member.node).unwrap_or_else(|error| unknown(format!("{error:#}"))),
            Presence::NotRunning(_) => {
                View { able: Some(PeerReachability::default()), ..self.view(member, None, not_running()) }
            }
            Presence::Unknown(error) => unknown(format!("{error:#}")),
        })
    }

    fn observe(&self, member: &ResolvedNode, observer: &Result<NetnsTarget>) -> Result<Answer> {
        let has_no_address = member.node.addresses.is_empty();
        Ok(match (&member.state, observer) {
            (_, Err(error)) => Answer::unknown(format!("{error:#}")),
            (Presence::NotRunning(_), _) => not_running(),
            (Presence::Unknown(error), _) if has_no_address => Answer::unknown(format!("{error:#}")),
            _ if has_no_address && !member.facts.detected().is_empty() => {
                Answer::unknown("the node has no unique address; set `addresses`".into())
            }
            (_, Ok(from)) => {
                let server_ns = member.target().map(|target| &target.ns);
                let answer = member::observe(&member.node, &from.ns, server_ns, self.timeout, self.evidence)?;
                member::distrust_old_addresses(answer, &member.node, &member.facts)
            }
        })
    }

    fn vitals(&self, member: &ResolvedNode) -> Result<Vitals> {
        let node = &member.node;
        if node.is_local() {
            return Ok(Vitals::of(&self.own_view(member)?.answer));
        }
        if node.via().is_some() {
            match self.remote_view(node) {
                Ok(view) => return Ok(Vitals::of(&view.answer)),
                // The command is meant for that host.
                Err(_) if node.client_port.is_none() => return Ok(Vitals::default()),
                // A kill may take down the whole host.
                Err(error) => log::debug!("checking node {} from outside: {error:#}", node.name),
            }
        }
        // Silence is the only evidence from outside, so a brief one is not enough.
        let patient = Round { members: Vec::new(), timeout: self.timeout.max(HEALTH_TIMEOUT), ..*self };
        let responds = Vitals::of(&patient.observe_from_outside(node)?).responds == Some(true);
        Ok(Vitals { responds: Some(responds), listeners: None })
    }

    fn observe_from_outside(&self, node: &Node) -> Result<Answer> {
        let here = NetNs::current()?;
        member::observe(node, self.neighbour.map_or(&here, |target| &target.ns), None, self.timeout, self.evidence)
    }

    /// Checks a member that has only addresses. A negative answer may be caused by the path, so it is unknown.
    fn confirm_from_outside(&self, node: &Node) -> Result<Answer> {
        let mut answer = self.observe_from_outside(node)?;
        let explain = |reason| format!("{reason} (checked from outside, because the node has only `addresses`)");
        if let Live::No(reason) = answer.live {
            answer.live = Live::Unknown(explain(reason));
        }
        if let Quorum::No(reason) = answer.quorum {
            answer.quorum = Quorum::Unknown(explain(reason));
        }
        Ok(answer)
    }

    /// A session runs no commands, so a check command gets its own login.
    fn remote_view(&self, node: &Node) -> Result<View> {
        let mut members = self.members.clone();
        // A host gets only its own keys and passwords.
        for member in members.iter_mut().filter(|member| member.name != node.name || node.check_command().is_some()) {
            member.check = Some(Check::Tcp);
            member.access = Access::default();
        }
        let query = HealthQuery { itself: node.name.clone(), members, timeout: self.timeout, evidence: self.evidence };
        // Two requests of a check may time out in turn.
        let mut view: View = self.cluster.pool(node)?.call(node, &query, 2 * self.timeout + REPLY_TIMEOUT)?;
        if let Some(text) = node.check_command() {
            view.answer.quorum = command::quorum(node, text, self.timeout + REPLY_TIMEOUT, self.evidence);
            view.answer.evidence = self.evidence;
        }
        Ok(view)
    }
}
