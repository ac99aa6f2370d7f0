//! Two builds work together only if their protocol numbers are equal, so the number must change with the wire types.

use std::io::Write;
use std::path::Path;
use std::process::Stdio;

use serde_json::Value;

use crate::binary::powerless_playdead;

/// The modules whose types can cross a session.
const MODULES: [&str; 9] = ["cluster", "error.rs", "fault", "id.rs", "inject", "linux", "ops", "probe", "session"];

/// Appends each item that can define a wire format, without comments and whitespace. The types of a fault also cross a
/// session as the text that they display and parse.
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
    let is_of_fault = path.components().any(|part| part.as_os_str() == "fault");
    let markers: &[&str] = if is_of_fault { &["erialize", "FromStr", "Display", "strum"] } else { &["erialize"] };
    let mut item = String::new();
    for line in source.lines().filter(|line| !line.trim_start().starts_with("//")) {
        item.extend(line.split_whitespace());
        if line.starts_with(' ') || !line.ends_with(['}', ';']) {
            continue;
        }
        let is_definition = item.starts_with("#[derive(") || item.starts_with("impl");
        let head = item.split('{').next().unwrap();
        if is_definition && markers.iter().any(|marker| head.contains(marker)) {
            text.push_str(&item);
        }
        item.clear();
    }
}

#[test]
fn the_protocol_number_is_the_digest_of_the_wire_types() {
    let mut text = String::new();
    for module in MODULES {
        add_wire_types(&Path::new(env!("CARGO_MANIFEST_DIR")).join("src").join(module), &mut text);
    }
    for name in [
        "enumRequest{",
        "enumCall{",
        "structFaultRequest{",
        "structFaultEvidence{",
        "structAnswer{",
        "enumProto{",
        "FromStrforLoss{",
    ] {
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
