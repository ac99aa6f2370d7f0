//! Reads the output of a client line by line.

use std::fs::File;
use std::io::Read;
use std::os::fd::AsFd;
use std::sync::atomic::{AtomicBool, Ordering};

use nix::poll::{PollFd, PollFlags, poll};

use crate::drill::options::Stream;

/// Maximum length of a line. The rest of a longer line is discarded.
const MAX_LINE_BYTES: usize = 1 << 14;
/// Size of one read. It is small, so that a flood on one stream does not delay the lines of the other.
const READ_BYTES: usize = 1 << 10;
const POLL_TIMEOUT_MS: u8 = 20;
/// Limits the reads after the client has ended, because a process that left its group may keep writing.
const MAX_FINAL_READS: usize = 256;

/// Splits a stream into lines in bounded memory.
#[derive(Default)]
struct Lines(Vec<u8>);

impl Lines {
    fn feed(&mut self, bytes: &[u8], mut on_line: impl FnMut(&str)) {
        for piece in bytes.split_inclusive(|byte| *byte == b'\n') {
            self.0.extend(piece.iter().take(MAX_LINE_BYTES - self.0.len()));
            if piece.ends_with(b"\n") {
                self.take().inspect(|line| on_line(line));
            }
        }
    }

    /// The line as a terminal would show it, without colors and overwritten progress bars. `None` if it is blank.
    fn take(&mut self) -> Option<String> {
        let bytes = std::mem::take(&mut self.0);
        // `strip_str` would also remove tabs.
        let strip = |text: &str| text.split('\t').map(strip_ansi_escapes::strip_str).collect::<Vec<_>>().join("\t");
        let text = String::from_utf8_lossy(&bytes);
        let mut parts =
            text.rsplit(['\r', '\n']).map(|part| if part.contains('\x1b') { strip(part) } else { part.into() });
        parts.find(|part| !part.trim().is_empty())
    }
}

/// Calls `on_line` until both streams are closed, or until `stop` is set and they are empty. Its last argument is false
/// for a final line without a newline.
pub(super) fn read(stdout: File, stderr: File, stop: &AtomicBool, mut on_line: impl FnMut(Stream, &str, bool)) {
    let mut streams = [(Stream::Stdout, stdout), (Stream::Stderr, stderr)]
        .map(|(stream, file)| (stream, Some(file), Lines::default()));
    let mut buffer = [0; READ_BYTES];
    let mut final_reads = 0;
    while streams.iter().any(|(_, file, _)| file.is_some()) && final_reads < MAX_FINAL_READS {
        let is_stopped = stop.load(Ordering::Relaxed);
        let open = streams.iter().filter_map(|(_, file, _)| file.as_ref());
        let mut fds: Vec<_> = open.map(|file| PollFd::new(file.as_fd(), PollFlags::POLLIN)).collect();
        if poll(&mut fds, POLL_TIMEOUT_MS) == Ok(0) && is_stopped {
            break;
        }
        final_reads += usize::from(is_stopped);
        let ready: Vec<_> = fds.iter().map(|fd| fd.any() == Some(true)).collect();
        for ((stream, file, lines), is_ready) in streams.iter_mut().filter(|(_, file, _)| file.is_some()).zip(ready) {
            match file.as_mut().filter(|_| is_ready).map(|file| file.read(&mut buffer)) {
                None => {}
                // A terminal reports EIO instead of EOF.
                Some(Ok(0) | Err(_)) => *file = None,
                Some(Ok(length)) => lines.feed(&buffer[..length], |line| on_line(*stream, line, true)),
            }
        }
    }
    for (stream, _, lines) in &mut streams {
        lines.take().inspect(|line| on_line(*stream, line, false));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_cleaned_and_bounded() {
        let mut lines = Lines::default();
        let mut seen = Vec::new();
        let long = vec![b'x'; 3 * MAX_LINE_BYTES];
        let pieces: [&[u8]; 6] =
            [b"\x1b[32mo", b"k\x1b[0m\t1\r\n\r\n \n\x1b[0m\n", b"10%\r20%\rfailed\n", b"\xff\n", &long, b"\nrest"];
        for piece in pieces {
            lines.feed(piece, |line| seen.push(line.to_owned()));
            assert!(lines.0.len() <= MAX_LINE_BYTES);
        }
        assert_eq!(seen, ["ok\t1", "failed", "\u{fffd}", &"x".repeat(MAX_LINE_BYTES)]);
        assert_eq!(lines.take().as_deref(), Some("rest"));
    }
}
