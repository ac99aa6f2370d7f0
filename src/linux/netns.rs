//! Network namespaces: the one file that calls `setns` and `unshare`.
//!
//! Each thread has its own namespace. A namespace is always entered on a temporary thread that ends with the call, so
//! no other code runs in the wrong one.

use std::collections::HashSet;
use std::fs::{File, Permissions};
use std::os::fd::{AsRawFd, BorrowedFd, FromRawFd, OwnedFd, RawFd};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Component, Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use nix::errno::Errno;
use nix::fcntl::{Flock, FlockArg};
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sched::{CloneFlags, setns, unshare};
use nix::sys::statfs::{NSFS_MAGIC, fstatfs};
use nix::unistd::sethostname;
use serde::{Deserialize, Serialize};

use super::file;
use super::remedy;
use super::rights::Capability;
use super::thread::on_own_thread;
use crate::error::{Missing, NotRunning};
use crate::id::{NetnsId, ProcessId};

/// Where `ip netns` keeps its names; ours are compatible with it.
pub const NAMES: &str = "/run/netns";
/// Where `ip netns` keeps the files that replace those of `/etc` inside a named namespace.
pub const ETC: &str = "/etc/netns";
const NSCD_SOCKET: &str = "/var/run/nscd/socket";
/// The namespace of the calling thread.
const CURRENT: &str = "/proc/thread-self/ns/net";

nix::ioctl_none_bad!(
    /// The kind of namespace behind a file of nsfs: the `CLONE_NEW*` constant (`ioctl_ns(2)`, Linux 4.11).
    ns_get_nstype,
    0xb703
);
nix::ioctl_none_bad!(
    /// A new descriptor of the user namespace that owns a namespace (`ioctl_ns(2)`, Linux 4.9).
    ns_get_userns,
    0xb701
);
nix::ioctl_none_bad!(
    /// A new descriptor of a socket's network namespace (`SIOCGSKNS`, Linux 4.9).
    socket_get_netns,
    0x894c
);
/// The inode of the initial user namespace (`PROC_USER_INIT_INO`).
const FIRST_USER_NAMESPACE: u64 = 0xefff_fffd;

/// An open network namespace. It stays usable after its name or its last process has gone.
#[derive(Debug)]
pub struct NetNs {
    file: File,
    /// The path from which it was opened.
    path: PathBuf,
    /// The directory with files that replace those of `/etc` for programs and look-ups inside, as for `ip netns exec`.
    etc: Option<PathBuf>,
    /// A container's `/etc` files, by name and content. They are copies, because a mount from another mount namespace
    /// cannot be bound here.
    etc_copies: Vec<(&'static str, Vec<u8>)>,
    /// If set, programs also get their own IPC namespace. See [`with_host_name`](Self::with_host_name).
    host_name: Option<String>,
}

/// Lets another process open the same namespace with the same `/etc` files. It reveals none of their content.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct NetNsLocator {
    origin: Origin,
    id: NetnsId,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
enum Origin {
    Named(String),
    Container(ProcessId),
    Path(PathBuf),
}

impl NetNsLocator {
    /// Fails if the name or process now leads to another namespace.
    pub(crate) fn open(&self) -> Result<NetNs> {
        let ns = match &self.origin {
            Origin::Named(name) => NetNs::named(name),
            Origin::Container(pid) => NetNs::of_container(*pid),
            Origin::Path(path) => NetNs::open(path),
        }?;
        ensure!(ns.id()? == self.id, "the network namespace {} has been replaced", ns.path.display());
        Ok(ns)
    }
}

impl NetNs {
    /// The namespace of the calling thread (`/proc/self` would be the main thread's).
    pub fn current() -> Result<Self> {
        Self::open(Path::new(CURRENT))
    }

    /// The namespace that `ip netns` calls `name`. Errors say whether the name or the namespace is bad.
    pub fn named(name: &str) -> Result<Self> {
        let path = Self::path_of_name(name)?;
        if matches!(path.try_exists(), Ok(false)) {
            let text = format!("unknown network namespace {name:?}: {} does not exist", path.display());
            bail!(NotRunning::not_found(text));
        }
        let mut ns = Self::open(&path)?;
        ns.etc = Some(Path::new(ETC).join(name)).filter(|etc| etc.is_dir());
        Ok(ns)
    }

    /// The namespace of a running process.
    pub fn of_pid(pid: ProcessId) -> Result<Self> {
        if has_proc() && matches!(Self::path_of_pid(pid).try_exists(), Ok(false)) {
            bail!(NotRunning::not_found(format!("no such process: {pid}")));
        }
        Self::open(&Self::path_of_pid(pid))
    }

