//! Replaces credentials in text that playdead prints or records.
//!
//! Credentials are recognized by their context: a URL, an option, an assignment or an HTTP header. Those of secret
//! variables are also recognized by their value. Mask a text before truncating or escaping it, because both can destroy
//! a context or a value.

mod clients;
#[cfg(test)]
mod tests;
mod values;

use std::io::{self, BufRead, BufReader, Cursor, Read};
use std::ops::Range;

use self::clients::in_client_option;
pub(crate) use self::values::{remember_assignments, remember_variables};

const MASK: &[u8] = b"***";

/// Endings of the names of options, variables and fields whose value is a secret. They ignore case, and `-` matches
/// `_`.
const SECRET_SUFFIXES: [&str; 16] = [
    "password",
    "passwd",
    "passphrase",
    "-pass",
    "-pwd",
    "sshpass",
    "requirepass",
    "rediscli-auth",
    "valkeycli-auth",
    "secret",
    "secret-key",
    "private-key",
    "access-key",
    "api-key",
    "apikey",
    "token",
];

/// URL schemes in which a user name without a password is usually a token.
const TOKEN_SCHEMES: [&str; 3] = ["http", "https", "nats"];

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
    let mut secrets = [find_by_context(text), values::find(text)].concat();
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

fn find_by_context(text: &[u8]) -> Vec<Range<usize>> {
    let mut secrets = Vec::new();
    let mut last_end = 0;
    let mut at = 0;
    while at < text.len() {
        let secret = match text[at] {
            b':' if text[at..].starts_with(b"://") => in_url(text, at),
            b':' => in_header(text, at)
                .or_else(|| in_field(text, at))
                .or_else(|| in_yaml(text, at))
                .or_else(|| in_new_user(text, at)),
            b'=' => in_assignment(text, at).or_else(|| in_field(text, at)),
            b'-' => in_client_option(text, at).or_else(|| in_option(text, at)).or_else(|| in_pem(text, at)),
            b'@' => in_go_dsn(text, last_end, at),
            _ => None,
        };
        at += 1;
        if let Some(secret) = secret
            && !secret.is_empty()
        {
            last_end = secret.end;
            at = secret.end;
            secrets.push(secret);
        }
    }
    secrets
}

/// `SCHEME://USER:PASSWORD@HOST`. People do not always percent-encode, so the password may contain `/`, `#` or `@`.
fn in_url(text: &[u8], colon: usize) -> Option<Range<usize>> {
    let start = colon + "://".len();
    let end = (start..text.len()).find(|at| text[*at].is_ascii_whitespace() || text[*at..].starts_with(b"://"));
    let url = &text[..end.unwrap_or(text.len())];
    let user_end = skip(url, start, |byte| !b":/?#[\"".contains(&byte));
    let secret = if url.get(user_end) == Some(&b':') {
        let digits_end = skip(url, user_end + 1, |byte| byte.is_ascii_digit());
        let is_port = digits_end > user_end + 1 && url.get(digits_end).is_some_and(|byte| b"/?#\"'\\".contains(byte));
        let first_at = skip(url, user_end, |byte| byte != b'@');
        (!is_port).then(|| user_end + 1..skip(url, first_at, |byte| !b"/\"".contains(&byte)))
    } else {
        let scheme = name_before(text, colon);
        TOKEN_SCHEMES.iter().any(|known| is_named(scheme, known)).then_some(start..user_end)
    }?;
    Some(secret.start..secret.start + url[secret].iter().rposition(|byte| *byte == b'@')?)
}

/// `USER:PASSWORD@tcp(HOST)`, as Go's `mysql` driver expects it. The text before `first` is already masked.
fn in_go_dsn(text: &[u8], first: usize, at: usize) -> Option<Range<usize>> {
    if !["@tcp(", "@tcp4(", "@tcp6(", "@unix("].iter().any(|network| text[at..].starts_with(network.as_bytes())) {
        return None;
    }
    let before = text[first..at].rsplit(u8::is_ascii_whitespace).next()?;
    Some(at - before.len() + before.iter().position(|byte| *byte == b':')? + 1..at)
}

/// `Authorization: SCHEME SECRET` or `X-Api-Key: SECRET`.
fn in_header(text: &[u8], colon: usize) -> Option<Range<usize>> {
    let name = name_before(text, colon);
    let first = skip(text, colon + 1, is_blank);
    if !has_suffix(name, "authorization") {
        let is_header = name.get(..2).is_some_and(|start| is_named(start, "x-"));
        return is_header.then(|| secret_of(name, text, || value(text, first, None))).flatten();
    }
    let first_end = skip(text, first, is_name_byte);
    let has_scheme = ["basic", "bearer", "token"].iter().any(|scheme| is_named(&text[first..first_end], scheme));
    has_scheme.then(|| value(text, skip(text, first_end, is_blank), None))
}

