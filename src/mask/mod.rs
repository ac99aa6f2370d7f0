//! Replaces credentials in text that playdead prints or records.
//!
//! Credentials are recognized by their context: a URL, an option, an assignment or an HTTP header. Those of secret
//! variables are also recognized by their value. Mask a text before truncating or escaping it, because both can destroy
//! a context or a value.

mod context;
#[cfg(test)]
mod tests;
mod values;

use std::io::{self, BufRead, BufReader, Cursor, Read};

pub(crate) use self::values::{remember_assignments, remember_variables};

const MASK: &[u8] = b"***";

/// [`Masked`] works on whole lines, but splits a line that is longer than this.
const MAX_LINE_BYTES: u64 = 1 << 20;
const BLOCK_BYTES: u64 = 1 << 16;
const MAX_PEM_BYTES: usize = 1 << 14;

/// Returns `text` with each credential replaced by `***`.
pub(crate) fn mask(text: &str) -> String {
    // Secrets begin and end between characters, so the result is valid UTF-8.
    String::from_utf8_lossy(&mask_bytes(text.as_bytes())).into_owned()
}

/// A reader that masks credentials in bounded memory, and passes all other bytes through.
pub(crate) struct Masked<R> {
    source: BufReader<R>,
    block: Cursor<Vec<u8>>,
}

impl<R: Read> Masked<R> {
    pub(crate) fn new(source: R) -> Self {
        Self { source: BufReader::new(source), block: Cursor::default() }
    }
}

impl<R: Read> Read for Masked<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.block.fill_buf()?.is_empty() {
            let mut lines = Vec::new();
            self.source.by_ref().take(BLOCK_BYTES).read_to_end(&mut lines)?;
            self.source.by_ref().take(MAX_LINE_BYTES).read_until(b'\n', &mut lines)?;
            while ends_in_pem(&lines) && (lines.len() as u64) < MAX_LINE_BYTES {
                if self.source.by_ref().take(MAX_LINE_BYTES).read_until(b'\n', &mut lines)? == 0 {
                    break;
                }
            }
            self.block = Cursor::new(mask_bytes(&lines));
        }
        self.block.read(buffer)
    }
}

/// Keeps the number of lines.
fn mask_bytes(text: &[u8]) -> Vec<u8> {
    let mut secrets = [context::find(text), values::find(text)].concat();
    secrets.sort_by_key(|secret| secret.start);

    let mut masked = Vec::with_capacity(text.len());
    let mut copied = 0;
    for secret in secrets {
        if secret.start >= copied {
            masked.extend_from_slice(&text[copied..secret.start]);
            masked.extend_from_slice(MASK);
            masked.extend(text[secret.clone()].iter().filter(|byte| **byte == b'\n'));
        }
        copied = copied.max(secret.end);
    }
    masked.extend_from_slice(&text[copied..]);
    masked
}

/// Whether the text ends within a key or certificate in PEM format.
fn ends_in_pem(text: &[u8]) -> bool {
    let tail = String::from_utf8_lossy(&text[text.len().saturating_sub(MAX_PEM_BYTES)..]);
    tail.rfind("-----BEGIN ") > tail.rfind("-----END ")
}
