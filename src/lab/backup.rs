//! Saves and restores a snapshot with etcd's own tools, as an operator would.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::etcd::read_command;
use super::nodes::{Node, nodes};
use crate::linux::process::tool::Tool;

const TIMEOUT: Duration = Duration::from_secs(60);
/// The flags of a member that a restore needs too. With the same values, the cluster and its members keep their IDs.
const IDENTITY_FLAGS: [&str; 5] =
    ["--name=", "--data-dir=", "--initial-cluster=", "--initial-cluster-token=", "--initial-advertise-peer-urls="];

pub(crate) struct Backup {
    /// Never empty.
    members: Vec<Node>,
    file: PathBuf,
    etcdctl: PathBuf,
    restorer: PathBuf,
}

impl Backup {
    /// Prefers the tools beside the lab's etcd, which have its version.
    pub(crate) fn of(lab: &str) -> Result<Self> {
        let mut members = nodes(lab);
        members.retain(|node| node.role.is_etcd());
        let first = members.first().context("the private cluster has no members")?;
        let file = first.directory().join("snapshot");

        let command = read_command(first)?;
        let etcd = Path::new(command.lines().next().unwrap_or_default());
        let etcdctl = find_beside(etcd, "etcdctl")
            .or_else(|| which::which("etcdctl").ok())
            .context("etcdctl not found beside etcd or in PATH; install it (Debian package: etcd-client)")?;
        let restorer = find_restorer(etcd, &etcdctl)?;
        Ok(Self { members, file, etcdctl, restorer })
    }

    /// `environment` has the variables with which etcdctl reaches one member.
    pub(crate) fn save(&self, environment: &BTreeMap<String, String>) -> Result<()> {
        let mut save = Command::new(&self.etcdctl);
        save.env_clear().envs(environment).args(["snapshot", "save"]).arg(&self.file);
        self.members[0].namespace()?.run_with_etc(|| run(&mut save))?.context("cannot save a snapshot")
    }

    /// The members must not be running.
    pub(crate) fn restore(&self) -> Result<()> {
        for member in &self.members {
            let data = member.directory().join("data");
            fs::remove_dir_all(&data).with_context(|| format!("cannot remove {}", data.display()))?;

            let command = read_command(member)?;
            let flags = command.lines().filter(|flag| IDENTITY_FLAGS.iter().any(|prefix| flag.starts_with(prefix)));
            let mut restore = Command::new(&self.restorer);
            restore.env_clear().args(["snapshot", "restore"]).arg(&self.file).args(flags);
            run(&mut restore).with_context(|| format!("cannot restore {}", member.name))?;
        }
        Ok(())
    }
}

/// `etcdutl` exists since etcd 3.5, and `etcdctl` cannot restore since 3.6.
fn find_restorer(etcd: &Path, etcdctl: &Path) -> Result<PathBuf> {
    let candidates = [
        find_beside(etcd, "etcdutl"),
        find_beside(etcdctl, "etcdutl"),
        Some(etcdctl.into()),
        which::which("etcdutl").ok(),
    ];
    candidates.into_iter().flatten().find(|program| can_restore(program)).with_context(|| {
        format!("{} cannot restore a snapshot; install etcdutl beside it or in PATH", etcdctl.display())
    })
}

/// For an unknown subcommand, etcdctl prints the help of `snapshot` and succeeds.
fn can_restore(program: &Path) -> bool {
    let mut help = Command::new(program);
    help.env_clear().args(["snapshot", "restore", "--help"]);
    let Ok(output) = Tool::new(&mut help, TIMEOUT).run() else { return false };
    String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).contains("--data-dir")
}

fn find_beside(program: &Path, name: &str) -> Option<PathBuf> {
    Some(program.with_file_name(name)).filter(|path| path.is_file())
}

fn run(command: &mut Command) -> Result<()> {
    let output = Tool::new(command, TIMEOUT).run()?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    let message = stderr.trim_end().lines().last().unwrap_or("no error message");
    ensure!(output.status.success(), "{message} ({})", output.status);
    Ok(())
}
