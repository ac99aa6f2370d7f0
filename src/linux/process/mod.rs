//! Reads processes from `/proc`. A process that has exited or may not be inspected gives empty results.

pub(crate) mod allowance;
pub mod autogroup;
pub(crate) mod caller;
pub mod cgroup;
pub mod child;
pub(crate) mod credentials;
pub(crate) mod environment;
pub(crate) mod file_limit;
pub(crate) mod limit;
pub(crate) mod output;
pub(crate) mod owner;
pub mod privilege;
pub(crate) mod pty;
pub(crate) mod settings;
pub(crate) mod signals;
pub(crate) mod socket_tags;
pub(crate) mod table;
pub(crate) mod tool;
pub(crate) mod usage;
pub mod users;

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, Read};
use std::iter::successors;
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::{Child, ExitStatus};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use procfs_core::FromRead;
use procfs_core::process::{MountInfo, Status};
use rustix::process::{Pid, PidfdFlags, PidfdGetfdFlags, WaitId, WaitIdOptions, pidfd_getfd, pidfd_open, waitid};
use socket2::Socket;

use self::child::poll_until;
use self::table::ProcessTable;
use super::netns::NetNs;
use crate::id::{Inode, ProcessId};

/// In bytes. Large enough for a typical environment.
const READ_BUFFER_BYTES: usize = 0x8000;
/// Maximum time to wait for another process to finish `execve`.
const EXEC_TIMEOUT: Duration = Duration::from_millis(500);
/// `NETLINK_NETFILTER`, as the column `Eth` of `/proc/net/netlink` has it.
const NETFILTER: &str = "12";
/// `__SO_ACCEPTCON`, as the column `Flags` of `/proc/net/unix` has it.
const UNIX_LISTENER: &str = "00010000";

/// Whether the process has another root directory than this one, as a container does. False if that cannot be read.
pub fn has_own_root(pid: ProcessId) -> bool {
    let id = |path: &str| std::fs::metadata(path).ok().map(|root| (root.dev(), root.ino()));
    id(&format!("/proc/{pid}/root/")).is_some_and(|root| Some(root) != id("/"))
}

/// Reads a file in `/proc/PID`. These files report no size, and growing the buffer in small steps would take about ten
/// system calls for each.
pub fn read(pid: ProcessId, file: &str) -> Option<Vec<u8>> {
    let mut bytes = Vec::with_capacity(READ_BUFFER_BYTES);
    // `take` avoids the `statx` and `lseek` calls of `File::read_to_end`.
    File::open(format!("/proc/{pid}/{file}")).ok()?.take(u64::MAX).read_to_end(&mut bytes).ok()?;
    Some(bytes)
}

/// The entries of `cmdline` or `environ`.
pub(crate) fn strings(pid: ProcessId, file: &str) -> Vec<String> {
    String::from_utf8_lossy(&read(pid, file).unwrap_or_default()).split_terminator('\0').map(Into::into).collect()
}

/// A variable that the process was started with.
pub(crate) fn variable(pid: ProcessId, name: &str) -> Option<String> {
    strings(pid, "environ").iter().find_map(|entry| Some(entry.strip_prefix(name)?.strip_prefix('=')?.into()))
}

/// Parses a file in `/proc/PID`. Names in it need not be UTF-8.
pub(crate) fn parse<T: FromRead>(pid: ProcessId, file: &str) -> Option<T> {
    T::from_read(String::from_utf8_lossy(&read(pid, file)?).as_bytes()).ok()
}

/// The contents of `/proc/PID/status`.
pub(crate) fn status(pid: ProcessId) -> Option<Status> {
    parse(pid, "status")
}

/// An exiting process leaves the list of its cgroup before it becomes a zombie, but after it has lost its memory.
pub(crate) fn has_address_space(pid: ProcessId) -> bool {
    status(pid).is_some_and(|status| status.vmsize.is_some())
}

/// The mounts of the process with this directory in `/proc`.
pub(crate) fn mounts(process: &Path) -> io::Result<Vec<MountInfo>> {
    let list = fs::read(process.join("mountinfo"))?;
    Ok(String::from_utf8_lossy(&list).lines().filter_map(|line| MountInfo::from_line(line).ok()).collect())
}

/// The file that a process runs.
pub fn program(pid: ProcessId) -> Option<PathBuf> {
    fs::read_link(format!("/proc/{pid}/exe")).ok()
}

/// Whether the process is `playdead session`, or the sudo that has started it.
pub(crate) fn is_session(pid: ProcessId) -> bool {
    let has_name = Stat::of(pid).is_some_and(|stat| ["playdead", "sudo"].contains(&stat.name.as_str()));
    let is_playdead = has_name || program(pid).is_some_and(|file| std::env::current_exe().is_ok_and(|own| own == file));
    is_playdead && strings(pid, "cmdline").iter().take_while(|word| *word != "--").any(|word| word == "session")
}

/// Whether the process was started with this `NAME=VALUE` in its environment, and has not overwritten it.
pub fn has_variable(pid: ProcessId, variable: &str) -> bool {
    find_variable(pid, variable) == Some(true)
}

