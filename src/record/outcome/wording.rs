//! The result, code and prose of each outcome.

use std::fmt;
use std::time::Duration;

use super::conclusion::{
    Conclusion, PAUSED, failed, nonzero_seconds, passed, seconds, skipped, untested, untested_by_client,
};
use super::{Breach, CacheSign, Cause, CheckKind, Lapse, Note, Outcome, Shortage};

const WRITE_AND_WAIT: &str = "use a --request that needs etcd, such as a script that writes a key with etcdctl and waits until the service shows it";
const MOVE_TO_SETUP: &str =
    "if the start script exited, the program itself was not tested; move the commands that need etcd to --setup";
const RUN_TWICE: &str =
    "the start script must work a second time, with the keys and files of its first run; move one-time work to --setup";
/// Maximum number of leases that a note names.
const MAX_LEASES: usize = 3;
const OWN_CLOCK: &str = "time the lease locally; if it cannot be renewed, release its locks before it expires, and \
                         acquire them again after reconnecting";

impl Outcome {
    #[expect(clippy::too_many_lines, reason = "a table with one arm for each outcome")]
    pub(crate) fn conclude(&self, victims: &str) -> Conclusion {
        match self {
            Self::OfPair(conclusion) => conclusion.clone(),
            Self::Worked => passed(""),
            Self::FailedOver(after) => passed(format!("failover after {}", seconds(*after))),
            Self::KeptWorking(gap) => passed(format!("longest gap {}", seconds(*gap))),
            Self::WorkedOffline => passed("worked without etcd"),
            Self::Recovered(after) => passed(format!("recovered after {}", seconds(*after))),
            Self::Started(after) => passed(format!("started in {}", seconds(*after))),
            Self::Restarted { is_start: false } => passed("after a restart"),
            Self::Restarted { is_start: true } => passed("after a restart").hint(MOVE_TO_SETUP),
            Self::NotUsed => skipped("not-used", "the service did not use it"),
            Self::VolatileData(member) => skipped("volatile-data", "would erase the cluster's data")
                .hint(format!("{member}; to kill it anyway, name this round in --kinds")),
            Self::WatchesOwnKeys => skipped("catch-up-unproven", "watches its own keys")
                .hint("if other programs also write a watched key, make --request write that key and wait for it"),

            Self::Exited { when, exit } => failed("exited", "exited")
                .reason(format!("{when}, the service {exit}"))
                .hint("keep retrying instead of exiting, or use --allow-restart if a supervisor restarts the service"),
            Self::CheckFailed { when, check, message, has_lost_keys } => failed("check-failed", format!("{} failed", check.option()))
                .reason(format!("{when}, {} failed: {message}", check.option()))
                .hint(check_hint(*check, *has_lost_keys)),
            Self::Disrupted { breach, limit, cause, late_failover, stuck } => Conclusion {
                reasons: breach_reason(breach, *limit, victims).into_iter().chain(stuck.clone()).collect(),
                hint: Some(cause_hint(cause)),
                ..failed(breach_code(breach), disruption_summary(breach, cause, *late_failover, victims))
            },
            Self::NotRecovered { lapse, limit, cause } => {
                failed("not-recovered", "did not recover in time").reason(lapse_reason(lapse, *limit)).hint(cause_hint(cause))
            }
            Self::Endured(count) => passed(format!("works after {count} brief failures")),
            Self::FailsAlone(round) => skipped("fails-alone", format!("{round} did not pass either")),
            Self::WornOut { failures, damage } => failed("worn-out", format!("broke after {}", failures.last().unwrap_or(&"")))
                .reason(format!("one run of the service went through {}; then {damage}", failures.join(", ")))
                .hint("the damage builds up over several failures; with --jobs 1, one copy goes through all rounds"),
            Self::LateDamage { round, damage } => failed("late-damage", format!("broke after {round}"))
                .reason(format!("between {round} and this round's fault, {damage}"))
                .hint("the damage appeared late; to see it in the round that caused it, increase --settle"),

            Self::Inconclusive { reasons, hint } => {
                Conclusion { reasons: reasons.clone(), hint: hint.clone(), ..untested("inconclusive", "inconclusive") }
            }
            Self::NotConfirmed(health) => untested("not-confirmed", "the failure was not confirmed")
                .reason(format!("the health checks did not confirm the failure: {health}")),
            Self::NotStaged(error) => untested("not-staged", "drill could not stage the failure")
                .reason(error)
                .hint("this says nothing about the service; repeat the round with --kinds"),
            Self::UnknownAddress(server) => untested("unknown-address", "reached an unknown address")
                .reason(format!("the service was connected to {server}, which is not a known address of a member"))
                .hint(format!("add that address to its member in a nodes file; if it is another cluster, add --except {server}")),
            Self::NotAffected { .. } => untested("not-affected", "the failure did not affect the service")
                .reason(format!("the service did not use {victims} during the failure"))
                .hint(WRITE_AND_WAIT),
            Self::Cached(sign) => {
                untested_by_client("cached", "answered only from its cache").reason(cache_reason(sign, victims)).hint(WRITE_AND_WAIT)
            }
            Self::WatchesMissing(None) => untested_by_client("watches-missing", "its watch did not resume")
                .reason("the service's watch was not seen to resume, and --request does not test it (--allow-offline accepts that)")
                .hint(WRITE_AND_WAIT),
            Self::WatchesMissing(Some(shortage)) => missing("watches-missing", *shortage, "watches")
                .hint("open every watch again after an error, and make --request test each watch and each worker"),
            Self::NoEvents => untested_by_client("no-events", "its watches got no events")
                .reason(
                    "etcd sent no event to any watch after the heal, and --request did not notice (--allow-offline \
                     accepts that)",
                )
                .hint(WRITE_AND_WAIT),
            Self::WatchCancelled => untested_by_client("watch-cancelled", "etcd cancelled a watch")
                .reason(
                    "the service did not replace a watch that etcd cancelled at a compacted revision (--allow-offline \
                     accepts that)",
                )
                .hint("read the keys again, drop the deleted ones, and watch from the revision of that read"),
            Self::CatchUpUnproven => untested_by_client("catch-up-unproven", "may have missed changes")
                .reason("the request did not show that the service caught up after the outage")
                .hint(
                    "use a --request that writes a watched key and waits, with no timeout of its own, until the \
                     service shows the new value; if the service only holds a lock, use one that writes nothing and \
                     fails without the lock; --accept excuses this round",
                ),
            Self::LongLease => untested_by_client("long-lease", "a lease did not end")
                .reason("the service recovered, but did not have to register again")
                .hint("give the service a TTL of at most 60s in this test, or use a --down above the TTL; --accept \
                     long-outage excuses this round"),
            Self::MissedFirstWrite => untested_by_client("catch-up-unproven", "may have missed changes")
                .reason("the service did not show a value that the request wrote while it started")
                .hint("retry the first read until it succeeds; if the start script writes that key, move it to --setup"),
            Self::KeysMissing(shortage) => missing("keys-missing", *shortage, "keys with a lease")
                .hint("when a lease has expired, get a new one and write its keys again; make --request test them"),
            Self::EndlessConnect(time) => untested_by_client("endless-connect", "a connect did not time out")
                .reason(format!(
                    "a connect to {victims} waited for {}, and may block a part of the service",
                    seconds(*time)
                ))
                .hint("set a connect timeout; if no work waits for this connect, add --stuck-within 3m"),
            Self::CheckNotRun(check) => untested("check-not-run", "a check did not run")
                .reason(format!("{} gave no result while it had to succeed", check.option())),
            Self::Paused(time) => untested(PAUSED, "drill itself was paused")
                .reason(format!("drill itself was paused for {}, which could have decided this round", seconds(*time)))
                .hint("drill was stopped or the machine is overloaded; repeat the round with --kinds"),
            Self::Starved(time) => untested("starved", "the service was starved of CPU")
                .reason(format!("the service waited {} for a core, which could have decided this round", seconds(*time)))
                .hint("the machine is overloaded; repeat the round with --kinds"),
            Self::SharedFile(reason) => untested("shared-file", "jobs may have shared a file")
                .reason(format!("one copy could have answered for another, because {reason}"))
                .hint("repeat the round with --jobs 1"),
            Self::BrokenLab(damage) => untested("etcd-unhealthy", "the private cluster broke")
                .reason(damage)
                .hint("check the free memory and disk space, and repeat the round with --kinds"),

            Self::Unavailable(reason) => untested("unavailable", "not possible with this cluster").reason(reason),
            Self::LeaderIsLocal(leader) => untested("leader-is-local", "the leader is on this host")
                .reason(format!("the leader {leader} runs on the service's own host, which would fail too"))
                .hint("choose another leader with `etcdctl move-leader`, and repeat the round with --kinds"),
            Self::Unhealthy(health) => {
                untested("etcd-unhealthy", "etcd is not healthy").reason(format!("the cluster did not become steady: {health}"))
            }
            Self::Unsteady { last_error } => untested("unsteady", "unsteady before the fault").reason(format!(
                "in every attempt, the service had an error or changed members before the fault, or the leader \
                 changed; last error: {last_error}"
            )),
            Self::EtcdUnused { window, contacts } => untested("etcd-unused", "the service does not use etcd")
                .reason(format!(
                    "the service had no connection to any member for {}{}",
                    seconds(*window),
                    suffix("; ", contacts.as_ref())
                ))
                .hint(format!(
                    "{WRITE_AND_WAIT}; make the service connect to the members in $ETCD_ENDPOINTS, not to a default \
                     address or a proxy; if it uses etcd rarely, raise --max-gap and --down above the interval"
                )),
            Self::ServiceDown { since, was_restarted: true, error } => untested("service-down", "drill could not restart the service")
                .reason(format!("drill restarted the service after {since}, but it did not work: {error}"))
                .hint(RUN_TWICE),
            Self::ServiceDown { since, was_restarted: false, error } => untested("service-down", "the service is down")
                .reason(format!("the service has not worked since {since}: {error}"))
                .hint("restart the service, and select the remaining rounds with --kinds"),
            Self::StartsOnlyOnce(error) => untested_by_client("starts-only-once", "the service cannot be started twice")
                .reason(format!("a second start without a fault did not work: {error}"))
                .hint(format!("{RUN_TWICE}, or name the start rounds in --accept")),
            Self::NotStopped(error) => untested("not-stopped", "drill could not stop the service")
                .reason(error.clone())
                .hint("start the service directly, and not through sudo or a service manager"),
            Self::BrokenAfterRestart(error) => untested_by_client("broken-after-restart", "broken after a restart")
                .reason(format!("after a restart without a fault, the service watched etcd but did not work: {error}"))
                .hint("at each start, read all keys, and drop those that were deleted while the service was down"),
            Self::NeverTried(member) => untested("not-affected", "the failure did not affect the service")
                .reason(format!("in every start, the service worked without trying the dead member {member}"))
                .hint("give the service all members; a helper in the start script, such as etcdctl, does not count"),
            Self::NotRun => untested("not-run", "not run").reason("drill stopped early, because the service is down"),
        }
    }
}