/// `NAME=SECRET`, including `--NAME=SECRET`.
fn in_assignment(text: &[u8], equals: usize) -> Option<Range<usize>> {
    let name = name_before(text, equals);
    let before = text[..equals - name.len()].last().copied();
    let open_quote = before.filter(|byte| is_quote(*byte));
    // ODBC's `;Pwd=` is a password, unlike the shell's `PWD=`.
    let name = if before == Some(b';') && is_named(name, "pwd") { b"password" } else { name };
    secret_of(name, text, || value(text, equals + 1, open_quote)).filter(|secret| !secret.is_empty())
}

/// `"NAME": "SECRET"` or `NAME = "SECRET"`. Without the quotes around the value, this would match ordinary messages,
/// so only libpq's `password = SECRET` may omit them.
fn in_field(text: &[u8], separator: usize) -> Option<Range<usize>> {
    let start = skip(text, separator + 1, is_blank);
    let name_end = text[..separator].iter().rposition(|byte| !b" \t\"'\\".contains(byte))? + 1;
    let name = name_before(text, name_end);
    if text[separator] != b'=' || !has_suffix(name, "password") {
        quote_at(text, start)?;
    }
    secret_of(name, text, || value(text, start, None))
}

/// `--NAME SECRET`, also as two items of a printed list.
fn in_option(text: &[u8], dash: usize) -> Option<Range<usize>> {
    if text[..dash].last().is_some_and(|byte| is_name_byte(*byte)) {
        return None;
    }
    let name_end = skip(text, dash, is_name_byte);
    let name = &text[dash..name_end];
    if name.starts_with(b"--no-") {
        return None;
    }
    secret_of(name, text, || option_value(text, name_end).unwrap_or_default())
}

/// The word after an option. `None` if the option's own word continues, and empty if a long option follows.
fn option_value(text: &[u8], name_end: usize) -> Option<Range<usize>> {
    let is_list_item = matches!(text[name_end..], [b'"' | b'\'', b',', ..]);
    let mut start = skip(text, if is_list_item { name_end + 2 } else { name_end }, is_blank);
    if text[start..].starts_with(b"\\\n") {
        start = skip(text, start + 2, is_blank);
    }
    if start == name_end {
        return None;
    }
    Some(if text[start..].starts_with(b"--") { start..start } else { value(text, start, None) })
}

/// A line that is only `NAME: SECRET`. With more words, it would be an ordinary message.
fn in_yaml(text: &[u8], colon: usize) -> Option<Range<usize>> {
    let name = name_before(text, colon);
    let before = text[..colon - name.len()].iter().rfind(|byte| !b" \t-".contains(byte));
    if before.is_some_and(|byte| *byte != b'\n') || !is_secret_name(name) {
        return None;
    }
    let start = skip(text, colon + 1, is_blank);
    let end = skip(text, start, |byte| !byte.is_ascii_whitespace());
    let is_last_word = text.get(skip(text, end, is_blank)).is_none_or(|byte| b"\r\n#".contains(byte));
    (start > colon + 1 && is_last_word).then_some(start..end)
}

/// The lines of a private key in PEM format.
fn in_pem(text: &[u8], dash: usize) -> Option<Range<usize>> {
    if !text[dash..].starts_with(b"-----BEGIN ") {
        return None;
    }
    let label_end = skip(text, dash + "-----".len(), |byte| byte.is_ascii_uppercase() || byte == b' ');
    if !text[..label_end].ends_with(b"PRIVATE KEY") {
        return None;
    }
    let start = skip(text, label_end, |byte| b"-\r\n".contains(&byte));
    let is_in_body = |byte: u8| byte.is_ascii_alphanumeric() || b"+/=\r\n\\".contains(&byte);

    // Blanks are indentation, as in YAML, only in a whole key. Otherwise they may separate the words of a message.
    let indented_end = skip(text, start, |byte| is_in_body(byte) || is_blank(byte));
    let is_whole = text[indented_end..].starts_with(b"-----END ");
    Some(start..if is_whole { indented_end } else { skip(text, start, is_in_body) })
}

/// Whether the text ends within a key or certificate in PEM format.
fn ends_in_pem(text: &[u8]) -> bool {
    let tail = String::from_utf8_lossy(&text[text.len().saturating_sub(MAX_PEM_BYTES)..]);
    tail.rfind("-----BEGIN ") > tail.rfind("-----END ")
}

/// `user add NAME:SECRET` of etcdctl.
fn in_new_user(text: &[u8], colon: usize) -> Option<Range<usize>> {
    let before = &text[..colon - name_before(text, colon).len()];
    let open_quote = before.last().copied().filter(|byte| is_quote(*byte));
    let command = &before[..before.len() - open_quote.as_slice().len()];
    command.ends_with(b" user add ").then(|| value(text, colon + 1, open_quote))
}

