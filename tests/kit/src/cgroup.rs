//! Control groups, as systemd gives one to each service.

use std::fs;
use std::path::PathBuf;

/// A control group of its own for a process. Gone when dropped.
pub struct Service(pub PathBuf);

impl Service {
    /// Its sockets belong to the group in which they were opened.
    pub fn of(process: u32) -> Self {
        let mounts = fs::read_to_string("/proc/self/mountinfo").unwrap();
        let mount = mounts.lines().find(|line| line.contains(" - cgroup2 ")).expect("control groups of version 2");
        let slice = PathBuf::from(mount.split(' ').nth(4).unwrap()).join("system.slice");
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