    /// Opens the namespace of a container's process. Name lookups in it use the container's own hosts file and name
    /// servers, if it has them.
    pub fn of_container(pid: ProcessId) -> Result<Self> {
        let mut ns = Self::of_pid(pid)?;
        // The container controls these paths. They may be symbolic links to anywhere in it, pipes or devices.
        let root = PathBuf::from(format!("/proc/{pid}/root"));
        let read = |name: &'static str| Some((name, file::read_inside(&root, &format!("etc/{name}"))?));
        ns.etc_copies = ["hosts", "resolv.conf"].into_iter().filter_map(read).collect();
        Ok(ns)
    }

    /// Opens a namespace file. Checks the file type first, because opening a pipe would block, and opening some devices
    /// has side effects.
    pub fn open(path: &Path) -> Result<Self> {
        let found = file::open_path(path).map_err(|error| cannot_open(path, error))?;
        ensure!(fstatfs(&found)?.filesystem_type() == NSFS_MAGIC, "{} is not a network namespace", path.display());
        let file = file::reopen(&found).map_err(|error| cannot_open(path, error))?;
        // SAFETY: the ioctl takes no argument and only reads the type behind a descriptor we own.
        #[expect(unsafe_code, reason = "the ioctl has no safe wrapper")]
        let kind = unsafe { ns_get_nstype(file.as_raw_fd()) };
        match kind {
            Ok(kind) if kind == CloneFlags::CLONE_NEWNET.bits() => {
                Ok(Self { file, path: path.to_owned(), etc: None, etc_copies: Vec::new(), host_name: None })
            }
            Ok(_) => bail!("{} is a namespace, but not a network namespace", path.display()),
            Err(_) => bail!("{} is not a network namespace", path.display()),
        }
    }

    /// The namespace of a socket. Needs `CAP_NET_ADMIN`.
    pub fn of_socket(socket: BorrowedFd) -> Result<Self> {
        // SAFETY: the ioctl takes no argument and returns a new descriptor.
        #[expect(unsafe_code, reason = "the ioctl has no safe wrapper")]
        let file = unsafe { socket_get_netns(socket.as_raw_fd()).map(|fd| File::from_raw_fd(fd)) };
        let file = file.context("cannot open the network namespace of a socket")?;
        Ok(Self { file, path: PathBuf::new(), etc: None, etc_copies: Vec::new(), host_name: None })
    }

    /// Whether the initial user namespace owns it. False if the kernel does not report the owner.
    pub fn is_of_first_user_namespace(&self) -> bool {
        self.user_namespace() == Some(FIRST_USER_NAMESPACE)
    }

    /// The inode of the user namespace that owns it.
    pub fn user_namespace(&self) -> Option<u64> {
        // SAFETY: the ioctl takes no argument, and returns a new descriptor that nothing else owns.
        #[expect(unsafe_code, reason = "the ioctl has no safe wrapper")]
        let owner = unsafe { ns_get_userns(self.file.as_raw_fd()).map(|fd| OwnedFd::from_raw_fd(fd)) };
        Some(File::from(owner.ok()?).metadata().ok()?.ino())
    }

    /// Equal for two handles on the same namespace.
    pub fn id(&self) -> Result<NetnsId> {
        let meta = self.file.metadata()?;
        Ok(NetnsId { device: meta.dev(), inode: meta.ino() })
    }

    /// An identity that is unique across hosts.
    pub fn global_id(&self) -> Result<String> {
        let boot = std::fs::read_to_string("/proc/sys/kernel/random/boot_id").context("cannot read the boot ID")?;
        let NetnsId { device, inode } = self.id()?;
        Ok(format!("{} {device} {inode}", boot.trim()))
    }

    /// Whether the name or process by which the namespace was opened still leads to it.
    pub fn is_still_at_path(&self) -> bool {
        Self::id_at(&self.path).is_ok_and(|id| self.id().is_ok_and(|own| own == id))
    }

    /// Returns the [`id`](Self::id) of the namespace at a path without opening it, because a host can have more
    /// processes than the limit of open files.
    pub fn id_at(path: &Path) -> std::io::Result<NetnsId> {
        let meta = path.metadata()?;
        Ok(NetnsId { device: meta.dev(), inode: meta.ino() })
    }

    /// The name by which `ip netns` knows the namespace, if it was opened by that.
    pub(crate) fn name(&self) -> Option<&str> {
        self.path.strip_prefix(NAMES).ok()?.to_str()
    }

