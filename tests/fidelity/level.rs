//! Which kernel features playdead may use.

use std::process::Command;

use testkit::cli::{playdead, stdout_of, with_options, words};

use crate::places::{Rig, Vantage};

/// Makes playdead treat features as missing from the kernel.
const KERNEL_LACKS: &str = "PLAYDEAD_KERNEL_LACKS";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Level {
    /// Everything that this kernel has.
    Full,
    /// The rules for older kernels. The default is Linux 5.10; [`KERNEL_LACKS`] can select another.
    Fallback,
}

impl Level {
    pub(crate) fn from_environment() -> Self {
        if std::env::var_os(KERNEL_LACKS).is_some() { Self::Fallback } else { Self::Full }
    }

    /// The playdead command for this level.
    pub(crate) fn command(self, rig: &Rig, vantage: Vantage, line: &str) -> Command {
        let mut command = playdead();
        if self == Self::Fallback && Self::from_environment() == Self::Full {
            command.env(KERNEL_LACKS, "all");
        }
        command.args(with_options(&["--netns", &rig.segment.name(vantage.at())], words(line)));
        command
    }

    /// Runs playdead at this level and asserts success.
    #[track_caller]
    pub(crate) fn playdead(self, rig: &Rig, vantage: Vantage, line: &str) {
        stdout_of(&self.command(rig, vantage, line).output().unwrap());
    }
}
