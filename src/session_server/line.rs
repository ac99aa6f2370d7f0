//! Reads and parses a request line within limits, because running out of memory would end the session and its faults.
//!
//! The line's length is not enough of a limit: a parsed list entry takes up to 250 bytes, and an object 1 KiB. So both are
//! counted before they are parsed. The `id` stays text, and has no such limit.

use std::collections::BTreeMap;
use std::io::{BufRead, Read};

use memchr::{memchr_iter, memchr3_iter};
use serde::de::IgnoredAny;
use serde_json::value::RawValue;
use serde_json::{Map, Value};

use crate::error::Usage;

/// Maximum length of a request, without its newline.
const MAX_LINE_MIB: u64 = 16;
/// More than the number of different addresses that fit in a line.
const MAX_ENTRIES: usize = 2_000_000;
const MAX_OBJECTS: usize = 100_000;

/// A line of input, or the error for one that is too long.
pub(super) type Line = Result<Vec<u8>, Usage>;

/// Returns `None` at EOF. A line that is too long is discarded up to its newline.
pub(super) fn read_line(input: &mut impl BufRead) -> Option<Line> {
    let mut line = Vec::new();
    let limit = (MAX_LINE_MIB << 20) + 1;
    let length = input.take(limit).read_until(b'\n', &mut line).ok()?;
    if length as u64 == limit && !line.ends_with(b"\n") {
        input.skip_until(b'\n').ok()?;
        return Some(Err(Usage(format!("invalid request: the line is longer than the limit of {MAX_LINE_MIB} MiB"))));
    }
    (length > 0).then_some(Ok(line))
}

/// A request whose values are still JSON text.
pub(super) struct RawRequest<'a>(BTreeMap<String, &'a RawValue>);

impl<'a> RawRequest<'a> {
    pub(super) fn split(line: &'a [u8]) -> Result<Self, Usage> {
        // serde's type error would quote a string with its credentials.
        if !line.trim_ascii_start().starts_with(b"{") {
            serde_json::from_slice::<IgnoredAny>(line).map_err(|error| invalid(&error))?;
            return Err(Usage("invalid request: expected a JSON object".into()));
        }
        serde_json::from_slice(line).map(Self).map_err(|error| invalid(&error))
    }

    /// A tab or carriage return between its tokens becomes a space, because a reply has no control characters.
    pub(super) fn take_id(&mut self) -> Option<Box<RawValue>> {
        let id = self.0.remove("id")?;
        RawValue::from_string(id.get().replace(['\t', '\r'], " ")).ok()
    }

    pub(super) fn parse(self) -> Result<Map<String, Value>, Usage> {
        self.check_size()?;
        let mut request = Map::new();
        for (field, text) in self.0 {
            request.insert(field, serde_json::from_str(text.get()).map_err(|error| invalid(&error))?);
        }
        Ok(request)
    }

    /// Also counts inside strings, which can be lists. A URL may write its commas as `%2C`.
    fn check_size(&self) -> Result<(), Usage> {
        let mut entries = self.0.len();
        let mut objects = 0;
        for text in self.0.values() {
            entries += memchr3_iter(b',', b'[', b'%', text.get().as_bytes()).count();
            objects += memchr_iter(b'{', text.get().as_bytes()).count();
        }

        if entries > MAX_ENTRIES {
            return Err(Usage(format!(
                "invalid request: more than the limit of {MAX_ENTRIES} fields and list entries"
            )));
        }
        if objects > MAX_OBJECTS {
            return Err(Usage(format!("invalid request: more than the limit of {MAX_OBJECTS} objects")));
        }
        Ok(())
    }
}

pub(super) fn invalid(error: &serde_json::Error) -> Usage {
    Usage(format!("invalid request: {error}"))
}
