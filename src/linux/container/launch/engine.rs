//! Calls the engine as the service's command does: with its user, environment and global options. Otherwise a clean-up
//! could reach another engine, find no container there, and succeed.

use std::ffi::{OsStr, OsString};
use std::io::{self, ErrorKind, Write};
use std::path::Path;
use std::process::{Command, Output};

use anyhow::{Context, Result, bail, ensure};
use nix::unistd::{Uid, User, geteuid};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::error::{Missing, last_line};
use crate::id::ProcessId;
use crate::linux::container::{engine_proxy, is_denied, reason, rootless};
use crate::linux::process::cgroup::Cgroup;
use crate::linux::process::privilege::Privilege;
use crate::linux::process::tool::{Tool, ToolError};
use crate::linux::process::{self, Stat, environment};

const ENGINE_PROGRAMS: [&str; 5] = ["docker", "podman", "conmon", "runc", "crun"];
/// The prefixes of the names of what Podman leaves running for its namespaces, networks and storage.
const PODMAN_DAEMONS: [&str; 7] =
    ["catatonit", "slirp4netns", "pasta", "passt", "rootlessport", "aardvark-dns", "fuse-overlayfs"];
const EMPTY_TAR_ARCHIVE: [u8; 1024] = [0; 1024];

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LaunchEngine {
    /// The command line up to the subcommand.
    words: Vec<String>,
    /// `None` for playdead's own user.
    uid: Option<u32>,
    /// Empty to inherit playdead's own.
    environment: Vec<(OsString, OsString)>,
    /// `docker` may be Podman under another name.
    pub(crate) is_podman: bool,
    pub(super) cgroups: CgroupDriver,
}

/// What creates the cgroup of a container.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum CgroupDriver {
    /// The container stays in the cgroup of its `podman run`.
    #[default]
    None,
    Cgroupfs,
    Systemd,
    UserSystemd,
}

impl LaunchEngine {
    /// Call this outside a lab. The first command of a rootless Podman starts a process that all later ones depend on,
    /// and the removal of a lab would kill it.
    pub(crate) fn detect(words: Vec<String>, user: Option<&User>) -> Result<Self> {
        let environment = user.and_then(environment::kept_for).cloned().into_iter().flatten().collect();
        let mut engine = Self { words, uid: user.map(|user| user.uid.as_raw()), environment, ..Self::default() };

        let info = engine.read_info()?;
        engine.is_podman = info.get("host").is_some();
        engine.cgroups =
            if engine.is_podman { podman_driver(&info["host"], &engine.user()?)? } else { docker_driver(&info)? };
        Ok(engine)
    }

    pub(super) fn roots_podman() -> Self {
        Self { words: vec!["podman".into()], is_podman: true, ..Self::default() }
    }

    /// Whether playdead changes to a user other than root to call it.
    pub(super) fn runs_as_non_root(&self) -> bool {
        self.uid.is_some_and(|uid| uid != 0)
    }

    fn user(&self) -> Result<User> {
        User::from_uid(self.uid.map_or(Uid::current(), Uid::from_raw))?.context("unknown user")
    }

    /// Stands for the unknown engine of a parent cgroup that belongs to `uid`. It can only remove that cgroup.
    pub(super) fn of_parent(parent: &Cgroup, uid: u32) -> Self {
        if parent.name().strip_suffix(".slice").is_none() {
            return Self { cgroups: CgroupDriver::Cgroupfs, ..Self::default() };
        }
        if uid == 0 {
            return Self { cgroups: CgroupDriver::Systemd, ..Self::default() };
        }
        Self { cgroups: CgroupDriver::UserSystemd, uid: geteuid().is_root().then_some(uid), ..Self::default() }
    }

    fn read_info(&self) -> Result<Value> {
        let program = &self.words[0];
        let output = match engine_proxy::query(self.command()?.args(["info", "--format", "{{json .}}"])) {
            // A directory in PATH that the user may not enter turns the first error into the second.
            Err(ToolError::Io(error)) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::PermissionDenied) => {
                bail!(Missing::new(format!("cannot run {program}: {error}; check that it is installed")))
            }
            output => output?,
        };

