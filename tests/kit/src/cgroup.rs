//! Control groups, as systemd gives one to each service.

use std::fs;
use std::path::PathBuf;

use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};

fn mount_point() -> PathBuf {
    let mounts = fs::read_to_string("/proc/self/mountinfo").unwrap();
    let mount = mounts.lines().find(|line| line.contains(" - cgroup2 ")).expect("cgroup v2 is mounted");
    PathBuf::from(mount.split(' ').nth(4).unwrap())
}

/// Makes the cgroups read-only for this thread and what it starts, as in a container. playdead then cannot move a
/// server, and recognizes its connections by its user.
pub fn forbid_moves() {
    unshare(CloneFlags::CLONE_NEWNS).unwrap();
    let read_only = MsFlags::MS_REMOUNT | MsFlags::MS_BIND | MsFlags::MS_RDONLY;
    mount(None::<&str>, &mount_point(), None::<&str>, read_only, None::<&str>).unwrap();
}

/// A control group of its own for a process. Gone when dropped.
pub struct Service(pub PathBuf);

impl Service {
    /// Its sockets belong to the group in which they were opened.
    pub fn of(process: u32) -> Self {
        let slice = mount_point().join("system.slice");
        let group = slice.join(format!("playdead-test-{process}-{:x}.service", fastrand::u32(..)));
        fs::create_dir_all(&group).unwrap();
        fs::write(group.join("cgroup.procs"), process.to_string()).unwrap();
        Self(group)
    }
}

impl Drop for Service {
    fn drop(&mut self) {
        let everybody = self.0.ancestors().nth(2).unwrap().join("cgroup.procs");
        for pid in fs::read_to_string(self.0.join("cgroup.procs")).unwrap().lines() {
            let _ = fs::write(&everybody, pid);
        }
        fs::remove_dir(&self.0).unwrap();
        // Where systemd does not run, nobody else needs it.
        let _ = fs::remove_dir(self.0.parent().unwrap());
    }
}
