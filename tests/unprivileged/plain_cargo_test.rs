//! Plain `cargo test` must run no test that needs privileges.

use std::fs;
use std::path::Path;

#[test]
fn every_other_test_binary_is_left_out_and_requires_isolation() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let manifest: toml::Table = fs::read_to_string(root.join("Cargo.toml")).unwrap().parse().unwrap();
    assert_eq!(manifest["lib"]["doctest"].as_bool(), Some(false));

    let mut left_out = Vec::new();
    for target in manifest["test"].as_array().unwrap() {
        assert_eq!(target["test"].as_bool(), Some(false), "{target:?}");
        left_out.push(target["name"].as_str().unwrap());
    }

    for entry in fs::read_dir(root.join("tests")).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_name().unwrap().to_str().unwrap();
        assert!(path.extension().is_none_or(|extension| extension != "rs"), "move {name} into a test binary");
        let Ok(main) = fs::read_to_string(path.join("main.rs")) else { continue };
        if name != "unprivileged" {
            assert!(left_out.contains(&name), "set `test = false` for {name} in Cargo.toml");
            assert!(main.contains("\ntestkit::require_isolation!();\n"), "{name} does not require isolation");
        }
    }
}
