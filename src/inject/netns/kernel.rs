//! Detects the kernel's optional nftables features.
//!
//! Detection takes a dry transaction of about 10 ms. playdead therefore assumes a full kernel until its rules are
//! refused, and remembers the result for the life of the process.

use std::sync::OnceLock;

use anyhow::Result;
use strum::IntoEnumIterator;

use crate::error::Usage;
use crate::fault::{Feature, KernelSupport};
use crate::linux::netlink::nft::{Nft, Refused};
use crate::linux::snapshot::Snapshot;
use crate::nft::encode::Builder;
use crate::nft::feature_trial;

/// Lists features to treat as missing, for testing the fallback rules. playdead does not pass it on through sudo.
const LACKS_VARIABLE: &str = "PLAYDEAD_KERNEL_LACKS";

static DETECTED: OnceLock<KernelSupport> = OnceLock::new();

/// What is known without asking the kernel.
pub(in crate::inject) fn assumed() -> Result<KernelSupport> {
    if let Some(detected) = DETECTED.get() {
        return Ok(*detected);
    }
    let list = std::env::var_os(LACKS_VARIABLE).unwrap_or_default();
    Ok(list.to_string_lossy().parse().map_err(|error| Usage(format!("{LACKS_VARIABLE}: {error}")))?)
}

/// Asks the kernel, unless that has been done. Without the privileges to ask, returns [`assumed`].
pub(crate) fn detect(nft: &Nft) -> Result<KernelSupport> {
    let assumed = assumed()?;
    if DETECTED.get().is_some() {
        return Ok(assumed);
    }
    // The kernel reports every message that it refuses, so one transaction tests all features.
    let trials: Vec<_> = Feature::iter().map(|feature| (feature, feature_trial(feature))).collect();
    let mut batch = Builder::new(1);
    for (_, trial) in &trials {
        batch.add(trial);
    }
    let refusals = nft.check_all(&batch.finalize_dry())?;
    if !refusals.iter().all(Refused::is_unsupported) {
        return Ok(assumed);
    }
    let is_refused = |table: &str| refusals.iter().any(|refused| refused.what.contains(table));
    let missing = trials.iter().filter(|(_, trial)| trial.tables.iter().any(|table| is_refused(&table.name)));
    Ok(*DETECTED.get_or_init(|| missing.fold(assumed, |support, (feature, _)| support.without(*feature))))
}

/// For a planning decision that recompiling the rules could not revise. If detection fails, the commit reports why.
pub(in crate::inject) fn offers(snapshot: &Snapshot, feature: Feature) -> bool {
    // Closing a socket can wait for an RCU grace period, so none is opened for a known result.
    if let Some(detected) = DETECTED.get() {
        return detected.has(feature);
    }
    snapshot.ns().and_then(Nft::open).and_then(|nft| detect(&nft)).map_or(true, |support| support.has(feature))
}
