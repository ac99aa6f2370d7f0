//! Creates a lab and starts its cluster.

use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;
use std::time::Instant;

use anyhow::{Error, Result, anyhow, ensure};

use super::etcd::EtcdBinary;
use super::layout::Layout;
use super::nodes::Node;
use super::process::Process;
use super::{build, check_disk_space, down, etcd};
use crate::linux::remedy;
use crate::linux::rights::{Capability, Rights};

/// The options for a new lab.
#[derive(Debug)]
pub struct Options {
    /// Its name and nodes.
    pub layout: Layout,
    /// etcd's heartbeat interval in milliseconds. The election timeout is ten times as long. `None` keeps etcd's
    /// defaults of 100 ms and 1 s.
    pub heartbeat: Option<u32>,
    /// The program; `None`: the one on the `PATH`.
    pub etcd: Option<PathBuf>,
    /// Extra command-line flags for every etcd. They override the lab's own.
    pub etcd_flags: Vec<String>,
}

/// A lab whose members were started.
#[derive(Debug)]
pub struct Made {
    /// Its nodes.
    pub nodes: Vec<Node>,
    /// The etcd that its members run.
    pub etcd: EtcdBinary,
    /// When the first member was started.
    pub start: Instant,
    layout: Layout,
    members: Vec<(Node, Process)>,
}

/// Creates a lab and starts its etcd cluster.
///
/// # Errors
/// Fails without creating anything if etcd is missing, a flag is unknown, the disk is full or the name is taken. Fails
/// and rolls back if the kernel refuses a step or `cancelled` is set.
pub fn up(options: &Options, cancelled: &AtomicBool) -> Result<Made> {
    up_with_flags(options, &|_| Vec::new(), cancelled)
}

/// Returns the flags of one member. They override the lab's own, and `etcd_flags` overrides them.
type MemberFlags<'a> = &'a dyn Fn(&Node) -> Vec<String>;

/// Like [`up`], with flags that differ between the members.
pub(crate) fn up_with_flags(options: &Options, member_flags: MemberFlags, cancelled: &AtomicBool) -> Result<Made> {
    let binary = find_etcd(options.etcd.as_deref(), &options.etcd_flags)?;
    require_net_admin()?;
    check_disk_space(options.layout.roles().iter().filter(|role| role.is_etcd()).count())?;
    build::claim(&options.layout)?;
    make(options, member_flags, binary, cancelled).map_err(|error| undo(&options.layout, &error, false))
}

/// Creates only the hosts of a lab. Nothing is rolled back.
pub(crate) fn create_hosts(layout: &Layout) -> Result<()> {
    require_net_admin()?;
    build::claim(layout)?;
    build::build(layout, &AtomicBool::new(false))
}

fn require_net_admin() -> Result<()> {
    let has_net_admin = Rights::read()?.has(Capability::NetAdmin);
    ensure!(has_net_admin, "a lab needs CAP_NET_ADMIN to create its links; {}", remedy::text(Capability::NetAdmin));
    Ok(())
}

/// Fails if etcd is missing, or does not know one of the flags.
pub(crate) fn find_etcd(program: Option<&Path>, flags: &[String]) -> Result<EtcdBinary> {
    etcd::inspect(etcd::find(program)?, flags)
}

fn make(options: &Options, member_flags: MemberFlags, binary: EtcdBinary, cancelled: &AtomicBool) -> Result<Made> {
    let layout = options.layout.clone();
    build::build(&layout, cancelled)?;
    let nodes: Vec<_> = layout.roles().into_iter().map(|role| Node::of(&layout, role)).collect();
    let members = || nodes.iter().filter(|node| node.role.is_etcd());
    for member in members() {
        let flags = [member_flags(member), options.etcd_flags.clone()].concat();
        etcd::prepare(&layout, member, &binary.path, options.heartbeat, &flags)?;
    }
    let start = Instant::now();
    let members = members().map(|member| Ok((member.clone(), etcd::spawn(member)?))).collect::<Result<_>>()?;
    Ok(Made { nodes, etcd: binary, start, layout, members })
}

impl Made {
    /// # Errors
    /// Fails if a member has exited. The error includes the last line of its log.
    pub fn check_members(&self) -> Result<()> {
        let ended = self.members.iter().find(|(_, process)| !process.is_alive());
        ended.map_or(Ok(()), |(member, _)| Err(etcd::ended(member)))
    }

    /// Removes the lab and its logs. Returns an error that reports both `why` and the rollback.
    pub fn undo(&self, why: &Error) -> Error {
        undo(&self.layout, why, true)
    }
}

/// Rolls back, and adds the result to the error. `purge` also deletes the logs, so set it only once they belong to this
/// lab rather than to an earlier one.
fn undo(layout: &Layout, error: &Error, purge: bool) -> Error {
    let lab = &layout.name;
    match down::down(lab, purge) {
        Ok(_) => anyhow!("cannot create lab {lab:?} (rolled back): {error:#}"),
        Err(left) => {
            let playdead = remedy::playdead_command();
            anyhow!("cannot create lab {lab:?}: {error:#}; {left:#}; run `{playdead} lab down --lab {lab}`")
        }
    }
}
