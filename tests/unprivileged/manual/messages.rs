//! Users search the troubleshooting page for the message that they saw, so its headings must follow a rewording.

use regex::Regex;

use super::page::{code_spans, files, path, prose, read};

#[test]
fn troubleshooting_headings_are_in_the_source() {
    let source: String = files(&path("src")).iter().map(|file| read(file)).collect();
    let comment_or_continuation = Regex::new(r"(?m)^ *//.*|\\\n *").unwrap();
    let code = comment_or_continuation.replace_all(&source, "");

    let page = prose(&path("docs/troubleshooting.md"));
    let messages: Vec<_> = page.lines().filter(|line| line.starts_with('#')).flat_map(code_spans).collect();
    assert_ne!(messages, [] as [&str; 0]);
    for message in messages {
        assert!(code.contains(message), "{message}");
    }
}
