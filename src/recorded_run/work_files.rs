//! Saves the files of `$PLAYDEAD_WORK` in the record of a run that did not pass.
//!
//! The clean-up removes that directory, and can itself fail the run. The files are therefore opened before it, and
//! copied once the outcome is known. Root may be reading for another user, who must get only their own files.

use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use nix::unistd::Uid;

use crate::cleanup::work::WorkDirectory;
use crate::fault::short_list;
use crate::linux::file::open_unlinked;
use crate::linux::process::privilege::Privilege;
use crate::record::{Event, Record};

const MAX_FILES: usize = 200;
const MAX_BYTES: u64 = 32 << 20;
/// Maximum number of directory entries that are examined.
const MAX_ENTRIES: usize = 10_000;

#[derive(Default)]
pub(crate) struct WorkFiles {
    kept: Vec<WorkFile>,
    left_out: Vec<String>,
}

struct WorkFile {
    /// Relative to the work directory.
    name: String,
    file: File,
    length: u64,
}

impl WorkFiles {
    /// Opens as many files as the limits allow, smallest first. `privilege` is that of the run's commands.
    pub(crate) fn open(work: &WorkDirectory, privilege: &Privilege, record: &Record) -> Self {
        let mut files = Self::default();
        if !record.is_saved() {
            return files;
        }
        let Ok(root) = work.real_path() else { return files };

        let owner = privilege.user().map(|user| user.uid);
        let mut bytes_left = MAX_BYTES;
        for (length, path) in list_by_size(&root) {
            let name = path.strip_prefix(&root).unwrap_or(&path).to_string_lossy().into_owned();
            let fits = files.kept.len() < MAX_FILES && length <= bytes_left;
            if fits && let Ok(file) = open_owned(&path, owner, work.is_for_containers) {
                bytes_left -= length;
                files.kept.push(WorkFile { name, file, length });
            } else {
                files.left_out.push(name);
            }
        }
        files
    }

    /// Adds the files of another work directory, to be saved in a subdirectory.
    pub(crate) fn add_directory(&mut self, directory: &str, files: Self) {
        for file in files.kept {
            self.kept.push(WorkFile { name: format!("{directory}/{}", file.name), ..file });
        }
        for name in files.left_out {
            self.left_out.push(format!("{directory}/{name}"));
        }
    }

    /// A file that cannot be copied does not change the outcome of the run.
    pub(super) fn save(mut self, record: &Record) {
        for WorkFile { name, file, length } in self.kept {
            if record.copy_work_file(&format!("work/{name}"), &file, length).is_err() {
                self.left_out.push(name);
            }
        }

        if !self.left_out.is_empty() {
            let text = format!(
                "some files in ${} were not saved: {}; a record keeps only regular files of the user who ran the \
                 commands, up to {MAX_FILES} files and {} MiB in total",
                WorkDirectory::VARIABLE,
                short_list(&self.left_out),
                MAX_BYTES >> 20
            );
            record.add_to(None, Event::Note { text });
        }
    }
}

/// The lengths and paths of everything below `root` except directories, shortest first. Follows no symbolic links.
fn list_by_size(root: &Path) -> Vec<(u64, PathBuf)> {
    let mut found = Vec::new();
    let mut directories = vec![root.to_owned()];
    let mut examined = 0;
    while let Some(directory) = directories.pop() {
        let Ok(entries) = fs::read_dir(directory) else { continue };
        for entry in entries.flatten().take(MAX_ENTRIES - examined) {
            examined += 1;
            match entry.metadata() {
                Ok(metadata) if metadata.is_dir() => directories.push(entry.path()),
                metadata => found.push((metadata.map_or(0, |metadata| metadata.len()), entry.path())),
            }
        }
    }
    found.sort();
    found
}

/// Opens a regular file. With an `owner`, rejects other users' files, to which a hard link could lead. A container
/// writes as its own user, so with containers, a file that everyone may read is accepted too.
fn open_owned(path: &Path, owner: Option<Uid>, has_containers: bool) -> Result<File> {
    let file = open_unlinked(path)?;
    let metadata = file.metadata().context("cannot read the file's owner")?;
    let is_own = owner.is_none_or(|owner| owner.as_raw() == metadata.uid());
    let is_public = metadata.mode() & libc::S_IROTH != 0;
    ensure!(is_own || (has_containers && is_public), "the file belongs to another user");
    Ok(file)
}
