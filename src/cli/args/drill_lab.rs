//! The options of `playdead drill --etcd` that shape its private cluster.

use std::path::PathBuf;

use clap::Args;

use super::drill_server::SERVER;
use crate::drill::{Forward, LabConditions};
use crate::error::Usage;

// clap waives `requires = "etcd"` beside a peer or `--server`, because those conflict with `--etcd`.
#[expect(clippy::struct_field_names, reason = "they name the options")]
#[derive(Debug, Clone, Args)]
pub(crate) struct DrillLabArgs {
    /// etcd executable for the private cluster [default: system etcd].
    #[arg(long, value_name = "PATH", requires = "etcd", help_heading = SERVER, hide_short_help = true)]
    #[arg(conflicts_with_all = ["peers", "server"])]
    etcd_binary: Option<PathBuf>,
    /// Make the private cluster require TLS and a client certificate.
    ///
    /// The service and the checks get `ETCDCTL_CACERT`, `ETCDCTL_CERT` and `ETCDCTL_KEY`. Only root and the service's
    /// user can read the key.
    #[arg(long, requires = "etcd", help_heading = SERVER, hide_short_help = true)]
    #[arg(conflicts_with_all = ["peers", "server"])]
    etcd_tls: bool,
    /// Make the private cluster require a user name and password.
    ///
    /// The service and the checks get `ETCDCTL_USER` and `ETCDCTL_PASSWORD`.
    #[arg(long, requires = "etcd", help_heading = SERVER, hide_short_help = true)]
    #[arg(conflicts_with_all = ["peers", "server"])]
    etcd_auth: bool,
    /// Use host names for etcd, each with an IPv4 and an IPv6 address.
    #[arg(long, requires = "etcd", help_heading = SERVER, hide_short_help = true)]
    #[arg(conflicts_with_all = ["peers", "server"])]
    etcd_host_names: bool,
    /// Pass this flag to each member, e.g. --etcd-flag=--max-txn-ops=256.
    ///
    /// Write the flag with its dashes, and join its value with `=`. Repeat the option for each flag.
    #[arg(long, value_name = "FLAG", allow_hyphen_values = true, requires = "etcd", help_heading = SERVER)]
    #[arg(conflicts_with_all = ["peers", "server"], hide_short_help = true)]
    etcd_flag: Vec<String>,
}

impl DrillLabArgs {
    /// The name of one of these options that the user has given.
    pub(crate) fn first_given(&self) -> Option<&'static str> {
        let options = [
            ("--etcd-binary", self.etcd_binary.is_some()),
            ("--etcd-tls", self.etcd_tls),
            ("--etcd-auth", self.etcd_auth),
            ("--etcd-host-names", self.etcd_host_names),
            ("--etcd-flag", !self.etcd_flag.is_empty()),
        ];
        options.into_iter().find(|(_, is_given)| *is_given).map(|(name, _)| name)
    }

    pub(crate) fn check(&self) -> Result<(), Usage> {
        if self.etcd_flag.iter().any(|flag| flag.contains('\n')) {
            return Err(Usage("--etcd-flag must not contain a newline".into()));
        }
        Ok(())
    }

    pub(super) fn conditions(&self, forwards: &[Forward]) -> LabConditions {
        LabConditions {
            binary: self.etcd_binary.clone(),
            has_tls: self.etcd_tls,
            has_auth: self.etcd_auth,
            has_host_names: self.etcd_host_names,
            flags: self.etcd_flag.clone(),
            forwards: forwards.into(),
        }
    }
}