impl fmt::Display for Note {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Flood { per_second } => {
                write!(f, "the service tried to reach etcd about {per_second} times a second; pause between attempts")
            }
            Self::LongLeases(leases) => {
                let mut names: Vec<_> =
                    leases.iter().take(MAX_LEASES).map(|(id, ttl)| format!("{id} (TTL {ttl:?})")).collect();
                if leases.len() > MAX_LEASES {
                    names.push(format!("and {} more", leases.len() - MAX_LEASES));
                }
                write!(f, "drill did not end the leases with a TTL above 60s: {}", names.join(", "))
            }
            Self::Spins { percent, usual_percent } => write!(
                f,
                "the service needed {percent}% of a core during the failure, compared with {usual_percent}% without \
                 a fault; look for a busy loop"
            ),
            Self::Grows { added_mib, usual_mib } => write!(
                f,
                "the service's memory grew by {added_mib} MiB during the failure (it used {usual_mib} MiB without a \
                 fault); look for a leak"
            ),
            Self::LedAfterResume { copy, length } => write!(
                f,
                "{copy} still led for {} after the freeze; fence the leader's writes, for example with a number that \
                 grows with each term, so that a former leader's writes are rejected",
                nonzero_seconds(*length)
            ),
            Self::LeftProcesses(copy) => write!(
                f,
                "{copy} exited and left processes running, which drill killed; if your supervisor does not kill them, \
                 run that supervisor in the start script"
            ),
            Self::TokenRejected => f.write_str("etcd rejected the service's token; log in again after that error"),
            Self::HiddenV2Keys => {
                f.write_str("drill cannot count or expire v2 keys whose path has a name that starts with _")
            }
        }
    }
}