/// Like [`has_variable`], but `None` if the environment is empty or unreadable, which another `execve` can cause.
pub(crate) fn find_variable(pid: ProcessId, variable: &str) -> Option<bool> {
    let mut environment = read(pid, "environ");
    if environment.as_ref().is_some_and(Vec::is_empty) {
        // During `execve`, both the environment and the command line are empty. Kernel threads have no program.
        let is_in_exec = || read(pid, "cmdline").is_some_and(|line| line.is_empty()) && program(pid).is_some();
        poll_until(Instant::now() + EXEC_TIMEOUT, || !is_in_exec());
        environment = read(pid, "environ");
    }
    let entries = environment.filter(|entries| !entries.is_empty())?;
    Some(entries.split(|byte| *byte == 0).any(|entry| entry == variable.as_bytes()))
}

/// Fields of `/proc/PID/stat` (`proc_pid_stat(5)`).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Stat {
    /// Its name.
    pub name: String,
    /// A letter, `T` for a process that is stopped.
    pub state: char,
    /// The id of its parent.
    pub parent: ProcessId,
    /// The ID of its process group.
    pub group: ProcessId,
    /// The ID of its session.
    pub session: ProcessId,
    /// The number of its threads.
    pub threads: u32,
    /// Its start time in clock ticks since boot, which distinguishes it from a later process with the same ID.
    pub started: u64,
}

impl Stat {
    /// Reads the status of a process.
    pub fn of(pid: ProcessId) -> Option<Self> {
        let stat: procfs_core::process::Stat = parse(pid, "stat")?;
        // The group and the session are -1 while the process is being reaped.
        let [parent, group, session] =
            [stat.ppid, stat.pgrp, stat.session].map(|id| ProcessId(id.max(0).unsigned_abs()));
        let threads = stat.num_threads.try_into().ok()?;
        Some(Self { name: stat.comm, state: stat.state, parent, group, session, threads, started: stat.starttime })
    }

    /// Whether all of its threads have exited.
    pub fn has_exited(&self) -> bool {
        matches!(self.state, 'Z' | 'X') && self.threads <= 1
    }
}

/// Like [`Child::try_wait`], but does not reap the program. Its ID therefore stays reserved.
///
/// # Errors
/// As `waitid(2)`.
pub fn peek_exit(child: &Child) -> io::Result<Option<ExitStatus>> {
    let options = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
    let Some(status) = waitid(WaitId::Pid(Pid::from_child(child)), options)? else { return Ok(None) };
    Ok(status.exit_status().map(|code| code << 8).or(status.terminating_signal()).map(ExitStatus::from_raw))
}

/// A process, its parent, and so on.
pub fn ancestors(pid: ProcessId) -> impl Iterator<Item = ProcessId> {
    ancestors_with_stat(pid).map(|(pid, _)| pid)
}

/// The [`ancestors`], each with its status if that is readable.
pub fn ancestors_with_stat(pid: ProcessId) -> impl Iterator<Item = (ProcessId, Option<Stat>)> {
    let with_stat = |pid| (pid, Stat::of(pid));
    successors(Some(with_stat(pid)), move |(_, stat)| {
        Some(stat.as_ref()?.parent).filter(|parent| *parent != ProcessId::NONE).map(with_stat)
    })
}

/// Whether all of `members` belong to the program that consists of `pids`. Its descendants do, and so does an ancestor
/// that only wraps it, such as a start script. Any other parent, like dockerd, may start more programs later.
pub fn are_one_program(pids: &[ProcessId], members: &[ProcessId], has_sockets: impl Fn(ProcessId) -> bool) -> bool {
    let is_descendant = |pid| ancestors(pid).any(|ancestor| pids.contains(&ancestor));
    let is_ancestor = |pid| pids.iter().flat_map(|pid| ancestors(*pid)).any(|ancestor| ancestor == pid);
    let takes_requests = |pid| has_sockets(pid) || has_unix_listener(pid);
    // A container is one program, however its entry point waits.
    let is_wrapper = |pid| !takes_requests(pid) && (waits_for_child(pid) || has_own_root(pid));
    members.iter().all(|&pid| is_descendant(pid) || (is_ancestor(pid) && is_wrapper(pid)))
}

/// Whether the process listens on a Unix socket.
pub fn has_unix_listener(pid: ProcessId) -> bool {
    let own = sockets(pid);
    let table = if own.is_empty() { Vec::new() } else { read(pid, "net/unix").unwrap_or_default() };
    String::from_utf8_lossy(&table).lines().any(|line| match line.split_whitespace().collect::<Vec<_>>()[..] {
        [_, _, _, UNIX_LISTENER, _, _, inode, ..] => inode.parse().is_ok_and(|inode| own.contains(&Inode(inode))),
        _ => false,
    })
}

/// Whether the process sleeps until a child exits or a signal arrives.
fn waits_for_child(pid: ProcessId) -> bool {
    let function = String::from_utf8_lossy(&read(pid, "wchan").unwrap_or_default()).into_owned();
    ["do_wait", "kernel_wait", "sigsuspend", "sigtimedwait"].iter().any(|name| function.contains(name))
}

