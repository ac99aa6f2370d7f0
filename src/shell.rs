//! Quotes the words of commands that messages suggest.
//!
//! A message is printed on one line, with runs of whitespace collapsed and control characters replaced. The quoted
//! form has neither, so it survives that.

use std::ffi::OsStr;
use std::fmt::Write;

/// Returns the text as one shell word.
pub(crate) fn quote(word: impl AsRef<OsStr>) -> String {
    let word = word.as_ref();
    let is_bare = |c: char| c.is_ascii_alphanumeric() || "-_./:,@%+=".contains(c);
    match word.to_str().filter(|text| text.chars().all(is_printable)) {
        // zsh expands a leading `=`.
        Some(text) if !text.is_empty() && !text.starts_with('=') && text.chars().all(is_bare) => text.into(),
        // Each pass separates every second pair of spaces.
        Some(text) => single_quoted(text).replace("  ", " '' ").replace("  ", " '' "),
        None => escape(word.as_encoded_bytes()),
    }
}

/// Like [`quote`], but leaves a script on its several lines. The result is not for a one-line message.
pub(crate) fn quote_script(word: &OsStr) -> String {
    let is_script = |text: &&str| text.contains('\n') && text.chars().all(|c| c == '\n' || is_printable(c));
    match word.to_str().filter(is_script) {
        Some(script) => single_quoted(script),
        None => quote(word),
    }
}

/// Quotes any text for any shell, and keeps its whitespace and control characters as they are.
pub(crate) fn single_quoted(text: &str) -> String {
    format!("'{}'", text.replace('\'', r"'\''"))
}

fn is_printable(c: char) -> bool {
    c == ' ' || !(c.is_control() || c.is_whitespace() || "\u{fffe}\u{ffff}".contains(c))
}

/// The `$'...'` form, which can express any byte.
fn escape(bytes: &[u8]) -> String {
    let mut escaped = String::new();
    for byte in bytes {
        let _ = match byte {
            b'\n' => write!(escaped, "\\n"),
            b'\t' => write!(escaped, "\\t"),
            b' ' if !escaped.ends_with(' ') => write!(escaped, " "),
            _ if byte.is_ascii_graphic() && !b"'\\".contains(byte) => write!(escaped, "{}", char::from(*byte)),
            _ => write!(escaped, "\\{byte:03o}"),
        };
    }
    format!("$'{escaped}'")
}

/// Returns an option with its value. A separate value that starts with `-` would be parsed as another option.
pub(crate) fn option(name: &str, value: impl AsRef<OsStr>) -> String {
    let separator = if value.as_ref().as_encoded_bytes().starts_with(b"-") { '=' } else { ' ' };
    format!("{name}{separator}{}", quote(value))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_words_with_special_characters_are_quoted() {
        assert_eq!(option("--netns", "/run/netns/a-1"), "--netns /run/netns/a-1");
        assert_eq!(option("--netns", "my ns"), "--netns 'my ns'");
        assert_eq!(option("--netns", "-x"), "--netns=-x");
        assert_eq!([quote(""), quote("[::1]:22"), quote("a\n1")], ["''", "'[::1]:22'", r"$'a\n1'"]);
        assert_eq!(quote("a\n  'b'"), r"$'a\n \040\047b\047'");
    }

    #[test]
    fn a_script_keeps_its_lines_unless_it_has_other_control_characters() {
        assert_eq!(quote_script("\n  echo 'a'\n".as_ref()), "'\n  echo '\\''a'\\''\n'");
        assert_eq!(quote_script("a\n\x1b".as_ref()), r"$'a\n\033'");
    }
}
