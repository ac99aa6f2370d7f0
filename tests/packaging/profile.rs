//! What the build profiles of Cargo.toml do to a binary.

use std::fs;

use crate::scratch::Scratch;

/// Builds an empty program with the same name and profiles, because playdead itself takes minutes.
#[testkit::slow_test]
fn the_profile_for_packages_strips_the_binary() {
    let scratch = Scratch::new();
    let manifest = include_str!("../../Cargo.toml");
    let profiles = &manifest[manifest.find("\n[profile.").unwrap()..];
    fs::create_dir(scratch.path("src")).unwrap();
    fs::write(scratch.path("src/main.rs"), "fn main() {}").unwrap();
    fs::write(scratch.path("Cargo.toml"), format!("[package]\nname = \"playdead\"\n[workspace]\n{profiles}")).unwrap();
    let mut cargo = scratch.cargo();
    let output =
        cargo.args(["build", "--offline", "--profile", "dist"]).current_dir(scratch.path("")).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let sections = scratch.shell(r#"readelf --sections "$SCRATCH/target/dist/playdead""#);
    assert!(sections.contains(".text") && !sections.contains(".symtab"), "{sections}");
}