/// The inodes of the sockets that a process has open.
pub fn sockets(pid: ProcessId) -> Vec<Inode> {
    descriptors(pid).map(|(inode, _)| inode).collect()
}

/// The sockets that a process has open: inode and descriptor.
fn descriptors(pid: ProcessId) -> impl Iterator<Item = (Inode, i32)> {
    let entries = Path::new(&format!("/proc/{pid}/fd")).read_dir().into_iter().flatten().flatten();
    let inode = |link: PathBuf| link.to_str()?.strip_prefix("socket:[")?.strip_suffix(']')?.parse().ok().map(Inode);
    entries.filter_map(move |entry| {
        Some((inode(fs::read_link(entry.path()).ok()?)?, entry.file_name().to_str()?.parse().ok()?))
    })
}

/// Duplicates the descriptors of these sockets from the processes that playdead may trace. Needs Linux 5.6.
/// Each is duplicated only when it is needed, because there may be more than the limit of open files.
pub fn copies(inodes: &BTreeSet<Inode>) -> impl Iterator<Item = (Inode, Socket)> {
    let pids = if inodes.is_empty() { Vec::new() } else { ProcessTable::default().pids().to_vec() };
    copies_from(pids, inodes)
}

/// Like [`copies`], from these processes only.
pub(crate) fn copies_from(
    pids: Vec<ProcessId>,
    inodes: &BTreeSet<Inode>,
) -> impl Iterator<Item = (Inode, Socket)> + use<> {
    let mut missing = inodes.clone();
    let all =
        pids.into_iter().flat_map(|pid| descriptors(pid).map(move |(inode, descriptor)| (pid, inode, descriptor)));
    all.filter_map(move |(pid, inode, descriptor)| {
        if !missing.contains(&inode) {
            return None;
        }
        let socket = copy(pid, descriptor).ok()?;
        missing.remove(&inode);
        Some((inode, socket))
    })
}

fn copy(pid: ProcessId, descriptor: i32) -> io::Result<Socket> {
    let pid = Pid::from_raw(pid.0.cast_signed()).ok_or(io::ErrorKind::InvalidInput)?;
    let process = pidfd_open(pid, PidfdFlags::empty())?;
    Ok(pidfd_getfd(process, descriptor, PidfdGetfdFlags::empty())?.into())
}

/// The process that owns the tables in `ns` that were made with `flags owner` by the netlink socket with the port id
/// `portid`.
///
/// A port ID often equals the PID, but not always. So this looks up the socket's inode in the kernel's list, and finds
/// the process that has the inode open. If several share it after a fork, the lowest PID is returned. Returns `None` if
/// there is no such socket, or if no process that playdead may inspect has it.
pub fn table_owner(ns: &NetNs, portid: u32) -> Result<Option<ProcessId>> {
    let Some(inode) = netfilter_socket(ns, portid)? else { return Ok(None) };
    Ok(ProcessTable::default().socket_owners(&[Inode(inode)].into()).next())
}

/// The inode of the netfilter netlink socket with this port ID, if one is open.
pub fn netfilter_socket(ns: &NetNs, portid: u32) -> Result<Option<u32>> {
    /// The list can skip a socket while others open or close, especially between two reads.
    const ATTEMPTS: usize = 8;
    let find = || -> io::Result<Option<u32>> {
        for _ in 0..ATTEMPTS {
            // Without spare capacity, the first reads are tiny.
            let mut list = String::with_capacity(64 * 1024);
            File::open("/proc/thread-self/net/netlink")?.read_to_string(&mut list)?;
            if let Some(inode) = netfilter_inode(&list, portid) {
                return Ok(Some(inode));
            }
        }
        Ok(None)
    };
    ns.run(find)?.context("cannot read the namespace's list of netlink sockets")
}

/// Columns: sk Eth Pid Groups Rmem Wmem Dump Locks Drops Inode. The kernel's own sockets have the port id 0.
fn netfilter_inode(list: &str, portid: u32) -> Option<u32> {
    let portid = portid.to_string();
    let mut rows = list.lines().map(|line| line.split_whitespace().collect::<Vec<_>>());
    let row = rows.find(|row| row.len() >= 10 && row[1] == NETFILTER && row[2] == portid)?;
    row[9].parse().ok().filter(|inode| *inode != 0)
}

#[cfg(test)]
mod tests {
    use super::netfilter_inode;

    const LIST: &str = "\
sk               Eth Pid        Groups   Rmem     Wmem     Dump  Locks    Drops    Inode
00000000a8a1b2c3 0   4021       00000000 0        0        0     2        0        900
00000000a8a1b2c4 12  0          00000000 0        0        0     2        0        7
00000000a8a1b2c5 12  4021       00000000 0        0        0     2        0        901
00000000a8a1b2c6 12  4294962345 00000000 0        0        0     2        0        902
";

    #[test]
    fn the_protocol_and_the_port_id_find_the_inode() {
        assert_eq!(netfilter_inode(LIST, 4021), Some(901));
        assert_eq!(netfilter_inode(LIST, 4_294_962_345), Some(902));
        assert_eq!(netfilter_inode(LIST, 402), None);
    }
}
