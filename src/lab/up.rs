//! Makes a lab and starts its cluster.

use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;
use std::time::Instant;

use anyhow::{Error, Result, anyhow};

use super::nodes::Node;
use super::plan::Layout;
use super::process::Process;
use super::{build, down, etcd};

/// What lab to make.
#[derive(Debug)]
pub struct Options {
    /// Its name and nodes.
    pub layout: Layout,
    /// etcd's heartbeat interval in milliseconds, its election timeout being ten times that; `None`: etcd's own,
    /// 100 ms and 1 s.
    pub heartbeat: Option<u32>,
    /// The program; `None`: the one on the `PATH`.
    pub etcd: Option<PathBuf>,
    /// More flags for every etcd, as they stand on its command line; these win over the lab's own.
    pub etcd_flags: Vec<String>,
}

/// A lab whose members were started.
#[derive(Debug)]
pub struct Made {
    /// Its nodes.
    pub nodes: Vec<Node>,
    /// When the first member was started.
    pub start: Instant,
    layout: Layout,
    members: Vec<(Node, Process)>,
}

/// Makes a lab and starts its etcd cluster.
///
/// # Errors
/// When etcd is not installed or does not know a flag, or something of that name is there: nothing is made then. When the kernel
/// refuses something or `cancelled` becomes true: what was made is removed again.
pub fn up(options: &Options, cancelled: &AtomicBool) -> Result<Made> {
    let program = etcd::find(options.etcd.as_deref())?;
    etcd::check_flags(&program, &options.etcd_flags)?;
    build::claim(&options.layout)?;
    make(options, &program, cancelled).map_err(|error| undo(&options.layout, &error, false))
}

fn make(options: &Options, program: &Path, cancelled: &AtomicBool) -> Result<Made> {
    let layout = options.layout.clone();
    build::build(&layout, cancelled)?;
    let nodes: Vec<_> = layout.roles().into_iter().map(|role| Node::of(&layout, role)).collect();
    let members = || nodes.iter().filter(|node| node.role.is_etcd());
    for member in members() {
        etcd::prepare(&layout, member, program, options.heartbeat, &options.etcd_flags)?;
    }
    let start = Instant::now();
    let members = members().map(|member| Ok((member.clone(), etcd::spawn(member)?))).collect::<Result<_>>()?;
    Ok(Made { nodes, start, layout, members })
}

impl Made {
    /// # Errors
    /// When a member has ended, with the last that it said.
    pub fn check_members(&self) -> Result<()> {
        let ended = self.members.iter().find(|(_, process)| !process.is_alive());
        ended.map_or(Ok(()), |(member, _)| Err(etcd::ended(member)))
    }

    /// Removes it again, with its logs; gives the error that says so beside the reason.
    pub fn undo(&self, why: &Error) -> Error {
        undo(&self.layout, why, true)
    }
}

/// The error, with what could not be undone. The logs go, too, once they are this lab's and not those of an earlier one.
fn undo(layout: &Layout, error: &Error, purge: bool) -> Error {
    let lab = &layout.name;
    match down::down(lab, purge) {
        Ok(_) => anyhow!("cannot create lab {lab:?} (rolled back): {error:#}"),
        Err(left) => {
            anyhow!("cannot create lab {lab:?}: {error:#}; {left:#}; run `sudo playdead lab down --lab {lab}`")
        }
    }
}