fn is_secret_name(name: &[u8]) -> bool {
    SECRET_SUFFIXES.iter().any(|suffix| has_suffix(name, suffix))
}

/// The secret part of the value of an option, variable or field called `name`.
fn secret_of(name: &[u8], text: &[u8], value: impl FnOnce() -> Range<usize>) -> Option<Range<usize>> {
    if is_secret_name(name) {
        return Some(value());
    }
    // As in `curl -sSu`.
    let ends_with_short_user =
        matches!(name, [b'-', letters @ .., b'u'] if letters.iter().all(u8::is_ascii_alphabetic));
    if !ends_with_short_user
        && !["--user", "-u", "--proxy-user", "etcdctl-user"].iter().any(|known| is_named(name, known))
    {
        return None;
    }
    let value = value();
    let colon = skip(&text[..value.end], value.start, |byte| is_name_byte(byte) || b"@$".contains(&byte));
    let password = text[colon..value.end].strip_prefix(b":")?;
    // The same options also take a URL, or Docker's `UID:GID`.
    let is_ids = text[value.clone()].iter().all(|byte| byte.is_ascii_digit() || *byte == b':');
    (!is_ids && !password.starts_with(b"//")).then_some(colon + 1..value.end)
}

/// The shell word at `start`, without its outer quotes. `open_quote` is a quote that began before it.
fn value(text: &[u8], start: usize, open_quote: Option<u8>) -> Range<usize> {
    let ends_word = |at: usize| text.get(at).is_none_or(|byte| b" \t\r\n,;:&|)]}`".contains(byte));
    let closes_later = |from: usize| {
        let mut line = (from..text.len()).take_while(|at| text[*at] != b'\n');
        line.find(|at| text[*at] == b'\'' && text[at - 1] != b'\\').is_some_and(|at| ends_word(at + 1))
    };
    let own_quote = quote_at(text, start).filter(|quote| open_quote.as_slice() != *quote);
    let start = start + own_quote.map_or(0, <[u8]>::len);
    let mut quote = own_quote.unwrap_or(open_quote.as_slice());
    let mut at = start;
    while at < text.len() && text[at] != b'\n' {
        let closes = if quote.is_empty() { quote_at(text, at) } else { text[at..].starts_with(quote).then_some(quote) };
        match closes {
            Some(closing) if ends_word(at + closing.len()) => break,
            // The word continues, as in `"it's"'$5 now'`.
            Some(closing) if !quote.is_empty() => {
                at += closing.len();
                quote = quote_at(text, at).unwrap_or_default();
                at += quote.len();
            }
            Some(opening) => (quote, at) = (opening, at + opening.len()),
            _ if quote.is_empty() && text[at].is_ascii_whitespace() => break,
            // libpq escapes a quote inside single quotes. A shell does not, and its next quote opens a word.
            _ if text[at..].starts_with(b"\\'") && (quote != b"'" || closes_later(at + 2)) => at += 2,
            _ if quote != b"'" && matches!(text[at..], [b'\\', b'"' | b'\\' | b' ', ..]) => at += 2,
            _ => at += 1,
        }
    }
    start..at
}

/// The quote at this position. Inside a quoted message, a double quote is escaped, and so is a single quote inside a
/// quoted shell word.
fn quote_at(text: &[u8], at: usize) -> Option<&[u8]> {
    match text[at..] {
        [b'\'', b'\\', b'\'', b'\'', ..] => Some(&text[at..at + 4]),
        [b'"' | b'\'', ..] => Some(&text[at..=at]),
        [b'\\', b'"', ..] => Some(&text[at..at + 2]),
        _ => None,
    }
}

/// The first position from `start` whose byte is not `skipped`.
fn skip(text: &[u8], start: usize, skipped: impl Fn(u8) -> bool) -> usize {
    start + text[start..].iter().take_while(|byte| skipped(**byte)).count()
}

fn name_before(text: &[u8], end: usize) -> &[u8] {
    &text[end - text[..end].iter().rev().take_while(|byte| is_name_byte(**byte)).count()..end]
}

fn is_named(name: &[u8], known: &str) -> bool {
    let normalized = |byte: &u8| if *byte == b'_' { b'-' } else { byte.to_ascii_lowercase() };
    name.len() == known.len() && name.iter().map(normalized).eq(known.bytes())
}

fn has_suffix(name: &[u8], suffix: &str) -> bool {
    is_named(&name[name.len().saturating_sub(suffix.len())..], suffix)
}

fn is_name_byte(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_' | b'.')
}

fn is_blank(byte: u8) -> bool {
    matches!(byte, b' ' | b'\t')
}

fn is_quote(byte: u8) -> bool {
    matches!(byte, b'"' | b'\'')
}
