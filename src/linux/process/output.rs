//! Captures the output of a program in a file, and searches such files in bounded memory.

use std::fs::{File, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{FileExt, PermissionsExt};

use memchr::{memmem, memrchr};
use nix::fcntl::{FcntlArg, OFlag, fcntl};

const BLOCK_BYTES: u64 = 1 << 16;

/// Creates a file without a name in `$TMPDIR`. Unlike a pipe, it never blocks the program, and processes that the
/// program leaves behind can keep writing to it.
pub(crate) fn unnamed_file() -> io::Result<File> {
    let file = tempfile::tempfile()?;
    fcntl(&file, FcntlArg::F_SETFL(OFlag::O_APPEND))?;
    // A program that runs as another user must be able to open `/dev/stderr`.
    file.set_permissions(Permissions::from_mode(0o666))?;
    Ok(file)
}

/// Fails if a program could not write to an [`unnamed_file`] now. Only the program sees the errors of its writes.
pub(crate) fn check_free_space() -> io::Result<()> {
    tempfile::tempfile()?.write_all(b"\n")
}

/// Whether the file contains `text`. Ignores what is appended during the search.
pub(crate) fn contains(file: &File, text: &str) -> io::Result<bool> {
    contains_before(file, text, u64::MAX)
}

/// Like [`contains`], for the first `length` bytes.
pub(crate) fn contains_before(file: &File, text: &str, length: u64) -> io::Result<bool> {
    let length = length.min(file.metadata()?.len());
    let overlap = text.len() as u64;
    let stride = BLOCK_BYTES.max(overlap);
    let mut start = 0;
    loop {
        let block = read(file, start, length.min(start + stride + overlap))?;
        if memmem::find(&block, text.as_bytes()).is_some() {
            return Ok(true);
        }
        start += stride;
        if start >= length {
            return Ok(false);
        }
    }
}

/// Returns the last non-blank line without trailing whitespace, truncated to 64 KiB.
pub(crate) fn last_line(file: &File) -> io::Result<String> {
    let end = search_backwards(file, file.metadata()?.len(), |block| block.trim_ascii_end().len())?;
    let after_newline = |block: &[u8]| memrchr(b'\n', block).map_or(0, |at| at + 1);
    let start = search_backwards(file, end, after_newline)?;
    Ok(String::from_utf8_lossy(&read(file, start, end.min(start + BLOCK_BYTES))?).into_owned())
}

/// Returns the file offset of the last position before `end` that `find` reports in a block. For both, 0 means none.
fn search_backwards(file: &File, mut end: u64, find: impl Fn(&[u8]) -> usize) -> io::Result<u64> {
    while end > 0 {
        let start = end.saturating_sub(BLOCK_BYTES);
        match find(&read(file, start, end)?) {
            0 => end = start,
            found => return Ok(start + found as u64),
        }
    }
    Ok(0)
}

/// Does not move the file offset, which the writing program may share.
pub(crate) fn read(file: &File, start: u64, end: u64) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; usize::try_from(end - start).map_err(io::Error::other)?];
    file.read_exact_at(&mut bytes, start)?;
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    const BLOCK: usize = 1 << 16;

    fn file(content: impl AsRef<[u8]>) -> File {
        let mut file = unnamed_file().unwrap();
        file.write_all(content.as_ref()).unwrap();
        file
    }

    #[test]
    fn a_match_is_found_wherever_a_block_ends() {
        for before in BLOCK - 8..=BLOCK + 1 {
            let file = file(format!("{}néedle{}", "é".repeat(before / 2) + &"x".repeat(before % 2), "y".repeat(9)));
            assert!(contains(&file, "néedle").unwrap(), "{before}");
            assert!(!contains(&file, "néedles").unwrap() && !contains(&file, "\u{fffd}").unwrap(), "{before}");
        }
        let long = format!("<{}>", "x".repeat(3 * BLOCK));
        assert!(contains(&file(format!("{}{long}", "y".repeat(2 * BLOCK))), &long).unwrap());
        assert!(contains(&file(""), "").unwrap() && !contains(&file(""), "x").unwrap());
        assert!(contains(&file(b"a\xffb\nc"), "b\nc").unwrap() && !contains(&file(b"a\xffb"), "ab").unwrap());
    }

    #[test]
    fn the_last_line_is_found_behind_any_amount_of_output() {
        for (content, expected) in [
            (String::new(), String::new()),
            (" \n\n".into(), String::new()),
            ("one".into(), "one".into()),
            ("one\r\ntwo\r\n".into(), "two".into()),
            (format!("one\ntwo{}", " \n".repeat(BLOCK)), "two".into()),
            (format!("one\n{}", "x".repeat(BLOCK)), "x".repeat(BLOCK)),
            (format!("one\n<{}\n", "x".repeat(3 * BLOCK)), format!("<{}", "x".repeat(BLOCK - 1))),
        ] {
            assert!(last_line(&file(&content)).unwrap() == expected, "{content:.20}");
        }
    }
}
