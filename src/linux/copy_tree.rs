//! Copies a directory with its owners, although other users can change it meanwhile.
//!
//! Root does this, so every step starts from an open directory and follows no symbolic link. `cp` resolves whole paths.

use std::fs::{self, File, Metadata, Permissions};
use std::io::{self, Read};
use std::os::unix::fs::{FileTypeExt, MetadataExt, OpenOptionsExt, PermissionsExt, fchown, symlink};
use std::path::Path;

use anyhow::{Context, Result, ensure};
use nix::errno::Errno;
use nix::fcntl::{AT_FDCWD, AtFlags, OFlag, OpenHow, ResolveFlag, openat2};
use nix::sys::stat::Mode;
use nix::unistd::{Whence, fchownat, lseek, mkfifo};

use super::file::{path_of, reopen};

const MAX_DEPTH: usize = 100;
const REPLACED: &str = "another process has replaced the copy";

/// Both directories must exist, and their paths must have no symbolic links. Leaves out sockets and devices.
pub(crate) fn copy_tree(source: &Path, destination: &Path) -> Result<()> {
    let how = OpenHow::new().flags(OFlag::O_DIRECTORY | OFlag::O_CLOEXEC).resolve(ResolveFlag::RESOLVE_NO_SYMLINKS);
    let source = File::from(openat2(AT_FDCWD, source, how)?);
    let destination = File::from(openat2(AT_FDCWD, destination, how)?);
    copy_directory(&source, &destination, 0)
}

fn copy_directory(source: &File, destination: &File, depth: usize) -> Result<()> {
    ensure!(depth < MAX_DEPTH, "more than {MAX_DEPTH} levels of directories");
    for entry in fs::read_dir(path_of(source))? {
        let entry = entry?;
        let name = entry.file_name();
        copy_entry(&entry.path(), &path_of(destination).join(&name), depth)
            .with_context(|| name.display().to_string())?;
    }
    copy_access(&source.metadata()?, destination)
}

/// Only the last component of each path can have changed.
fn copy_entry(source: &Path, destination: &Path, depth: usize) -> Result<()> {
    let found = open_without_link(source, libc::O_PATH)?;
    let metadata = found.metadata()?;
    let kind = metadata.file_type();
    if kind.is_dir() {
        fs::create_dir(destination)?;
        copy_directory(&found, &open_without_link(destination, libc::O_DIRECTORY)?, depth + 1)?;
    } else if kind.is_file() {
        let copy = File::options().write(true).create_new(true).mode(0o600).open(destination)?;
        copy_data(&reopen(&found)?, &copy)?;
        copy_access(&metadata, &copy)?;
    } else if kind.is_symlink() {
        symlink(fs::read_link(source)?, destination)?;
        let copy = open_without_link(destination, libc::O_PATH)?;
        ensure!(copy.metadata()?.is_symlink(), REPLACED);
        fchownat(&copy, "", Some(metadata.uid().into()), Some(metadata.gid().into()), AtFlags::AT_EMPTY_PATH)?;
    } else if kind.is_fifo() {
        mkfifo(destination, Mode::S_IRUSR)?;
        let copy = open_without_link(destination, libc::O_NONBLOCK)?;
        ensure!(copy.metadata()?.file_type().is_fifo(), REPLACED);
        copy_access(&metadata, &copy)?;
    }
    Ok(())
}

/// Keeps the holes, because a database may reserve far more than it uses.
fn copy_data(source: &File, mut copy: &File) -> Result<()> {
    let mut end = 0;
    loop {
        let start = match lseek(source, end, Whence::SeekData) {
            Err(Errno::ENXIO) => return Ok(copy.set_len(source.metadata()?.len())?),
            start => start?,
        };
        end = lseek(source, start, Whence::SeekHole)?;
        for file in [source, copy] {
            lseek(file, start, Whence::SeekSet)?;
        }
        io::copy(&mut source.take((end - start).try_into()?), &mut copy)?;
    }
}

fn open_without_link(path: &Path, flags: i32) -> io::Result<File> {
    File::options().read(true).custom_flags(flags | libc::O_NOFOLLOW).open(path)
}

/// A file loses its set-user-ID and set-group-ID bits.
fn copy_access(original: &Metadata, copy: &File) -> Result<()> {
    fchown(copy, Some(original.uid()), Some(original.gid()))?;
    let kept_bits = if original.is_dir() { 0o7777 } else { 0o777 };
    Ok(copy.set_permissions(Permissions::from_mode(original.mode() & kept_bits))?)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::FileExt;

    use super::*;

    #[test]
    fn modes_links_and_holes_stay_as_they_are() {
        let directory = tempfile::tempdir().unwrap();
        let root = directory.path().canonicalize().unwrap();
        let [source, copy] = ["source", "copy"].map(|name| root.join(name));
        fs::create_dir_all(source.join("inner")).unwrap();
        fs::create_dir(&copy).unwrap();
        fs::write(source.join("inner/key"), "secret").unwrap();
        fs::set_permissions(source.join("inner/key"), Permissions::from_mode(0o4500)).unwrap();
        symlink(&root, source.join("link")).unwrap();
        mkfifo(&source.join("pipe"), Mode::S_IRWXU).unwrap();
        let sparse = File::create(source.join("sparse")).unwrap();
        sparse.set_len(1 << 30).unwrap();
        sparse.write_all_at(b"data", 1 << 20).unwrap();

        copy_tree(&source, &copy).unwrap();
        let sparse = File::open(copy.join("sparse")).unwrap();
        let mut data = [0; 5];
        sparse.read_exact_at(&mut data, 1 << 20).unwrap();
        assert_eq!(&data, b"data\0");
        assert_eq!(sparse.metadata().unwrap().len(), 1 << 30);
        assert!(sparse.metadata().unwrap().blocks() < 1 << 14);
        assert_eq!(fs::read_to_string(copy.join("inner/key")).unwrap(), "secret");
        assert_eq!(copy.join("inner/key").metadata().unwrap().mode() & 0o7777, 0o500);
        assert_eq!(fs::read_link(copy.join("link")).unwrap(), root);
        assert!(copy.join("pipe").metadata().unwrap().file_type().is_fifo());

        assert!(copy_tree(&source.join("link/source"), &copy).is_err());
        assert!(copy_tree(&source, &copy.join("link")).is_err());
    }
}
