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
    let is_printable = |c: char| c == ' ' || !(c.is_control() || c.is_whitespace() || "\u{fffe}\u{ffff}".contains(c));
    match word.to_str().filter(|text| text.chars().all(is_printable)) {
        // zsh expands a leading `=`.
        Some(text) if !text.is_empty() && !text.starts_with('=') && text.chars().all(is_bare) => text.into(),
        // Each pass separates every second pair of spaces.
        Some(text) => format!("'{}'", text.replace('\'', r"'\''").replace("  ", " '' ").replace("  ", " '' ")),
        None => {
            let escaped = word.as_encoded_bytes().iter().fold(String::new(), |mut escaped, byte| {
                let _ = match char::from(*byte) {
                    c if is_bare(c) => write!(escaped, "{c}"),
                    _ => write!(escaped, "\\{byte:03o}"),
                };
                escaped
            });
            format!("$'{escaped}'")
        }
    }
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
        assert_eq!([quote(""), quote("[::1]:22"), quote("a\n1")], ["''", "'[::1]:22'", r"$'a\0121'"]);
    }
}
