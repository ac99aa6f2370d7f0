//! Reads files at untrusted paths. Opening one never blocks or calls a device driver, and its size is limited.

use std::fs::{File, FileType};
use std::io::{self, Read};
use std::os::fd::{AsFd, AsRawFd};
use std::os::unix::fs::{FileTypeExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::mpsc::channel;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail};
use encoding_rs::UTF_8;
use nix::errno::Errno;
use nix::fcntl::{AT_FDCWD, OFlag, OpenHow, ResolveFlag, openat2};
use nix::sys::statvfs::statvfs;

use super::thread::start;

/// The default size limit in bytes.
const MAX_BYTES: u64 = 1 << 20;
/// Time limit for reading a pipe to EOF.
const PIPE_TIMEOUT: Duration = Duration::from_secs(10);

/// Opens any type of file with `O_PATH`, which neither waits for a pipe nor calls a device driver.
///
/// # Errors
/// As `open(2)`.
pub fn open_path(path: &Path) -> io::Result<File> {
    File::options().read(true).custom_flags(libc::O_PATH).open(path)
}

/// Opens the result of [`open_path`] for reading, even if its path now leads elsewhere.
///
/// # Errors
/// As `open(2)`.
pub fn reopen(found: &File) -> io::Result<File> {
    File::options().read(true).custom_flags(libc::O_NONBLOCK).open(path_of(found))
}

/// Returns a path to an open file that stays valid if the original path changes.
pub fn path_of(open: &impl AsFd) -> PathBuf {
    PathBuf::from(format!("/proc/self/fd/{}", open.as_fd().as_raw_fd()))
}

/// Opens a regular file without following symbolic links (`openat2(2)`, Linux 5.6). A user who can write a log could
/// otherwise replace it by a link to a file that only root may read.
///
/// # Errors
/// Fails as `open(2)` does, if the path contains a symbolic link, or if the file is not a regular file.
pub fn open_unlinked(path: &Path) -> Result<File> {
    let how = OpenHow::new().flags(OFlag::O_PATH | OFlag::O_CLOEXEC).resolve(ResolveFlag::RESOLVE_NO_SYMLINKS);
    match openat2(AT_FDCWD, path, how) {
        Err(Errno::ELOOP) => bail!("path contains a symbolic link"),
        found => reopen_plain(&found?.into()),
    }
}

fn reopen_plain(found: &File) -> Result<File> {
    let kind = found.metadata()?.file_type();
    if !kind.is_file() {
        bail!("expected a regular file, found {}", name(kind));
    }
    Ok(reopen(found)?)
}

/// Reads up to 1 MiB of text. Also accepts a pipe, such as a shell's `<(COMMAND)`, which can be read only once.
///
/// # Errors
/// Fails if the file is unreadable, a device, a directory, too long, not text, or a pipe that is not closed in time.
/// The error is one line that includes the path.
pub fn read_text(path: &Path) -> Result<String> {
    read_text_up_to(path, MAX_BYTES)
}

/// Like [`read_text`], with another size limit.
pub fn read_text_up_to(path: &Path, max_bytes: u64) -> Result<String> {
    let read = || read_found_up_to(open_path(path)?, max_bytes);
    read().with_context(|| format!("cannot read {}", path.display()))
}

/// Like [`read_text_up_to`] for stdin, which may be a terminal and has no time limit.
pub fn read_stdin(max_bytes: u64) -> Result<String> {
    read_bounded(io::stdin(), max_bytes).and_then(|bytes| text(&bytes)).context("cannot read stdin")
}

/// Reads text from the result of [`open_path`].
///
/// # Errors
/// As [`read_text`], without the path.
pub fn read_found(found: File) -> Result<String> {
    read_found_up_to(found, MAX_BYTES)
}

fn read_found_up_to(found: File, max_bytes: u64) -> Result<String> {
    let is_pipe = found.metadata()?.file_type().is_fifo();
    text(&if is_pipe { read_pipe(found, max_bytes) } else { read_bounded(reopen_plain(&found)?, max_bytes) }?)
}

/// Opening and reading a pipe can block, so this uses a thread and abandons it on timeout.
fn read_pipe(found: File, max_bytes: u64) -> Result<Vec<u8>> {
    let (send, bytes) = channel();
    let read = move || read_bounded(File::open(path_of(&found))?, max_bytes);
    start(move || send.send(read()))?;
    let late = |_| anyhow!("timed out after {} s waiting for EOF on the pipe", PIPE_TIMEOUT.as_secs());
    bytes.recv_timeout(PIPE_TIMEOUT).map_err(late)?
}

fn read_bounded(file: impl Read, max_bytes: u64) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    file.take(max_bytes + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > max_bytes {
        bail!("file is larger than the {} KiB limit", max_bytes / 1024);
    }
    Ok(bytes)
}

/// Decodes UTF-8, or UTF-16 with a byte order mark, and converts CRLF to LF. A CR in a multi-line command would reach
/// the shell as part of a word.
fn text(bytes: &[u8]) -> Result<String> {
    let (text, encoding, has_errors) = UTF_8.decode(bytes);
    if has_errors {
        bail!("not a text file: invalid {}; save it as UTF-8", encoding.name());
    }
    if text.contains('\0') {
        bail!("not a text file: contains a NUL byte");
    }
    let lines = text.trim_start_matches('\u{feff}').split('\n').map(|line| line.trim_end_matches('\r'));
    Ok(lines.collect::<Vec<_>>().join("\n"))
}

/// Reads a regular file of up to 1 MiB with `root` as the root directory, also for symbolic links (`openat2(2)`, Linux
/// 5.6). Returns `None` if there is no such file.
pub fn read_inside(root: &Path, path: &str) -> Option<Vec<u8>> {
    read_regular(&find_inside(&File::open(root).ok()?, Path::new(path))?)
}

/// Looks up a path as [`read_inside`] does, without opening the file.
pub(crate) fn find_inside(root: &File, path: &Path) -> Option<File> {
    let how = OpenHow::new().flags(OFlag::O_PATH | OFlag::O_CLOEXEC).resolve(ResolveFlag::RESOLVE_IN_ROOT);
    openat2(root, path, how).ok().map(File::from)
}

/// Reads up to 1 MiB of what [`find_inside`] has found, if that is a regular file.
pub(crate) fn read_regular(found: &File) -> Option<Vec<u8>> {
    read_bounded(reopen_plain(found).ok()?, MAX_BYTES).ok()
}

/// Describes a file type other than a regular file.
fn name(kind: FileType) -> &'static str {
    if kind.is_dir() {
        "a directory"
    } else if kind.is_fifo() {
        "a pipe"
    } else if kind.is_socket() {
        "a socket"
    } else {
        "a device"
    }
}

/// The free space for `path`, which need not exist yet. `None` if its file system reports no size, as ramfs does.
pub(crate) fn free_bytes(path: &Path) -> Option<u64> {
    let disk = path.ancestors().find_map(|directory| statvfs(directory).ok())?;
    if disk.blocks() == 0 {
        return None;
    }
    Some(disk.blocks_available() * disk.fragment_size())
}