        // Docker 20 exits with 0 even if it cannot reach its daemon.
        let info: Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
        let problem = match info["ServerErrors"][0].as_str() {
            Some(error) => last_line(error).to_owned(),
            None if output.status.success() && info.is_object() => return Ok(info),
            None => reason(&output.stderr),
        };
        let advice = if is_denied(&problem) { "; give your user access to it, or add --privileged" } else { "" };
        bail!(Missing::new(format!("cannot use the container engine: {problem}{advice}")))
    }

    fn command(&self) -> Result<Command> {
        let mut command = self.as_its_user(&self.words[0])?;
        command.args(&self.words[1..]);
        Ok(command)
    }

    fn as_its_user(&self, program: &str) -> Result<Command> {
        let mut command = Command::new(program);
        if let Some(uid) = self.uid {
            let user = User::from_uid(Uid::from_raw(uid))?.with_context(|| format!("no such user: {uid}"))?;
            Privilege::Dropped(Some(user)).apply(&mut command);
        }
        if !self.environment.is_empty() {
            command.env_clear().envs(self.environment.iter().cloned());
        }
        Ok(command)
    }

    /// `systemctl` for the systemd that manages the engine's cgroups.
    pub(super) fn systemctl(&self) -> Result<Command> {
        if self.cgroups != CgroupDriver::UserSystemd {
            return Ok(Command::new("systemctl"));
        }
        let mut command = self.as_its_user("systemctl")?;
        command.arg("--user").env("XDG_RUNTIME_DIR", rootless::runtime_directory(&self.user()?));
        Ok(command)
    }

    /// Runs a subcommand, and returns its output.
    pub(super) fn run(&self, arguments: &[impl AsRef<OsStr>]) -> Result<String> {
        let failure = || format!("`{} {}` failed", self.words[0], arguments[0].as_ref().display());
        output_of(self.command()?.args(arguments)).with_context(failure)
    }

    /// The other users of a rootless container have IDs that only Podman's user namespace can use.
    pub(crate) fn remove_directory(&self, directory: &Path) -> Result<()> {
        if std::fs::remove_dir_all(directory).is_err() && directory.exists() {
            self.run(&["unshare".as_ref(), "rm".as_ref(), "-rf".as_ref(), "--".as_ref(), directory.as_os_str()])?;
        }
        Ok(())
    }

    pub(super) fn import_empty_image(&self, name: &str) -> Result<()> {
        let (archive, mut writer) = io::pipe()?;
        writer.write_all(&EMPTY_TAR_ARCHIVE)?;
        drop(writer);

        let mut import = self.command()?;
        import.args(["import", "-", name]);
        let output = Tool::new(&mut import, engine_proxy::QUERY_TIMEOUT).with_stdin(archive).run()?;
        stdout_on_success(&output).map(drop)
    }
}

pub(super) fn output_of(command: &mut Command) -> Result<String> {
    stdout_on_success(&engine_proxy::query(command)?)
}

fn stdout_on_success(output: &Output) -> Result<String> {
    let stderr = String::from_utf8_lossy(&output.stderr);
    let error = stderr.lines().rfind(|line| !line.is_empty() && !is_pointer_to_help(line));
    ensure!(output.status.success(), "{}", error.unwrap_or("no error message"));
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

/// The engines print such a line after the one that explains an error.
pub(crate) fn is_pointer_to_help(line: &str) -> bool {
    line.contains("'docker run --help'") || line.contains("'podman run --help'")
}

fn docker_driver(info: &Value) -> Result<CgroupDriver, Missing> {
    if info["SecurityOptions"].to_string().contains("name=rootless") {
        return Err(Missing::new("drill cannot use rootless Docker; use the system's Docker, or `podman run`"));
    }
    Ok(if info["CgroupDriver"] == "systemd" { CgroupDriver::Systemd } else { CgroupDriver::Cgroupfs })
}

fn podman_driver(host: &Value, user: &User) -> Result<CgroupDriver, Missing> {
    if host["serviceIsRemote"] == true {
        return Err(Missing::new("drill cannot use a remote Podman; unset CONTAINER_HOST, or remove --remote"));
    }
    let is_rootless = host["security"]["rootless"] == true;
    // Rootless Podman moves itself into a scope of the user's systemd, whatever its own cgroup manager.
    let runtime = rootless::runtime_directory(user);
    let has_user_systemd = is_rootless && runtime.join("bus").exists() && runtime.join("systemd/private").exists();
    let has_systemd = host["cgroupManager"] == "systemd" || has_user_systemd;
    Ok(match (is_rootless, has_systemd) {
        (false, true) => CgroupDriver::Systemd,
        (false, false) => CgroupDriver::Cgroupfs,
        (true, true) if host["cgroupVersion"] == "v2" => CgroupDriver::UserSystemd,
        (true, _) => CgroupDriver::None,
    })
}

/// Whether the process only starts, monitors or removes a container. Podman changes its name, and runc its executable.
pub(crate) fn is_engine_process(pid: ProcessId) -> bool {
    let name = Stat::of(pid).map_or_default(|stat| stat.name);
    let executable = process::program(pid).unwrap_or_default();
    ENGINE_PROGRAMS.iter().any(|program| name == *program || executable.ends_with(program))
}

/// Whether a process without its parent works for a container engine.
pub(crate) fn is_engine_daemon(pid: ProcessId) -> bool {
    let name = Stat::of(pid).map_or_default(|stat| stat.name);
    PODMAN_DAEMONS.iter().any(|prefix| name.starts_with(prefix)) || is_engine_process(pid)
}