fn suffix(separator: &str, text: Option<&String>) -> String {
    text.map_or_default(|text| format!("{separator}{text}"))
}

fn breach_code(breach: &Breach) -> &'static str {
    match breach {
        Breach::Gap(_) => "gap",
        Breach::LateError { .. } => "late-error",
        Breach::LongWaits { .. } => "long-waits",
        Breach::Stuck => "stuck",
    }
}

fn disruption_summary(breach: &Breach, cause: &Cause, late_failover: Option<Duration>, victims: &str) -> String {
    match (breach, cause, late_failover) {
        (Breach::LateError { keeps_returning: true, .. }, ..) => "errors kept returning".into(),
        (Breach::LongWaits { .. }, ..) => "long waits kept returning".into(),
        // With a stuck connection, the failover itself may have been in time.
        (.., Some(after)) if *breach != Breach::Stuck => format!("failover only after {}", seconds(after)),
        (_, Cause::NoTimeout { .. } | Cause::SlowKeepalive, _) => format!("stuck on {victims}"),
        (_, Cause::IgnoresLeader { .. } | Cause::Pinned, _) => format!("stayed on {victims}"),
        (_, Cause::NotReturned(members), _) => format!("has not returned to {}", members.join(", ")),
        (_, Cause::Silent, _) => "stopped using etcd".into(),
        (_, Cause::NeedsFirstMember, _) => "did not start in time".into(),
        _ => "did not work again in time".into(),
    }
}

