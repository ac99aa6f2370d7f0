//! What `cargo install` and `cargo package` find in the repository. Nothing is compiled or downloaded.

use std::collections::BTreeSet;
use std::fs;
use std::process::Command;

use crate::scratch::Scratch;

/// Copies the working tree, without ignored files, into a new git repository.
const COMMIT_WORKING_TREE: &str = r#"
git init -q "$SCRATCH/repository"
git --git-dir "$SCRATCH/repository/.git" --work-tree . add --all
cd "$SCRATCH/repository"
git -c user.name=test -c user.email=test@localhost commit -qm test
git checkout -q .
"#;

fn cargo(scratch: &Scratch) -> Command {
    let mut cargo = scratch.cargo();
    cargo.current_dir(scratch.path("repository"));
    cargo
}

#[testkit::slow_test]
fn install_from_git_selects_playdead_without_a_package_name() {
    let scratch = Scratch::new();
    scratch.shell(COMMIT_WORKING_TREE);
    // An existing binary stops cargo after it has selected the package and before it compiles.
    scratch.shell(r#"install -D /dev/null "$SCRATCH/.cargo/bin/playdead""#);
    let url = format!("file://{}", scratch.path("repository").display());
    let output = cargo(&scratch).args(["install", "--no-track", "--git", &url]).output().unwrap();
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(error.contains("binary `playdead` already exists"), "{error}");
}

#[test]
fn the_crate_contains_only_the_sources_and_top_level_documents() {
    let scratch = Scratch::new();
    scratch.shell(COMMIT_WORKING_TREE);
    let output = cargo(&scratch).args(["package", "--list", "--offline", "--exclude-lockfile"]).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let packaged = String::from_utf8(output.stdout).unwrap();
    let sources = scratch.shell(r#"git -C "$SCRATCH/repository" ls-files src"#);
    let others = [".cargo_vcs_info.json", "CHANGELOG.md", "Cargo.toml", "Cargo.toml.orig", "LICENSE", "README.md"];
    let packaged: BTreeSet<_> = packaged.lines().collect();
    assert_eq!(packaged, sources.lines().chain(others).collect());

    let root = scratch.path("repository").canonicalize().unwrap();
    for source in sources.lines().map(|source| root.join(source)) {
        let text = fs::read_to_string(&source).unwrap();
        for included in included_files(&text) {
            let path = source.with_file_name(included).canonicalize().unwrap();
            let path = path.strip_prefix(&root).unwrap().to_str().unwrap();
            assert!(packaged.contains(path), "{} includes {path}, which is not packaged", source.display());
        }
    }
}

fn included_files(source: &str) -> impl Iterator<Item = &str> {
    ["include!(\"", "include_str!(\"", "include_bytes!(\"", "#[path = \""]
        .into_iter()
        .flat_map(|opening| source.split(opening).skip(1))
        .filter_map(|rest| rest.split('"').next())
}
