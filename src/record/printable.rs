//! Keeps printed text from being read as a workflow command of GitHub Actions.
//!
//! Its runner accepts `::NAME ...::` after the indentation of a line, and `##[NAME]` anywhere. They are escaped in every
//! environment, because sudo and containers hide the runner's variables.

use super::plain::plain;

/// Like [`plain`], for stdout and stderr. Also breaks each workflow command with a backslash.
pub(crate) fn printable(text: &str) -> String {
    let mut escaped = String::new();
    for line in plain(text).split_inclusive('\n') {
        let (indentation, rest) = line.split_at(line.len() - line.trim_start().len());
        escaped.push_str(indentation);
        if starts_with_command(rest) {
            escaped.push('\\');
        }
        escaped.push_str(rest);
    }
    escaped.replace("##[", r"##\[")
}

/// False for IPv6 addresses such as `::1` and `::ffff:10.0.0.1`.
fn starts_with_command(line: &str) -> bool {
    let Some(rest) = line.strip_prefix("::") else { return false };
    let Some((command, _)) = rest.split_once("::") else { return false };
    let name = command.split(' ').next().unwrap_or_default();
    name.starts_with(char::is_alphabetic) && !name.contains(':')
}

#[cfg(test)]
mod tests {
    use super::printable;

    #[test]
    fn workflow_commands_are_escaped() {
        for (text, expected) in [
            ("::stop-commands::x", r"\::stop-commands::x"),
            ("a\n \t\u{a0}::error file=a:1::b\n", "a\n \t\u{a0}\\::error file=a:1::b\n"),
            ("a\r::error::b", "a\u{fffd}::error::b"),
            ("a ##[error]b ###[group]", r"a ##\[error]b ###\[group]"),
        ] {
            assert_eq!(printable(text), expected);
            assert_eq!(printable(expected), expected);
        }
    }

    #[test]
    fn addresses_and_other_text_are_unchanged() {
        let text = "::1  ::2\n  ::ffff:10.0.0.1 to ::1\n::/0 ::\n::abcd\n\n  \nsaid ::error::a, std::io::Error ## [a]";
        assert_eq!(printable(text), text);
    }
}