/// `None` if the description of what is stuck says it all.
fn breach_reason(breach: &Breach, limit: Duration, victims: &str) -> Option<String> {
    let reason = match breach {
        Breach::Gap(gap) => format!("had no success for {:.2} s (--max-gap {limit:?})", gap.as_secs_f64()),
        Breach::LateError { after, message, .. } => {
            format!("still had an error after {} (--max-gap {limit:?}): {message}", seconds(*after))
        }
        Breach::LongWaits { count, threshold, last_end } => format!(
            "waited {count} times for over {} after contacting {victims}, the last time until {} into the failure \
             (--max-gap {limit:?})",
            seconds(*threshold),
            seconds(*last_end)
        ),
        Breach::Stuck => return None,
    };
    Some(reason)
}

fn lapse_reason(lapse: &Lapse, limit: Duration) -> String {
    match lapse {
        Lapse::NotWorking { after, last_success: Some(success), last_error } if success < after => {
            let error = suffix("; last error: ", last_error.as_ref());
            format!("worked {} after the heal, but no longer after {}{error}", seconds(*success), seconds(*after))
        }
        Lapse::NotWorking { after, last_error, .. } => {
            let error = suffix("; last error: ", last_error.as_ref());
            format!("did not work {} after the heal (--recover-within {limit:?}){error}", seconds(*after))
        }
        Lapse::Gap { length, limit } => {
            format!("after the heal, had no success for {} (--max-gap {limit:?})", seconds(*length))
        }
        Lapse::NoData { limit } => {
            format!("kept answering, but received no data from etcd within {limit:?} of the heal")
        }
        Lapse::Stuck(stuck) => format!("after the heal, {stuck}"),
    }
}

