//! The health checks that accompany a drill. They are the evidence for the failures that no rule on the service's side
//! can count, and they tell when `--always` has to hold.

use std::sync::Mutex;
use std::time::{Duration, Instant};

use super::plan::Effect;
use crate::cleanup::cancel::CancelToken;
use crate::cluster::Snapshot;
use crate::drill::lab::Etcd;
use crate::linux::thread::lock;

const MIN_PAUSE: Duration = Duration::from_millis(400);
/// While nothing changes, the checks would be a large part of a job's CPU time.
const STEADY_PAUSE: Duration = Duration::from_secs(1);
const MAX_PAUSE: Duration = Duration::from_secs(3);
/// On a slow machine the checks would starve the service, so the pause is this many times as long as a check.
const PAUSE_FACTOR: u32 = 5;

#[derive(Default)]
pub(crate) struct HealthLog(Mutex<Vec<HealthCheck>>);

/// What one check of all members has found.
#[derive(Clone)]
struct HealthCheck {
    start: Instant,
    end: Instant,
    /// The leader with its term. `None` unless a member has a quorum.
    leadership: Option<(String, Option<u64>)>,
    is_healthy: bool,
    with_quorum: Vec<String>,
    /// The members that respond, and are known to have no quorum.
    isolated: Vec<String>,
    down: Vec<String>,
    summary: String,
}

/// Fills the log until `stop` is cancelled.
pub(crate) fn watch_health(etcd: &Etcd, log: &HealthLog, stop: &CancelToken) {
    let first_start = Instant::now();
    loop {
        let start = Instant::now();
        let check = match etcd.check_health() {
            Ok(snapshot) => HealthCheck::of(start, &snapshot),
            Err(error) => HealthCheck::unknown(start, format!("{error:#}")),
        };
        // A check of an unhealthy cluster mostly waits for timeouts, which costs nothing.
        let work = if check.is_healthy { start.elapsed() } else { Duration::ZERO };
        lock(&log.0).push(check);
        let shortest = if log.steady_leader(first_start).is_some() { STEADY_PAUSE } else { MIN_PAUSE };
        if !stop.sleep((work * PAUSE_FACTOR).clamp(shortest, MAX_PAUSE)) {
            return;
        }
    }
}

/// A voter whose quorum is unknown usually has a wrong setting, so this adds the reason.
fn summarize(snapshot: &Snapshot) -> String {
    let unknown = snapshot.views.iter().find(|view| view.is_voter() && view.quorum().is_none());
    match unknown {
        Some(view) => format!("{} ({}: {})", snapshot.summary(), view.node, view.reason().unwrap_or_default()),
        None => snapshot.summary(),
    }
}

impl HealthCheck {
    fn of(start: Instant, snapshot: &Snapshot) -> Self {
        let views = &snapshot.views;
        let isolated = views.iter().filter(|view| view.is_live_without_quorum());
        Self {
            start,
            end: Instant::now(),
            leadership: snapshot.leader().map(|leader| (leader.to_owned(), snapshot.term())),
            is_healthy: snapshot.is_healthy(),
            with_quorum: snapshot.with_quorum().into_iter().map(str::to_owned).collect(),
            isolated: isolated.map(|view| view.node.clone()).collect(),
            down: views.iter().filter(|view| view.live() == Some(false)).map(|view| view.node.clone()).collect(),
            summary: summarize(snapshot),
        }
    }

    fn unknown(start: Instant, summary: String) -> Self {
        Self {
            start,
            end: Instant::now(),
            leadership: None,
            is_healthy: false,
            with_quorum: Vec::new(),
            isolated: Vec::new(),
            down: Vec::new(),
            summary,
        }
    }

    fn is_back(&self, effect: Effect, victim: &String) -> bool {
        let must_be_down = matches!(effect, Effect::Down | Effect::MajorityDown);
        self.with_quorum.contains(victim) || (must_be_down && self.isolated.contains(victim))
    }

    fn shows(&self, effect: Effect, victim: &String) -> bool {
        let has_other_leader = self.leadership.as_ref().is_some_and(|(leader, _)| leader != victim);
        match effect {
            Effect::Isolated => has_other_leader && self.isolated.contains(victim),
            Effect::Deposed => has_other_leader && !self.with_quorum.contains(victim),
            Effect::Down => self.down.contains(victim),
            Effect::MajorityDown => {
                self.down.contains(victim) && self.with_quorum.is_empty() && !self.isolated.is_empty()
            }
            Effect::Blocked | Effect::Flapping | Effect::Rolling => false,
        }
    }
}

impl HealthLog {
    /// What the latest check has found.
    pub(crate) fn summary(&self) -> String {
        lock(&self.0).last().map_or("no health check has ended".into(), |check| check.summary.clone())
    }

    pub(crate) fn leader(&self) -> Option<String> {
        let (leader, _) = lock(&self.0).last()?.leadership.clone()?;
        Some(leader)
    }

    /// The leader, if the last two checks began after `since` and found all members healthy under it.
    pub(crate) fn steady_leader(&self, since: Instant) -> Option<String> {
        let checks = lock(&self.0);
        let [.., earlier, latest] = &checks[..] else { return None };
        let is_steady = earlier.start > since && earlier.is_healthy && latest.is_healthy;
        let (leader, _) = latest.leadership.as_ref()?;
        if !is_steady || earlier.leadership != latest.leadership {
            return None;
        }
        Some(leader.clone())
    }