    /// The process by which the namespace was opened.
    pub(crate) fn pid(&self) -> Option<ProcessId> {
        self.path.to_str()?.strip_prefix("/proc/")?.strip_suffix("/ns/net")?.parse().ok()
    }

    pub(crate) fn locator(&self) -> Result<NetNsLocator> {
        let origin = match (self.etc.as_deref().and_then(Path::file_name), self.pid()) {
            (Some(name), _) => Origin::Named(name.to_string_lossy().into_owned()),
            (None, Some(pid)) if !self.etc_copies.is_empty() => Origin::Container(pid),
            (None, _) => Origin::Path(self.path.clone()),
        };
        Ok(NetNsLocator { origin, id: self.id()? })
    }

    /// The path of a process's namespace file.
    pub fn path_of_pid(pid: ProcessId) -> PathBuf {
        PathBuf::from(format!("/proc/{pid}/ns/net"))
    }

    /// The path of the namespace that `ip netns` calls `name`.
    pub fn path_of_name(name: &str) -> Result<PathBuf> {
        let mut parts = Path::new(name).components();
        let plain = matches!((parts.next(), parts.next()), (Some(Component::Normal(_)), None)) && !name.contains('/');
        ensure!(plain, "invalid network namespace name {name:?}; use a name without slashes, or an absolute path");
        Ok(Path::new(NAMES).join(name))
    }

    /// Another handle on the same namespace.
    pub fn try_clone(&self) -> Result<Self> {
        Ok(Self {
            file: self.file.try_clone()?,
            path: self.path.clone(),
            etc: self.etc.clone(),
            etc_copies: self.etc_copies.clone(),
            host_name: self.host_name.clone(),
        })
    }

    /// The descriptor, for requests that name a namespace by one (moving a link, say).
    pub fn as_raw_fd(&self) -> RawFd {
        self.file.as_raw_fd()
    }

    /// Runs `f` on a thread inside the namespace and gives its result. Sockets opened by `f` stay in the
    /// namespace, and so do processes it starts. Needs `CAP_SYS_ADMIN` unless it is the current one.
    ///
    /// Nested calls need no further thread, so wrap a series of queries in one call.
    pub fn run<T: Send>(&self, f: impl FnOnce() -> T + Send) -> Result<T> {
        let current = Path::new(CURRENT);
        if Self::id_at(current).map_err(|error| cannot_open(current, error))? == self.id()? {
            return Ok(f());
        }
        on_own_thread("netns", || {
            self.enter()?;
            Ok(f())
        })
    }

    /// Like [`run`](Self::run), but with the namespace's own `/etc/hosts`, `/etc/resolv.conf` and other files from
    /// `/etc/netns/NAME`. Use it to resolve names and start programs. `/sys` stays the caller's.
    pub fn run_with_etc<T: Send>(&self, f: impl FnOnce() -> T + Send) -> Result<T> {
        if self.etc.is_none() && self.etc_copies.is_empty() && self.host_name.is_none() {
            return self.run(f);
        }
        on_own_thread("netns", || {
            self.enter()?;
            unshare(CloneFlags::CLONE_NEWNS).context("cannot create a mount namespace")?;
            if let Some(directory) = &self.etc {
                mount_over_etc(directory)?;
            }
            if !self.etc_copies.is_empty() {
                mount_copies(&self.etc_copies)?;
            }
            hide_nscd()?;
            if let Some(name) = &self.host_name {
                unshare(CloneFlags::CLONE_NEWUTS | CloneFlags::CLONE_NEWIPC)
                    .context("cannot create UTS and IPC namespaces")?;
                sethostname(name).context("cannot set the host name")?;
            }
            Ok(f())
        })
    }

    /// Adds these lines to the `/etc/hosts` that [`run_with_etc`](Self::run_with_etc) uses.
    #[must_use]
    pub fn with_hosts(mut self, lines: &str) -> Self {
        if lines.is_empty() {
            return self;
        }
        let copied = self.etc_copies.extract_if(.., |(name, _)| *name == "hosts").next().map(|(_, text)| text);
        let own = self.etc.as_ref().map(|etc| etc.join("hosts")).filter(|own| own.exists());
        let text = copied.or_else(|| std::fs::read(own.as_deref().unwrap_or(Path::new("/etc/hosts"))).ok());
        let merged = merge_hosts(lines, &String::from_utf8_lossy(&text.unwrap_or_default()));
        self.etc_copies.push(("hosts", merged.into_bytes()));
        self
    }

