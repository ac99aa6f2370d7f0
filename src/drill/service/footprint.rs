//! What the commands of one lab have in common with other jobs: files, and the machine's cores.
//!
//! A temporary file whose name only looks random is taken for private at first. It still counts as shared once a second
//! job writes it.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::mem::take;
use std::path::{Path, PathBuf};
use std::sync::{Arc, LazyLock, Mutex};
use std::time::{Duration, Instant, SystemTime};

use anyhow::Result;
use regex::Regex;

use super::links::new_links;
use crate::cleanup::work::WorkDirectory;
use crate::id::ProcessId;
use crate::linux::thread::lock;
use crate::linux::writes::{WriteWatch, held_by};

/// Parts of the paths of caches that their tools share safely. All of `.cache` would hide a service's own cache.
const CACHES: [&str; 9] = [
    "/__pycache__/",
    "/.pytest_cache/",
    "/.cache/uv/",
    "/.cache/go-build/",
    "/go/telemetry/",
    "/node-compile-cache/",
    "/.npm/",
    "/hsperfdata_",
    "/.cache/deno/",
];
/// The same for Podman's database and locks.
const ENGINE_FILES: [&str; 5] = ["/containers/", "/libpod", "/crun/", "/runc/", "/podman"];
/// A younger temporary file may be about to be removed.
const SHORT_LIFE: Duration = Duration::from_secs(1);
/// How deep drill searches for links in the current directory, and in those that other programs use too.
const OWN_DEPTH: usize = 4;
const TEMPORARY_DEPTH: usize = 2;
const TEMPORARY_DIRECTORIES: [&str; 3] = ["/tmp", "/var/tmp", "/dev/shm"];

/// The default names of mktemp, and of Python's and Rust's tempfile.
static TEMPLATE_NAME: LazyLock<Regex> = LazyLock::new(|| Regex::new(r"^\.?tmp\.?\w{6}").expect("the pattern is valid"));
/// A part of a fixed name: a few characters, or words and at most a port.
static WORDS: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"^(.{0,4}|([A-Z][a-z])?([A-Z]?[a-z]{2,}|[A-Z]{2,})+\d{0,4})$").expect("the pattern is valid")
});

#[derive(Default)]
pub(crate) struct Footprint {
    /// `None` unless several jobs may run.
    watch: Option<WriteWatch>,
    has_engine: bool,
    /// The commands inherit these open files from playdead's caller.
    open_files: Vec<PathBuf>,
    seen: Mutex<Seen>,
}

#[derive(Default)]
struct Seen {
    /// Each with the time of its first write.
    written: BTreeMap<PathBuf, Instant>,
    blind_spot: Option<String>,
    starved: Duration,
}

/// Keeps the mount namespace of a command until its writes have been read.
pub(super) struct WatchedCommand {
    footprint: Arc<Footprint>,
    _namespace: File,
}

impl Drop for WatchedCommand {
    fn drop(&mut self) {
        self.footprint.read_writes();
    }
}

impl Footprint {
    pub(super) fn watching_files(has_engine: bool) -> Self {
        let mut footprint = Self { has_engine, open_files: held_by(ProcessId::own()), ..Self::default() };
        footprint.watch = footprint.or_blind(WriteWatch::new());
        footprint
    }

    /// Call this on the thread that is about to start the command.
    pub(super) fn watch_command(self: &Arc<Self>) -> Option<WatchedCommand> {
        let namespace = self.or_blind(self.watch.as_ref()?.add_current_namespace())?;
        Some(WatchedCommand { footprint: Arc::clone(self), _namespace: namespace })
    }

    /// Adds what these processes of the service have done since the last call.
    pub(super) fn add_reading(&self, pids: &BTreeSet<ProcessId>, starved: Duration) {
        lock(&self.seen).starved += starved;
        if self.watch.is_some() {
            self.add_paths(pids.iter().copied().flat_map(held_by).filter(|path| !self.open_files.contains(path)));
            self.read_writes();
        }
    }

    fn read_writes(&self) {
        if let Some(watch) = &self.watch {
            // The work directories are temporary too. Any other file counts as shared under its first name.
            let may_become_shared = |path: &Path| is_in_temporary_directory(path) && !self.belongs_to_tool(path);
            let mut written = BTreeSet::new();
            self.or_blind(watch.take_written(&mut written, may_become_shared));
            self.add_paths(written);
        }
    }

    fn add_paths(&self, paths: impl IntoIterator<Item = PathBuf>) {
        let outside: Vec<_> = paths.into_iter().filter(|path| !self.is_harmless(path)).collect();
        let written = &mut lock(&self.seen).written;
        for path in outside {
            written.entry(path).or_insert_with(Instant::now);
        }
    }

