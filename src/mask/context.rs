//! Finds credentials by the text around them. All patterns ignore case, and take linear time.
//!
//! Compiling them all takes longer than an injection, so each is compiled only once a text has one of its clues.

use std::ops::Range;
use std::sync::{LazyLock, OnceLock};

use memchr::{memchr_iter, memmem};
use regex::bytes::{Regex, RegexBuilder};

/// The end of the name of an option, variable or field whose value is a secret.
const SECRET: &str = "(?:password|passwd|passphrase|[-_]pass|[-_]pwd|sshpass|requirepass|(?:redis|valkey)cli[-_]auth|\
                      secret|(?:secret|private|access|api)[-_]key|apikey|token)";
/// An option or variable whose value is `USER:PASSWORD`, as in `curl -sSu`.
const USER: &str = r"(?:--user|--proxy-user|-[a-z]*u|etcdctl[-_]user)";
/// What separates an option from its value, also as two items of a printed list or across a continued line.
const GAP: &str = r#"(?:(?:['"],[ \t]*|[ \t]+)(?:\\\n[ \t]*)?|\\\n[ \t]*)"#;

/// The clues for [`SECRET`], and for the other names that the patterns have in its place.
const SECRET_CLUES: &[&str] = &[
    "passw",
    "passphrase",
    "-pass",
    "_pass",
    "sshpass",
    "requirepass",
    "-pwd",
    "_pwd",
    ";pwd",
    "cli-auth",
    "cli_auth",
    "authorization:",
    "secret",
    "private-key",
    "access-key",
    "api-key",
    "private_key",
    "access_key",
    "api_key",
    "apikey",
    "token",
];
/// The clues for [`USER`] before `=` or a [`GAP`].
const USER_CLUES: &[&str] = &["-user", "_user", "u=", "u ", "u\t", "u'", "u\"", "u\\"];

struct Context {
    /// In lower case. A text in which the pattern finds a secret has at least one of them.
    clues: &'static [&'static str],
    pattern: &'static str,
    compiled: OnceLock<Regex>,
}

impl Context {
    const fn new(clues: &'static [&'static str], pattern: &'static str) -> Self {
        Self { clues, pattern, compiled: OnceLock::new() }
    }

    fn regex(&self) -> &Regex {
        self.compiled.get_or_init(|| compile(self.pattern))
    }
}

