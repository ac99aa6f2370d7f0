//! The setting that decides whether a fault without hits fails.

use clap::Args;

#[derive(Debug, Clone, Args)]
pub(crate) struct HitArgs {
    /// Do not fail if the fault had no hits or ended early.
    ///
    /// By default, playdead exits with 3 unless the fault lasted as planned and a program ran into it (see
    /// docs/verdicts.md). With this option, a later `playdead heal` does not judge the fault either. If
    /// playdead itself failed to keep the fault active, it still exits with 3.
    #[arg(long, overrides_with = "require_hits")]
    no_require_hits: bool,
    /// Override an earlier --no-require-hits.
    #[arg(long, overrides_with = "no_require_hits", hide_short_help = true)]
    require_hits: bool,
}

impl HitArgs {
    /// `None` if neither option was given.
    pub(crate) fn setting(&self) -> Option<bool> {
        if self.no_require_hits {
            Some(false)
        } else if self.require_hits {
            Some(true)
        } else {
            None
        }
    }
}