    /// The end of the first check that began after `since` and found a quorum.
    pub(crate) fn quorum_found(&self, since: Instant) -> Option<Instant> {
        lock(&self.0).iter().find(|check| check.start > since && check.leadership.is_some()).map(|check| check.end)
    }

    /// The end of the first check after `since` that showed the failure. `None` if a victim was back later.
    pub(crate) fn confirmation(&self, effect: Effect, victims: &[String], since: Instant) -> Option<Instant> {
        let checks = lock(&self.0);
        let later = &checks[checks.partition_point(|check| check.start < since)..];
        let first = later.iter().position(|check| victims.iter().all(|victim| check.shows(effect, victim)))?;
        let has_lasted = !later[first..].iter().any(|check| victims.iter().any(|victim| check.is_back(effect, victim)));
        has_lasted.then_some(later[first].end)
    }

    /// Whether the cluster has a quorum now, but has lacked one or changed its leader since the check before `since`.
    pub(crate) fn has_regained_quorum(&self, since: Instant) -> bool {
        let checks = lock(&self.0);
        let first = checks.partition_point(|check| check.end <= since).saturating_sub(1);
        let Some((latest, earlier)) = checks[first..].split_last() else { return false };
        latest.leadership.is_some() && earlier.iter().any(|check| check.leadership != latest.leadership)
    }

    /// Whether one leader kept its quorum from a check before `start` to a check after `end`. `None` until that later
    /// check has ended.
    pub(crate) fn had_quorum(&self, start: Instant, end: Instant) -> Option<bool> {
        let checks = lock(&self.0);
        let first = checks.partition_point(|check| check.end <= start).saturating_sub(1);
        let last = checks.partition_point(|check| check.start < end);
        let around = checks.get(first..=last)?;
        Some(around.iter().all(|check| check.leadership.is_some() && check.leadership == around[0].leadership))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One check per second, which takes 100 ms. Each is the leader's digit, followed by the members with a quorum, and
    /// after a `/` those that respond without one.
    fn log(zero: Instant, checks: &[&str]) -> HealthLog {
        let names = |digits: &str| digits.chars().map(String::from).collect::<Vec<_>>();
        let check = |(second, text): (u64, &&str)| {
            let (with_quorum, isolated) = text[1..].split_once('/').unwrap_or((&text[1..], ""));
            let start = zero + Duration::from_secs(second);
            HealthCheck {
                start,
                end: start + Duration::from_millis(100),
                leadership: if text.starts_with('-') { None } else { Some((text[..1].to_owned(), None)) },
                is_healthy: with_quorum.len() == 3,
                with_quorum: names(with_quorum),
                isolated: names(isolated),
                down: names("123").into_iter().filter(|name| !text.contains(name)).collect(),
                summary: String::new(),
            }
        };
        HealthLog(Mutex::new((1..).zip(checks).map(check).collect()))
    }

    #[test]
    fn a_failure_is_confirmed_only_if_it_is_seen_and_lasts() {
        let zero = Instant::now();
        for (effect, checks, is_confirmed) in [
            (Effect::Isolated, &["1123", "-/123", "223/1"][..], true),
            (Effect::Isolated, &["1123", "1123"], false),
            (Effect::Isolated, &["223"], false),
            (Effect::Isolated, &["-/123"], false),
            (Effect::Isolated, &["223/1", "2123"], false),
            (Effect::Deposed, &["-/23", "223"], true),
            (Effect::Deposed, &["-/23"], false),
            (Effect::Deposed, &["2123"], false),
            (Effect::MajorityDown, &["-/3"], true),
            (Effect::MajorityDown, &["223"], false),
            (Effect::MajorityDown, &["-"], false),
            (Effect::Down, &["-"], true),
            (Effect::Down, &["-/2"], false),
            (Effect::Down, &["-", "-/2"], false),
        ] {
            let victims = if effect == Effect::Down { vec!["1".into(), "2".into()] } else { vec!["1".into()] };
            let confirmation = log(zero, checks).confirmation(effect, &victims, zero);
            assert_eq!(confirmation.is_some(), is_confirmed, "{effect:?} {checks:?}");
        }
    }

    #[test]
    fn a_run_had_a_quorum_only_between_checks_that_agree_on_the_leader() {
        let zero = Instant::now();
        let at = |ms| zero + Duration::from_millis(ms);
        for (checks, had_quorum) in [
            (&["1123", "112", "-"][..], Some(true)),
            (&["1123", "223"], Some(false)),
            (&["-", "1123"], Some(false)),
            (&["1123", "-/123"], Some(false)),
            (&["1123"], None),
        ] {
            assert_eq!(log(zero, checks).had_quorum(at(1300), at(1600)), had_quorum, "{checks:?}");
        }
    }

    #[test]
    fn a_quorum_is_regained_only_after_it_was_lost() {
        let zero = Instant::now();
        for (checks, is_regained) in [
            (&["1123", "223"][..], true),
            (&["1123", "-", "1123"], true),
            (&["1123", "-"], false),
            (&["1123", "112/3"], false),
            (&[], false),
        ] {
            let since = zero + Duration::from_millis(1500);
            assert_eq!(log(zero, checks).has_regained_quorum(since), is_regained, "{checks:?}");
        }
    }

    #[test]
    fn a_steady_cluster_has_kept_its_leader_and_all_members() {
        let zero = Instant::now();
        for (checks, leader) in [
            (&["-", "2123", "2123"][..], Some("2")),
            (&["1123", "2123"], None),
            (&["223", "2123"], None),
            (&["2123"], None),
        ] {
            assert_eq!(log(zero, checks).steady_leader(zero).as_deref(), leader, "{checks:?}");
        }
    }
}