    fn is_harmless(&self, path: &Path) -> bool {
        WorkDirectory::is_in_any_of_this_run(path) || self.belongs_to_tool(path)
    }

    fn belongs_to_tool(&self, path: &Path) -> bool {
        let text = path.to_string_lossy();
        let is_among = |parts: &[&str]| parts.iter().any(|part| text.contains(part));
        is_among(&CACHES) || (self.has_engine && is_among(&ENGINE_FILES))
    }

    fn or_blind<T>(&self, result: Result<T>) -> Option<T> {
        result.inspect_err(|error| lock(&self.seen).blind_spot = Some(format!("{error:#}"))).ok()
    }

    /// The files outside the work directories that the commands have written.
    pub(crate) fn written(&self) -> Vec<PathBuf> {
        self.read_writes();
        lock(&self.seen).written.keys().cloned().collect()
    }

    /// One of those that the same commands would also write in another job. `start` is that of the drill.
    pub(crate) fn find_fixed_path(&self, start: SystemTime) -> Option<PathBuf> {
        self.read_writes();
        let mut gone = None;
        for (path, first_write) in &lock(&self.seen).written {
            let may_be_private = first_write.elapsed() < SHORT_LIFE || is_gone_or_random(path, start);
            if is_in_temporary_directory(path) && may_be_private {
                continue;
            }
            if path.exists() {
                return Some(path.clone());
            }
            // It may be the first name of a renamed file, which the user would not recognize.
            gone.get_or_insert(path.clone());
        }
        gone
    }

    /// The same for the symbolic links of any job.
    pub(crate) fn find_fixed_link(&self, start: SystemTime) -> Option<PathBuf> {
        let mut links = std::env::current_dir().map_or_default(|current| new_links(&current, OWN_DEPTH, start));
        for directory in TEMPORARY_DIRECTORIES {
            links.extend(new_links(Path::new(directory), TEMPORARY_DEPTH, start));
        }
        let is_private = |link: &Path| is_in_temporary_directory(link) && is_gone_or_random(link, start);
        links.into_iter().find(|link| !self.is_harmless(link) && !is_private(link))
    }

    /// Why writes may be missing.
    pub(crate) fn blind_spot(&self) -> Option<String> {
        lock(&self.seen).blind_spot.clone()
    }

    /// For how long the service has been starved of CPU since the last call.
    pub(crate) fn take_starved(&self) -> Duration {
        take(&mut lock(&self.seen).starved)
    }
}

fn is_in_temporary_directory(path: &Path) -> bool {
    static OWN: LazyLock<PathBuf> =
        LazyLock::new(|| std::env::temp_dir().canonicalize().unwrap_or(std::env::temp_dir()));
    path.starts_with(&*OWN) || TEMPORARY_DIRECTORIES.iter().any(|directory| path.starts_with(directory))
}

/// A directory that is older than `start` is the same for all jobs, whatever its name.
fn is_gone_or_random(path: &Path, start: SystemTime) -> bool {
    let is_new = |path: &&Path| path.symlink_metadata().and_then(|file| file.created()).is_ok_and(|time| time >= start);
    let mut new_names = path.ancestors().take_while(is_new).filter_map(Path::file_name);
    path.symlink_metadata().is_err() || new_names.any(|name| looks_random(&name.to_string_lossy()))
}

fn looks_random(name: &str) -> bool {
    let mut parts = name.split(|character: char| !character.is_ascii_alphanumeric());
    TEMPLATE_NAME.is_match(name) || !parts.all(|part| WORDS.is_match(part))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_names_of_temporary_files_differ_from_fixed_ones() {
        for name in
            ["tmp.qkzjdhwcnb", "tmpw_zkqhxa", ".tmpabcxyz", "go-build381920", "out.41877", "app-3kf9qa", "aXbQzk"]
        {
            assert!(looks_random(name), "{name}");
        }
        for name in
            ["state", "state.sqlite3", "redis-6379.pid", ".s.PGSQL.5432", "MyService.log", "tmp", "LOCK", "copy1"]
        {
            assert!(!looks_random(name), "{name}");
        }
    }

    #[test]
    fn only_a_new_name_can_be_random() {
        let directory = tempfile::Builder::new().prefix("tmp.abcdef").tempdir().unwrap();
        let file = directory.path().join("state");
        let later = SystemTime::now() + Duration::from_secs(60);
        assert!(is_gone_or_random(&file, later));

        File::create(&file).unwrap();
        assert!(is_gone_or_random(&file, SystemTime::UNIX_EPOCH));
        assert!(!is_gone_or_random(&file, later));
    }
}