fn cache_reason(sign: &CacheSign, victims: &str) -> String {
    let sign = match sign {
        CacheSign::NoData(time) => format!("received no data from a healthy member for {}", seconds(*time)),
        CacheSign::NotMoved => format!("nothing shows that its work has moved away from {victims}"),
        CacheSign::LeftBehind(process) => format!("{process} received no data from a healthy member"),
    };
    format!("the service kept answering, but {sign} (--allow-offline accepts that)")
}

fn missing(code: &'static str, Shortage { found, expected, length }: Shortage, what: &str) -> Conclusion {
    untested_by_client(code, format!("{} of {expected} {what} missing", expected - found)).reason(format!(
        "the number of {what} on healthy members fell from {expected} to {found} for {}, and --request did not \
         notice (--allow-offline accepts that)",
        seconds(length)
    ))
}

fn check_hint(check: CheckKind, has_lost_keys: bool) -> String {
    match check {
        CheckKind::WhenAlone => format!("{OWN_CLOCK}; if the lease is longer than the limit, increase --max-gap"),
        CheckKind::Always if has_lost_keys => format!("a lease has ended; {OWN_CLOCK}"),
        CheckKind::Always => "check what the service does after an error from etcd, and when its lease expires".into(),
    }
}

fn cause_hint(cause: &Cause) -> String {
    let hint = match cause {
        Cause::IgnoresLeader { uses_v2: false } => {
            "a member without a quorum still answers keepalives; require a leader (WithRequireLeader in Go, the gRPC \
             metadata hasleader=true, or the header Grpc-Metadata-Hasleader: true for the JSON gateway), and switch \
             members after a timeout or an error"
        }
        Cause::IgnoresLeader { uses_v2: true } => {
            "a member without a quorum still serves old data; read with quorum=true, and switch members after a \
             timeout or an error"
        }
        Cause::NoTimeout { uses_v2: false } => {
            "give each request a deadline, and each watch a read timeout or a keepalive (in Go, DialKeepAliveTime \
             plus DialKeepAliveTimeout), all below the limit; then reconnect to another member; keep the keepalive \
             interval above 5s, or etcd closes an idle watch's connection (see docs/evidence/etcd-clients.md)"
        }
        Cause::NoTimeout { uses_v2: true } => {
            "give each request and each watch a deadline below the limit; then reconnect to another member"
        }
        Cause::SlowKeepalive => {
            "the service sends keepalives, but gives up too late; keep their interval plus timeout below the limit, \
             and the interval above 5s, or etcd closes an idle watch's connection (see docs/evidence/etcd-clients.md)"
        }
        Cause::KeepsTrying => {
            "the service keeps sending some requests to the failed member; avoid a member after an error or a timeout"
        }
        Cause::Silent => {
            "the service has stopped contacting etcd; look for a deadlock, a thread that has ended, or a long backoff"
        }
        Cause::NotReturned(_) => {
            "the service still avoids the members that failed earlier in this drill; shorten the delay before it \
             tries a member again"
        }
        Cause::GracefulStop => {
            "a member that shuts down closes its streams gracefully; reconnect when a stream ends, as after an error"
        }
        Cause::Compacted => {
            "when etcd cancels a watch because its revision is compacted, read all keys again and drop the deleted \
             ones; if a lease has expired, get a new one"
        }
        Cause::Restored => {
            "the service may expect a later revision or Raft term than the restored cluster has; restore with \
             `etcdutl snapshot restore --bump-revision 1000000000 --mark-compacted` and a new \
             --initial-cluster-token, or restart the service after a restore"
        }
        Cause::NeedsFirstMember => "give the first connection a timeout, and then try the other members",
        Cause::NeedsEtcdToStart => {
            "retry the first connection and the first read until they succeed, or exit so that a supervisor restarts \
             the service"
        }
        Cause::Pinned => "give the service all members, and make it switch to another one after an error",
        Cause::Slow => "shorten the service's timeouts and its backoff",
        Cause::NotCaughtUp => {
            "the service reaches etcd, but has not caught up; resume each watch from its last revision or read its \
             keys again, and replace a lease that has expired"
        }
    };
    hint.into()
}
