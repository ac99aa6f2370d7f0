//! The files shipped in the .deb and the tarball.

use crate::scratch::Scratch;

#[test]
fn the_installed_manual_has_examples_and_no_broken_links() {
    let scratch = Scratch::new();
    scratch.shell(r#"scripts/packaging/stage "$PLAYDEAD" "$SCRATCH/usr""#);
    scratch.shell(r#"scripts/packaging/check-links "$SCRATCH/usr/share/doc/playdead""#);
    for example in ["sudoers", "scenarios/leader-isolated.toml", "http2_client.go"] {
        assert!(scratch.path("usr/share/doc/playdead/examples").join(example).is_file(), "{example}");
    }
}

#[test]
fn the_link_check_reports_missing_files() {
    let scratch = Scratch::new();
    let page = "[a](page.md#top) [b](#top) [c](https://example.org) ![d](missing.svg)\n[e]: missing.md\n";
    std::fs::write(scratch.path("page.md"), page).unwrap();
    assert_eq!(
        scratch.shell(r#"! scripts/packaging/check-links "$SCRATCH" 2>&1"#),
        "page.md: broken link to missing.svg\npage.md: broken link to missing.md\nchecked 3 links\n"
    );
}

#[test]
fn the_sudoers_example_allows_the_session_at_both_paths_and_uses_no_patterns() {
    let rules = Scratch::new().shell("visudo -cqf scripts/packaging/sudoers; grep -v '^#' scripts/packaging/sudoers");
    assert!(rules.contains(" /usr/bin/playdead session, /usr/local/bin/playdead session\n"), "{rules}");
    assert!(!rules.contains(['^', '$', '*', '?', '[']), "sudo-rs rejects patterns in arguments: {rules}");
}

/// Ubuntu 26.04 has uutils 0.8 and sudo-rs.
#[test]
fn the_scripts_and_examples_avoid_what_newer_systems_do_differently() {
    for (pattern, difference) in [
        ("%[0-9]N", "uutils' date ignores the width"),
        (r"\binstall .*-D\b", "uutils' install replaces a symlink in the path by a directory"),
        (r"\binstall .*/dev/stdin", "uutils' install fails if the destination exists"),
        ("sudo -E", "sudo-rs ignores the option"),
        ("ETCDCTL_API *= *.?3", "etcdctl 3.6 warns about the variable"),
    ] {
        let search = format!("grep -rnIE '{pattern}' scripts examples docs README.md Vagrantfile || [ $? = 1 ]");
        assert_eq!(Scratch::new().shell(&search), "", "{difference}");
    }
}
