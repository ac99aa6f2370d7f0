//! A copy of a command's output with the time before each line, so that it can be compared with the faults.

use std::fs::File;
use std::io::{self, Read, Write};
use std::time::Instant;

use crate::linux::process::output::read;
use crate::mask::Masked;

/// Only the end of a longer output is timed, because a failure is usually there.
const MAX_TIMED_BYTES: u64 = 1 << 20;

/// The length of a command's output at some time.
#[derive(Debug, Clone, Copy)]
pub(crate) struct OutputSample {
    pub(crate) length: u64,
    pub(crate) at: Instant,
}

/// Returns the masked lines, each after the time of the first sample that includes its end. A line that no sample
/// includes was written just now. `ms` converts a time to the record's clock.
pub(super) fn timed_lines(output: &File, samples: &[OutputSample], ms: impl Fn(Instant) -> f64) -> io::Result<Vec<u8>> {
    let length = output.metadata()?.len();
    let omitted = length.saturating_sub(MAX_TIMED_BYTES);
    let original = read(output, omitted, length)?;

    // Masking changes the lengths of lines, but not their number.
    let mut masked = Vec::new();
    Masked::new(&original[..]).read_to_end(&mut masked)?;

    let now = Instant::now();
    let mut timed = Vec::new();
    let mut line_end = omitted;
    for (index, (original_line, masked_line)) in lines(&original).zip(lines(&masked)).enumerate() {
        line_end += original_line.len() as u64;
        if index == 0 && omitted > 0 {
            // The start of this line is missing, and with it the context that marks a credential.
            writeln!(timed, "[first {line_end} bytes omitted]")?;
            continue;
        }

        let sample = samples.get(samples.partition_point(|sample| sample.length < line_end));
        write!(timed, "{:7.2} s  ", ms(sample.map_or(now, |sample| sample.at)) / 1e3)?;
        timed.extend_from_slice(masked_line);
    }
    Ok(timed)
}

fn lines(text: &[u8]) -> impl Iterator<Item = &[u8]> {
    text.split_inclusive(|byte| *byte == b'\n')
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::linux::process::output::unnamed_file;

    /// Writes the pieces one second apart, starting at 1 s.
    fn timed(pieces: &[&str]) -> String {
        let zero = Instant::now();
        let mut output = unnamed_file().unwrap();
        let mut samples = Vec::new();
        for (second, piece) in (1..).zip(pieces) {
            output.write_all(piece.as_bytes()).unwrap();
            let length = output.metadata().unwrap().len();
            samples.push(OutputSample { length, at: zero + Duration::from_secs(second) });
        }
        String::from_utf8(timed_lines(&output, &samples, |at| (at - zero).as_secs_f64() * 1e3).unwrap()).unwrap()
    }

    #[test]
    fn a_line_has_the_time_of_its_end_even_after_a_masked_one() {
        let text = timed(&["--password a-very-long-secret\nwait", "ing\n", "last"]);
        assert_eq!(text, "   1.00 s  --password ***\n   2.00 s  waiting\n   3.00 s  last");
    }

    #[test]
    fn a_long_output_loses_its_start_and_the_line_that_is_cut() {
        let first = format!("--password {}\n", "x".repeat(1 << 20));
        assert_eq!(timed(&[&first, "end\n"]), format!("[first {} bytes omitted]\n   2.00 s  end\n", first.len()));
    }
}
