//! The options of `playdead drill --etcd` that shape its private lab.

use std::path::PathBuf;

use clap::Args;

use crate::drill::LabConditions;

const LAB: &str = "Private lab of --etcd";

#[derive(Debug, Clone, Args)]
pub(crate) struct DrillLabArgs {
    /// etcd executable for the private lab [default: etcd from sudo's PATH].
    #[arg(long, value_name = "PATH", requires = "etcd", help_heading = LAB, hide_short_help = true)]
    etcd_binary: Option<PathBuf>,
}

impl DrillLabArgs {
    /// The name of one of these options that the user has given.
    pub(crate) fn first_given(&self) -> Option<&'static str> {
        self.etcd_binary.is_some().then_some("--etcd-binary")
    }

    pub(crate) fn conditions(&self) -> LabConditions {
        LabConditions { binary: self.etcd_binary.clone() }
    }
}
