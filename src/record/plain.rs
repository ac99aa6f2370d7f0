//! Sanitizes untrusted text for documents and terminals.

use crate::mask::mask;

/// Replaces control characters, U+FFFE and U+FFFF by U+FFFD, because XML 1.0 forbids them (section 2.2) or a terminal
/// would interpret them. Keeps newlines and tabs.
pub(crate) fn plain(text: &str) -> String {
    let is_plain = |c: char| matches!(c, '\n' | '\t') || !(c.is_control() || matches!(c, '\u{fffe}' | '\u{ffff}'));
    text.chars().map(|c| if is_plain(c) { c } else { '\u{fffd}' }).collect()
}

/// Maximum lengths of a word and of a line in an error. Longer ones are shortened in the middle.
const LONGEST_WORD: usize = 200;
const LONGEST_LINE: usize = 2000;
/// How a message introduces a command or an option for the user to paste.
const COMMAND_MARKERS: [&str; 6] = ["run `", "use `", "run: ", "use --", "add --", "use the peer "];

/// Formats a message as one sanitized line, with credentials masked. Its length is bounded up to the first command that
/// it suggests, because a command must stay whole.
pub(crate) fn line(text: &str) -> String {
    let masked = mask(text).replace('\t', " ");
    let lines: Vec<_> = masked.lines().map(str::trim).filter(|line| !line.is_empty()).collect();
    let text = lines.join(" ");

    let command_start = COMMAND_MARKERS.iter().filter_map(|marker| text.find(marker)).min();
    let (problem, advice) = text.split_at(command_start.unwrap_or(text.len()));
    let mut words = String::new();
    for word in problem.split(' ') {
        words += &cut(word, LONGEST_WORD);
        words.push(' ');
    }
    words.pop();
    plain(&(cut(&words, LONGEST_LINE) + advice))
}

/// The most bytes that [`cut`] gives up to avoid splitting a word.
const WORD_SLACK: usize = 20;

/// Shortens the text by replacing its middle with an ellipsis, between words if it can. The end stays, because that is
/// where an error has its advice.
pub(crate) fn cut(text: &str, most: usize) -> String {
    let len = text.chars().count();
    if len <= most {
        return text.to_owned();
    }
    let head: String = text.chars().take(most * 3 / 4).collect();
    let tail: String = text.chars().skip(len - most / 4).collect();
    let head_end = head.rfind(' ').map(|blank| blank + 1).filter(|end| head.len() - end <= WORD_SLACK);
    let tail_start = tail.find(' ').filter(|start| *start <= WORD_SLACK);
    let head_end = head_end.unwrap_or(head.len());
    let tail_start = tail_start.unwrap_or(0);
    format!("{}\u{2026}{}", &head[..head_end], &tail[tail_start..])
}

/// Escapes the control characters that JSON allows unescaped: DEL and the C1 set, which can start a terminal sequence.
/// Also escapes `##[`, which [`printable`](super::printable()) would make invalid. All can occur only inside strings.
pub(crate) fn json(document: &str) -> String {
    let document = document.replace("##[", r"##\u005b");
    let shown = |c: char| if c.is_control() { format!("\\u{:04x}", u32::from(c)) } else { c.into() };
    if document.contains(char::is_control) { document.chars().map(shown).collect() } else { document }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_is_one_line_however_long_and_wild_a_name_is() {
        assert_eq!(line("no \"a\nb\t\u{1b}c\": do this\n"), "no \"a b \u{fffd}c\": do this");
        let long = line(&format!("{} is wrong: do this", "x".repeat(10_000)));
        assert!(long.len() < 300 && long.ends_with("x is wrong: do this"), "{long}");
        let long = line(&format!("no {}: do this", "x ".repeat(10_000)));
        assert!(long.len() < 2100 && long.ends_with("x : do this"), "{long}");
    }

    #[test]
    fn a_suggested_command_stays_whole() {
        let command = format!("sudo playdead hush db:1 -- java -cp {} 'a  b'", "lib/a.jar:".repeat(1000));
        for advice in [format!("run: {command}"), format!("run `{command}`, or stop")] {
            let line = line(&format!("{}; {advice}", "x".repeat(10_000)));
            assert!(line.ends_with(&advice) && line.len() < advice.len() + 300, "{line}");
        }
    }

    #[test]
    fn a_long_text_loses_whole_words_from_its_middle() {
        assert_eq!(cut("first second third fourth fifth sixth last", 28), "first second third \u{2026} last");
        assert_eq!(cut("abcdefghij", 8), "abcdef\u{2026}ij");
        assert_eq!(cut(&format!("error: {} end", "x".repeat(1000)), 200).chars().count(), 201);
    }

    #[test]
    fn a_document_stays_what_it_was_for_a_reader_of_json() {
        let document = serde_json::json!({ "a": "\u{1b}[31m\u{7f}\u{9b}31m\u{e9}\n\\##[error]" });
        let text = json(&document.to_string());
        assert!(!text.contains(char::is_control) && !text.contains("##["), "{text:?}");
        assert_eq!(serde_json::from_str::<serde_json::Value>(&text).unwrap(), document);
    }

    #[test]
    fn only_what_is_forbidden_is_replaced() {
        assert_eq!(
            plain("a\u{1b}[31m\0\u{7}\u{9b}\u{ffff}é\t\n"),
            "a\u{fffd}[31m\u{fffd}\u{fffd}\u{fffd}\u{fffd}é\t\n"
        );
    }
}