    /// Makes each [`run_with_etc`](Self::run_with_etc) use this host name, and System V IPC objects that end with its
    /// last process, as they do when a host dies.
    #[must_use]
    pub(crate) fn with_host_name(self, name: &str) -> Self {
        Self { host_name: Some(name.to_owned()), ..self }
    }

    fn enter(&self) -> Result<()> {
        setns(&self.file, CloneFlags::CLONE_NEWNET).map_err(|errno| match errno {
            Errno::EPERM => needs_capability("entering another network namespace", Capability::SysAdmin),
            errno => anyhow::Error::new(errno).context("cannot enter the network namespace"),
        })
    }

    /// Creates a named namespace, as `ip netns add` does.
    pub fn create(name: &str) -> Result<Self> {
        Self::create_after(name, || {})
    }

    /// The same with a small TCP table of its own, from Linux 6.1 on. A list of the sockets walks the whole table, and
    /// the shared one is sized for all of the machine's memory.
    pub(crate) fn create_for_sampling(name: &str) -> Result<Self> {
        // The size is a setting of the parent, so this needs a throwaway one.
        Self::create_after(name, || {
            if unshare(CloneFlags::CLONE_NEWNET).is_ok() {
                let _ = std::fs::write("/proc/sys/net/ipv4/tcp_child_ehash_entries", "16384");
            }
        })
    }

    /// `prepare` runs on the thread that then creates the namespace.
    fn create_after(name: &str, prepare: fn()) -> Result<Self> {
        let path = Self::path_of_name(name)?;
        std::fs::create_dir_all(NAMES).with_context(|| format!("cannot create {NAMES}"))?;
        share_names()?;
        File::create_new(&path).with_context(|| format!("cannot create network namespace {name:?}"))?;
        let made = on_own_thread("netns", || {
            prepare();
            match unshare(CloneFlags::CLONE_NEWNET) {
                Err(Errno::EPERM) => {
                    bail!("cannot create a network namespace ({})", remedy::text(Capability::SysAdmin))
                }
                result => result.context("cannot create a network namespace")?,
            }
            let none: Option<&Path> = None;
            mount(Some(CURRENT), &path, none, MsFlags::MS_BIND, none)
                .with_context(|| format!("cannot mount the network namespace at {}", path.display()))
        });
        if made.is_err() {
            let _ = std::fs::remove_file(&path);
        }
        made?;
        Self::named(name)
    }

    /// Removes a namespace's name. The namespace itself ends with its last process. Succeeds if the name does not
    /// exist.
    pub fn delete(name: &str) -> Result<()> {
        let path = Self::path_of_name(name)?;
        if !path.exists() {
            return Ok(());
        }
        // EINVAL means a partly created namespace: a regular file with nothing mounted on it.
        match umount2(&path, MntFlags::MNT_DETACH) {
            Ok(()) | Err(Errno::EINVAL) => {}
            Err(errno) => return Err(errno).with_context(|| format!("cannot unmount {}", path.display())),
        }
        std::fs::remove_file(&path).with_context(|| format!("cannot remove {}", path.display()))
    }

