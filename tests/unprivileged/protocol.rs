//! Two builds work together only if their protocol numbers are equal, so the number must change with the wire types.

use std::io::Write;
use std::path::Path;
use std::process::Stdio;

use serde_json::Value;

use crate::binary::powerless_playdead;

/// The modules whose types can cross a session.
const MODULES: [&str; 9] = ["cluster", "error.rs", "fault", "id.rs", "inject", "linux", "ops", "probe", "session"];

/// Appends each item that derives `Serialize`, or implements it or `Deserialize`, without comments and whitespace.
fn add_wire_types(path: &Path, text: &mut String) {
    if path.is_dir() {
        let mut children: Vec<_> = path.read_dir().unwrap().map(|entry| entry.unwrap().path()).collect();
        children.sort();
        for child in children {
            add_wire_types(&child, text);
        }
        return;
    }

    let source = std::fs::read_to_string(path).unwrap();
    let mut is_in_item = false;
    for line in source.lines().filter(|line| !line.trim_start().starts_with("//")) {
        let derives = line.starts_with("#[derive(") && line.contains("Serialize");
        is_in_item |= derives || (line.starts_with("impl") && line.contains("erialize"));
        if is_in_item {
            text.extend(line.split_whitespace());
            is_in_item = line.starts_with(' ') || !line.ends_with(['}', ';']);
        }
    }
}

#[test]
fn the_protocol_number_is_the_digest_of_the_wire_types() {
    let mut text = String::new();
    for module in MODULES {
        add_wire_types(&Path::new(env!("CARGO_MANIFEST_DIR")).join("src").join(module), &mut text);
    }
    for name in ["enumRequest{", "enumCall{", "structFaultRequest{", "structFaultEvidence{", "structAnswer{"] {
        assert!(text.contains(name), "{name} was not found");
    }
    let fnv = |hash: u32, byte: u8| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193);
    let digest = text.bytes().fold(0x811c_9dc5, fnv);

    let mut session = powerless_playdead().arg("session").stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    session.stdin.take().unwrap().write_all(b"{\"do\":\"capabilities\"}\n").unwrap();
    let reply: Value = serde_json::from_slice(&session.wait_with_output().unwrap().stdout).unwrap();
    let literal = format!("0x{:04x}_{:04x}", digest >> 16, digest & 0xffff);
    assert_eq!(reply["ok"]["protocol"], digest, "set PROTOCOL in src/session/version.rs to {literal}");
}
