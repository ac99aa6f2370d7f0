//! Quotes the words of commands that messages suggest.
//!
//! A message is printed on one line, with control characters replaced. The quoted form has none, so it survives that.

use std::ffi::OsStr;

/// Returns the text as one shell word.
pub(crate) fn quote(word: impl AsRef<OsStr>) -> String {
    let word = word.as_ref();
    let is_printable = |c: char| !c.is_control() && !matches!(c, '\u{fffe}' | '\u{ffff}');
    match word.to_str() {
        Some(text) if text.chars().all(is_printable) => for_sh(text),
        _ => format!("$'{}'", word.as_encoded_bytes().escape_ascii()),
    }
}

/// Like [`quote`], but leaves a script on its several lines. The result is not for a one-line message.
pub(crate) fn quote_script(word: &OsStr) -> String {
    match word.to_str() {
        Some(text) if text.chars().all(|c| c == '\n' || !c.is_control()) => for_sh(text),
        _ => quote(word),
    }
}

/// Quotes text for any shell, and keeps its control characters as they are.
pub(crate) fn for_sh(text: &str) -> String {
    // shlex would quote lists and options with values, and break up a script so that its author cannot recognize it.
    let is_bare = |c: char| c.is_ascii_alphanumeric() || "-_./:,@%+=".contains(c);
    // An empty word needs quotes, and zsh expands a leading `=`.
    if text.starts_with(|c| c != '=') && text.chars().all(is_bare) {
        return text.into();
    }
    format!("'{}'", text.replace('\'', r"'\''"))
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
        assert_eq!([quote(""), quote("[::1]:22"), quote("a\n'1'")], ["''", "'[::1]:22'", r"$'a\n\'1\''"]);
    }

    #[test]
    fn a_script_keeps_its_lines_unless_it_has_other_control_characters() {
        assert_eq!(quote_script("\n  echo 'a'\n".as_ref()), "'\n  echo '\\''a'\\''\n'");
        assert_eq!(quote_script("a\n\x1b".as_ref()), r"$'a\n\x1b'");
    }
}