    /// Every namespace that has a name, sorted.
    pub fn names() -> Vec<String> {
        let Ok(entries) = Path::new(NAMES).read_dir() else { return Vec::new() };
        let mut names: Vec<_> = entries.flatten().filter_map(|e| e.file_name().into_string().ok()).collect();
        names.sort();
        names
    }
}

/// Leaves out the lines of `file` that `added` repeats. glibc would return such an address twice, and a client that tries
/// each address would then wait twice as long for a dead host.
fn merge_hosts(added: &str, file: &str) -> String {
    let known: HashSet<_> = added.lines().flat_map(host_entries).collect();
    let mut merged = added.to_owned();
    for line in file.split_inclusive('\n') {
        let entries = host_entries(line);
        if entries.is_empty() || !entries.iter().all(|entry| known.contains(entry)) {
            merged.push_str(line);
        }
    }
    merged
}

/// The address of a line of a hosts file with each of its names.
fn host_entries(line: &str) -> Vec<[&str; 2]> {
    let mut words = line.split('#').next().unwrap_or_default().split_whitespace();
    let Some(address) = words.next() else { return Vec::new() };
    words.map(|name| [address, name]).collect()
}

/// Mounts each file of the directory over the file of the same name in `/etc`, if that exists.
fn mount_over_etc(directory: &Path) -> Result<()> {
    let none: Option<&Path> = None;
    for entry in directory.read_dir().with_context(|| format!("cannot read {}", directory.display()))? {
        let entry = entry?;
        let file = entry.path();
        let target = Path::new("/etc").join(entry.file_name());
        if target.exists() {
            hide_mounts_at(&target)?;
            mount(Some(&file), &target, none, MsFlags::MS_BIND, none)
                .with_context(|| format!("cannot mount {} over {}", file.display(), target.display()))?;
        }
    }
    Ok(())
}

/// glibc would send its lookups to nscd, which reads the host's files.
fn hide_nscd() -> Result<()> {
    let none: Option<&Path> = None;
    let socket = Path::new(NSCD_SOCKET);
    if !socket.exists() {
        return Ok(());
    }
    hide_mounts_at(socket)?;
    mount(Some("/dev/null"), socket, none, MsFlags::MS_BIND, none).context("cannot hide the socket of nscd")
}

/// Keeps later mounts at this path from propagating to other mount namespaces. Other mounts stay shared, so that
/// `ip netns add` in a scenario step is visible everywhere.
fn hide_mounts_at(path: &Path) -> Result<()> {
    let none: Option<&Path> = None;
    // A symbolic link in /etc may lead to another file system.
    let path = path.canonicalize()?;
    // EINVAL means that the path is not a mount point, so try its parent.
    let hidden = path.ancestors().map(|path| mount(none, path, none, MsFlags::MS_SLAVE, none));
    let hidden = hidden.into_iter().find(|hidden| *hidden != Err(Errno::EINVAL));
    hidden.unwrap_or(Err(Errno::EINVAL)).context("cannot disable mount propagation")
}

/// Mounts copies over the files in `/etc`. The copies exist only in this mount namespace.
fn mount_copies(files: &[(&'static str, Vec<u8>)]) -> Result<()> {
    // No other program mounts anything there.
    let none: Option<&Path> = None;
    let scratch = Path::new("/usr");
    hide_mounts_at(scratch)?;
    mount(none, scratch, Some("tmpfs"), MsFlags::empty(), none)
        .context("cannot mount a tmpfs for the container's /etc files")?;
    for (name, text) in files {
        let copy = scratch.join(name);
        // Ignore the umask, because commands of other users resolve names too.
        std::fs::write(&copy, text)
            .and_then(|()| std::fs::set_permissions(&copy, Permissions::from_mode(0o644)))
            .with_context(|| format!("cannot copy the container's /etc/{name}"))?;
    }
    mount_over_etc(scratch)?;
    umount2(scratch, MntFlags::MNT_DETACH).context("cannot unmount the tmpfs for the container's /etc files")
}

/// Makes the directory of names a shared mount. Otherwise a name that is deleted here stays busy in other mount
/// namespaces.
///
/// The directory is bind-mounted on itself once per boot. Concurrent processes would copy each other's mounts and could
/// create thousands, so this locks the directory, as `ip netns` does.
fn share_names() -> Result<()> {
    let none: Option<&Path> = None;
    let share = || mount(none, NAMES, none, MsFlags::MS_SHARED | MsFlags::MS_REC, none);
    if share().is_ok() {
        return Ok(());
    }
    let cannot = || format!("cannot make {NAMES} a shared mount ({})", remedy::text(Capability::SysAdmin));
    let directory = File::open(NAMES).with_context(cannot)?;
    let _locked = Flock::lock(directory, FlockArg::LockExclusive).map_err(|(_, errno)| errno).with_context(cannot)?;
    share()
        .or_else(|_| mount(Some(NAMES), NAMES, none, MsFlags::MS_BIND | MsFlags::MS_REC, none).and_then(|()| share()))
        .with_context(cannot)
}

/// Without `/proc`, a missing path does not mean that the process has exited.
fn has_proc() -> bool {
    Path::new("/proc/version").exists()
}

fn needs_capability(action: &str, capability: Capability) -> anyhow::Error {
    let problem = format!("{action} needs CAP_{}", capability.name());
    remedy::denied_with(problem, capability, " (or `podman unshare` for a rootless container)").into()
}

fn cannot_open(path: &Path, error: std::io::Error) -> anyhow::Error {
    if error.kind() == std::io::ErrorKind::PermissionDenied {
        return needs_capability(&format!("opening network namespace {}", path.display()), Capability::SysPtrace);
    }
    if path.starts_with("/proc") && !has_proc() {
        return Missing::new(format!("cannot open the network namespace {}: /proc is not mounted", path.display()))
            .into();
    }
    anyhow::Error::new(error).context(format!("cannot open the network namespace {}", path.display()))
}
