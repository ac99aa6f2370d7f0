//! Reads the options that all drills have, and supplies the limits that the user leaves out.

use std::time::Duration;

use anyhow::{Result, bail};

use crate::cli::args::DrillArgs;
use crate::cli::child;
use crate::cli::commands::run::shell_command;
use crate::cli::selection::Selection;
use crate::drill::{DrillKind, Gate, Judge, Limits, Options, Patterns, Request, Service};
use crate::error::Usage;

const DEFAULT_LIMIT: Duration = Duration::from_secs(15);
/// By default, a fault lasts this much longer than its limits.
const DOWN_BEYOND_LIMIT: Duration = Duration::from_secs(5);
/// A drill of one peer needs this long to tell a slow stream from an idle connection, whatever its limits.
const MIN_DEFAULT_DOWN: Duration = Duration::from_secs(10);
const DEFAULT_EVERY: Duration = Duration::from_millis(200);
const DEFAULT_SETTLE: Duration = Duration::from_secs(1);
const ETCD_SETTLE: Duration = Duration::from_secs(2);
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(30);

pub(super) fn common(selection: &Selection, args: &DrillArgs) -> Result<Options> {
    args.check()?;
    child::check_program(&args.command)?;
    let has_etcd = args.etcd.is_some();
    let kinds = if args.has_peer_rounds() { args.peer_kinds()? } else { Vec::new() };
    if args.delay.is_some() && !kinds.contains(&DrillKind::Slow) {
        bail!(Usage("--delay applies only to slow; add slow to --kinds".into()));
    }

    let request = args.fault_request();
    let selectors = if request.peers.is_empty() {
        selection.selectors.clone()
    } else {
        selection.fault_selectors(&request.peers)?
    };
    let (limits, down) = limits_and_down(args);
    let command = if args.command.is_empty() { None } else { Some(shell_command(&args.command)?) };
    Ok(Options {
        command,
        service: service(args),
        setup: args.setup.clone(),
        jobs: args.jobs(),
        is_inside: args.inside,
        judge: args.request.as_ref().map_or(args.judge, |_| Some(Judge::Requests)),
        patterns: Patterns { ok: args.ok.clone(), error: args.error.clone() },
        selectors,
        request,
        down,
        settle: args.settle.unwrap_or(if has_etcd { ETCD_SETTLE } else { DEFAULT_SETTLE }),
        limits,
        gate: Gate {
            accepted: args.accepted()?,
            allows_offline: args.allow_offline,
            has_kinds: !args.kinds.is_empty(),
        },
    })
}

fn service(args: &DrillArgs) -> Option<Service> {
    let request = args.request.clone()?;
    let is_paced = matches!(request, Request::Shell(_)) && args.every.is_none() && args.etcd.is_none();
    Some(Service { request, every: args.every.unwrap_or(DEFAULT_EVERY), is_paced })
}

fn limits_and_down(args: &DrillArgs) -> (Limits, Duration) {
    let default_limit = DEFAULT_LIMIT.min(args.down.unwrap_or(Duration::MAX));
    let mut limits = Limits {
        notice: args.notice_within.unwrap_or(default_limit),
        recover: args.recover_within,
        gap: args.max_gap,
        stuck: args.stuck_within,
        timeout: DEFAULT_TIMEOUT,
        allows_restart: args.allow_restart,
        allows_offline: args.allow_offline,
        is_strict: args.strict,
    };
    if !args.has_peer_rounds() {
        let limit = args.max_gap.unwrap_or(limits.notice);
        limits.gap = Some(limit);
        limits.notice = args.notice_within.unwrap_or(limit);
        limits.recover.get_or_insert(limit);
    }

    let mut default_down = limits.notice.max(limits.gap.unwrap_or_default()) + DOWN_BEYOND_LIMIT;
    if args.has_peer_rounds() {
        default_down = default_down.max(MIN_DEFAULT_DOWN);
    }
    let down = args.down.unwrap_or(default_down);
    limits.timeout = args.timeout.unwrap_or(DEFAULT_TIMEOUT.max(down));
    (limits, down)
}
