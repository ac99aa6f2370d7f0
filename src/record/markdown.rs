//! Embeds arbitrary text in Markdown.
//!
//! Text that could be taken for markup goes into a code span. Backslash escapes would not stop GitHub from replacing
//! `:a:` in an IPv6 address by an emoji, or from linking addresses and mentions.

/// Text for a table cell.
pub(super) fn cell(text: &str) -> String {
    inline(text).replace('|', "\\|")
}

/// Text for the start of a line, where `-` or `1.` would begin a list.
pub(super) fn paragraph(text: &str) -> String {
    let text = text.trim();
    if text.starts_with(char::is_alphabetic) { inline(text) } else { code(text) }
}

/// Text for the middle of a line.
pub(super) fn inline(text: &str) -> String {
    let text = text.trim().replace('\n', " ");
    let is_plain = |word: &str| {
        word.chars().all(|c| c.is_alphanumeric() || ".,:;()-+/=?%'\"".contains(c))
            && word.matches(':').count() <= 1
            && !word.contains("://")
            && !word.to_ascii_lowercase().contains("www.")
    };
    if text.split(' ').all(is_plain) { text } else { code(&text) }
}

/// A fenced block of shell code, which keeps its lines.
pub(super) fn code_block(text: &str) -> String {
    format!("{fence}sh\n{text}\n{fence}", fence = fence_for(text))
}

/// The same for plain text.
pub(super) fn text_block(text: &str) -> String {
    format!("{fence}text\n{text}\n{fence}", fence = fence_for(text))
}

fn fence_for(text: &str) -> String {
    "`".repeat(longest_backtick_run(text).max(2) + 1)
}

fn longest_backtick_run(text: &str) -> usize {
    text.split(|c| c != '`').map(str::len).max().unwrap_or_default()
}

fn code(text: &str) -> String {
    let longest_run = longest_backtick_run(text);
    let fence = "`".repeat(longest_run + 1);
    let padding = if longest_run > 0 { " " } else { "" };
    format!("{fence}{padding}{}{padding}{fence}", text.replace('\n', " "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn markup_goes_into_a_code_span_that_it_cannot_leave() {
        for (text, expected) in [
            ("", ""),
            ("dead-host etcd1:2379 --node a (ok)", "dead-host etcd1:2379 --node a (ok)"),
            ("tests/__init__.py 2*3*4", "`tests/__init__.py 2*3*4`"),
            ("![x](http://h/x.png)", "`![x](http://h/x.png)`"),
            ("http://h/x", "`http://h/x`"),
            ("<b>&amp;", "`<b>&amp;`"),
            ("fd00::a:1", "`fd00::a:1`"),
            ("a | b", "`a \\| b`"),
            ("`a` ``b``", "``` `a` ``b`` ```"),
            ("a\n\n# b", "`a  # b`"),
        ] {
            assert_eq!(cell(text), expected);
        }
        assert_eq!(
            ["Plain.", "1. a", "- a\n- b", "a | b"].map(paragraph),
            ["Plain.", "`1. a`", "`- a - b`", "`a | b`"]
        );
    }
}