/// The group `secret` is a whole secret. At the empty group `word` or `argument`, a shell word begins that is one, and
/// `quote` is then a quote that has already been opened. An alternative without these groups is an exception.
/// Adjacent rows with the same clues share one search for them.
static CONTEXTS: [Context; 14] = [
    // A URL, unless the colon starts a port. People do not always percent-encode `/`, `#` or `@` in a password.
    Context::new(&["@"], r#"://[^\s:/?#\["]*:(?:\d+[/?#"'\\]|(?<secret>[^\s@]*(?:@[^\s/"]*)?)@)"#),
    // In these schemes, a user name without a password is usually a token.
    Context::new(&["@"], r#"\b(?:https?|nats)://(?<secret>[^\s:/?#\["]*)@"#),
    // A DSN of Go's `mysql` driver.
    Context::new(&["@"], r":(?://[^\s:]*:)?(?<secret>\S*)@(?:tcp[46]?|unix)\("),
    // HTTP headers.
    Context::new(
        SECRET_CLUES,
        r"(?:authorization:[ \t]*(?:basic|bearer|token)\b|\bx(?:-[\w.-]*)?SECRET:)[ \t]*(?<word>)",
    ),
    // An assignment. ODBC's `;Pwd=` is a password, unlike the shell's `PWD=`.
    Context::new(SECRET_CLUES, r#"(?:(?<quote>['"])?[\w.-]*SECRET|;pwd)=(?<word>)"#),
    // A field. Without the quote, this would match ordinary messages.
    Context::new(SECRET_CLUES, r#"SECRET[ \t"'\\]*[:=][ \t]*(?<word>)(?:['"]|\\")"#),
    // libpq allows spaces without a quote.
    Context::new(SECRET_CLUES, r#"password[ \t"'\\]*=[ \t]*(?<word>)"#),
    // An option.
    Context::new(SECRET_CLUES, r"(?:^|[^\w.-])(?:--no-[\w.-]*|-(?:pass|pwd|[\w.-]*SECRET)GAP(?<argument>))"),
    // A line of YAML. With more words, it would be an ordinary message.
    Context::new(SECRET_CLUES, r"(?m)^[ \t-]*[\w.-]*SECRET:[ \t]+(?<secret>\S+)[ \t]*(?:$|[\r#])"),
    // The options for a user also take a URL, or Docker's `UID:GID`.
    Context::new(USER_CLUES, r#"(?:^|(?<quote>['"])|[^\w.-])USER=(?:\d*:\d*(?:[\s'"]|$)|\w+://|[\w.@$-]*:(?<word>))"#),
    Context::new(
        USER_CLUES,
        r#"(?:^|[^\w.-])USER(?:=|GAP)(?<quote>'\\''|['"]|\\")?(?:\d*:\d*(?:[\s'"]|$)|\w+://|[\w.@$-]*:(?<word>))"#,
    ),
    // etcdctl.
    Context::new(&[" user add "], r#" user add (?<quote>['"])?[\w.-]*:(?<word>)"#),
    // A private key. Blanks are indentation only in a whole key, and otherwise separate the words of a message.
    Context::new(&["-----begin "], r"-----BEGIN [A-Z ]*PRIVATE KEY[-\r\n]*(?<secret>[a-z0-9+/=\r\n\\]*)"),
    Context::new(&["-----begin "], r"-----BEGIN [A-Z ]*PRIVATE KEY[-\r\n]*(?<secret>[a-z0-9+/=\r\n\\ \t]*)-----END "),
];

/// How far before an option its program is searched for.
const MAX_COMMAND_BYTES: usize = 1024;

/// Clients with their password option, which takes `-p SECRET` or `-pSECRET`. For mysql, the word after a bare `-p` is a
/// database. sshpass starts the programs in the last row, which have their own options.
const CLIENTS: [(&str, &str); 6] = [
    ("redis-cli redis-benchmark valkey-cli valkey-benchmark keydb-cli", "-a"),
    (MYSQL, "-p"),
    ("mongo mongosh mongodump mongorestore cqlsh rabbitmqadmin sshpass login", "-p"),
    ("mosquitto_pub mosquitto_sub sqlcmd", "-P"),
    ("ldapsearch ldapadd ldapmodify ldapwhoami", "-w"),
    ("ssh scp sftp rsync", ""),
];
const MYSQL: &str = "mysql mysqladmin mysqldump mysqlsh mariadb mariadb-admin mariadb-dump";

static LEADING_GAP: LazyLock<Regex> = LazyLock::new(|| compile("^GAP"));
static SECRET_NAME: LazyLock<Regex> = LazyLock::new(|| compile("SECRET$"));

fn has_clue(lower_case: &[u8], clues: &[&str]) -> bool {
    clues.iter().any(|clue| memmem::find(lower_case, clue.as_bytes()).is_some())
}

fn expand(pattern: &str) -> String {
    pattern.replace("SECRET", SECRET).replace("USER", USER).replace("GAP", GAP)
}

fn compile(pattern: &str) -> Regex {
    RegexBuilder::new(&expand(pattern)).unicode(false).case_insensitive(true).build().expect("the patterns are valid")
}

pub(super) fn is_secret_name(name: &[u8]) -> bool {
    has_clue(&name.to_ascii_lowercase(), SECRET_CLUES) && SECRET_NAME.is_match(name)
}

/// The secrets may overlap.
pub(super) fn find(text: &[u8]) -> Vec<Range<usize>> {
    let of_clients: Vec<_> = memchr_iter(b'-', text).filter_map(|dash| client_password(text, dash)).collect();
    let mut secrets = of_clients.clone();
    let lower_case = text.to_ascii_lowercase();
    let groups = CONTEXTS.chunk_by(|one, next| one.clues == next.clues);
    for context in groups.filter(|group| has_clue(&lower_case, group[0].clues)).flatten() {
        let pattern = context.regex();
        let mut position = 0;
        while let Some(found) = pattern.captures_at(text, position) {
            let quote = found.name("quote").map_or(&[][..], |quote| quote.as_bytes());
            // `mysql -psecret` is no option of that name.
            let after_letter = found.get_match().start() + " -p".len();
            let is_attached = of_clients.binary_search_by_key(&after_letter, |secret| secret.start).is_ok();
            let argument = found.name("argument").filter(|at| !is_attached && !text[at.end()..].starts_with(b"--"));
            let secret = match found.name("word").or(argument) {
                Some(start) => word(text, start.end(), quote),
                None => found.name("secret").map_or_default(|secret| secret.range()),
            };
            // The last byte of a match may be the separator before the next one.
            position = secret.end.max(found.get_match().end() - 1);
            secrets.push(secret);
        }
    }
    secrets.retain(|secret| !secret.is_empty());
    secrets
}

/// The password in the short option at `dash`, if its program takes one there. The same letter means something else to
/// others.
fn client_password(text: &[u8], dash: usize) -> Option<Range<usize>> {
    let start = dash.checked_sub(1)?;
    let end = dash + "-p".len();
    let option = text.get(dash..end)?;
    if !b" \t'\"".contains(&text[start]) || !CLIENTS.iter().any(|(_, name)| name.as_bytes() == option) {
        return None;
    }
    let (programs, name) = last_client(&text[start.saturating_sub(MAX_COMMAND_BYTES)..start])?;
    if name.as_bytes() != option {
        return None;
    }

    let gap_length = LEADING_GAP.find(&text[end..]).map_or(0, |gap| gap.len());
    let has_gap = gap_length > 0;
    let value_start = end + gap_length;
    if has_gap && programs == MYSQL {
        return None;
    }
    let open_quote = if has_gap { b"" } else { text[start..dash].trim_ascii() };
    let secret = word(text, value_start, open_quote);

    // In `docker run --name mongo -p 27017:27017`, the word is no program.
    let word = &text[secret.clone()];
    let is_ports = word.contains(&b':') && word.iter().all(|byte| byte.is_ascii_digit() || b":.".contains(byte));
    let is_option = has_gap && text[value_start..].starts_with(b"--");
    (!is_ports && !is_option).then_some(secret)
}

/// Finds the last known program of the shell command with which `before` ends.
fn last_client(before: &[u8]) -> Option<(&'static str, &'static str)> {
    let before = String::from_utf8_lossy(before).replace("\\\n", " ").replace("&&", ";").replace(" & ", ";");
    let command = before.rsplit(['\n', ';', '|']).next()?;
    let is_in_path = |c: char| c.is_ascii_alphanumeric() || "-_./".contains(c);
    for word in command.rsplit(|c| !is_in_path(c)) {
        let program = word.rsplit_once("bin/").map_or(word.trim_start_matches("./"), |(_, name)| name);
        if let Some(client) = CLIENTS.iter().find(|(programs, _)| programs.split(' ').any(|known| known == program)) {
            return Some(*client);
        }
    }
    None
}

/// The shell word at `start`, without its outer quotes. `open_quote` is a quote that began before it, or empty.
fn word(text: &[u8], start: usize, open_quote: &[u8]) -> Range<usize> {
    let ends_word = |at: usize| text.get(at).is_none_or(|byte| b" \t\r\n,;:&|)]}`".contains(byte));
    let closes_later = |from: usize| {
        let mut line = (from..text.len()).take_while(|at| text[*at] != b'\n');
        line.find(|at| text[*at] == b'\'' && text[at - 1] != b'\\').is_some_and(|at| ends_word(at + 1))
    };
    let own_quote = quote_at(text, start).filter(|quote| open_quote != *quote);
    let start = start + own_quote.map_or(0, <[u8]>::len);
    let mut quote = own_quote.unwrap_or(open_quote);
    let mut at = start;
    while at < text.len() && text[at] != b'\n' {
        let closes = if quote.is_empty() {
            quote_at(text, at)
        } else if text[at..].starts_with(quote) {
            Some(quote)
        } else {
            None
        };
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

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::strategy::ValueTree;
    use proptest::string::bytes_regex;
    use proptest::test_runner::TestRunner;

    use super::*;

    /// proptest cannot generate text for assertions.
    fn without_assertions(pattern: &str) -> String {
        let mut plain = pattern.replace("(?:^|", "(?:");
        for assertion in [r"\b", "(?m)^", "|$", "$|"] {
            plain = plain.replace(assertion, "");
        }
        plain
    }

    #[test]
    fn every_text_with_a_secret_has_a_clue() {
        let mut runner = TestRunner::deterministic();
        for context in &CONTEXTS {
            let texts = bytes_regex(&format!("(?i-u){}", without_assertions(&expand(context.pattern)))).unwrap();
            let mut with_secret = 0;
            for _ in 0..300 {
                let text = texts.new_tree(&mut runner).unwrap().current();
                let Some(found) = context.regex().captures(&text) else { continue };
                if ["secret", "word", "argument"].iter().any(|group| found.name(group).is_some()) {
                    with_secret += 1;
                    assert!(has_clue(&text.to_ascii_lowercase(), context.clues), "{}", text.escape_ascii());
                }
            }
            assert!(with_secret > 30, "{}", context.pattern);
        }
    }
}
