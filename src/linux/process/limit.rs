//! A resource limit (`getrlimit(2)`). Its functions make only system calls, so they may run between fork and exec.

use nix::sys::resource::{RLIM_INFINITY, Resource, getrlimit, setrlimit};
use procfs_core::process::{self, LimitValue};

#[derive(Debug, Clone, Copy)]
pub(crate) struct Limit {
    pub(crate) soft: u64,
    pub(super) hard: u64,
}

impl Limit {
    pub(super) fn current(resource: Resource) -> nix::Result<Self> {
        let (soft, hard) = getrlimit(resource)?;
        Ok(Self { soft, hard })
    }

    /// A higher hard limit needs `CAP_SYS_RESOURCE`. Without that, the present one stays.
    pub(super) fn set(self, resource: Resource) -> nix::Result<()> {
        if setrlimit(resource, self.soft, self.hard).is_ok() {
            return Ok(());
        }
        let hard = Self::current(resource)?.hard;
        setrlimit(resource, self.soft.min(hard), hard)
    }
}

impl From<process::Limit> for Limit {
    fn from(limit: process::Limit) -> Self {
        Self { soft: number(limit.soft_limit), hard: number(limit.hard_limit) }
    }
}

fn number(value: LimitValue) -> u64 {
    match value {
        LimitValue::Unlimited => RLIM_INFINITY,
        LimitValue::Value(number) => number,
    }
}
