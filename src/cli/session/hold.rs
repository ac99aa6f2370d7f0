//! Holds a fault for an unprivileged `playdead ... -- COMMAND`. The request comes from a user who must not gain root.

use anyhow::{Context, Error, Result};
use serde_json::json;

use super::caller::reject_paths;
use super::channel::Channel;
use crate::cli::inject::{Ending, HoldRequest, ReleaseRequest};
use crate::cli::logging;
use crate::cli::shown::HeldUntil;
use crate::cluster::EtcdCluster;
use crate::error::Usage;
use crate::linux::container;
use crate::linux::privilege::sudo_user;
use crate::linux::thread::start;

/// Replies once the fault is active, and returns the reply to the request or signal that ends it.
pub(super) fn hold(request: HoldRequest, channel: &mut Channel) -> Result<Ending> {
    let HoldRequest { injection, cluster, access, engines, verbose, is_deferred } = request;
    let caller = sudo_user()?.ok_or_else(|| Usage("hold needs a session that was started by sudo".into()))?;
    container::query_only_as(caller, engines);
    EtcdCluster::use_access(access);
    let cluster = cluster.import();
    reject_paths(injection.places(), &cluster)?;
    if verbose {
        logging::enable();
    }

    channel.exit_with_reader()?;
    if is_deferred {
        injection.check(&cluster)?;
        channel.reply(Ok(json!(null)))?;
        channel.receive(None).context("the command ended before the fault was injected")??;
    }
    let (mut fault, signals) = injection.commit(&cluster, injection.prepare(&cluster, false)?)?;
    let close = channel.closer();
    start(move || signals.each(close))?;
    fault.start_flapping(|| {})?;
    channel.reply(Ok(json!(fault.announcement(HeldUntil::CommandExits))))?;

    let release = channel.receive(None).and_then(|request| serde_json::from_value(request.ok()?.into()).ok());
    if let Some(ReleaseRequest::RollBack { cause }) = release {
        return Err(fault.roll_back(Error::msg(cause)));
    }
    let mut ending = fault.heal();
    ending.is_interrupted = release.is_none();
    Ok(ending)
}
