//! Runs the scenarios in `scripts/scenarios`.

use std::fs;
use std::path::Path;

use crate::labs::Lab;

/// Runs a scenario on a new lab and returns its summary. It must pass and leave no fault active.
#[track_caller]
pub fn run_shipped(name: &str, members: u8) -> String {
    // etcd's default, with which users run these scenarios.
    let lab = Lab::with_heartbeat(members, 100);
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../scripts/scenarios").join(name).with_extension("toml");
    let out = lab.file("made", "").replace("made", "out");
    let output = lab.run(&format!("run {} --lab LAB --out {out}", file.display()));
    let said = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{said}{}", String::from_utf8_lossy(&output.stderr));
    for node in ["agent", "etcd1", "etcd2", "etcd3"] {
        assert_eq!(lab.listed(node), "", "{node}");
    }
    let out = Path::new(&out);
    assert!(fs::read_to_string(out.join("junit.xml")).unwrap().contains("failures=\"0\" errors=\"0\""));
    let logs = fs::read_dir(out.join("logs")).unwrap().flatten();
    // What ran before and goes on may have nothing to say; what was started has.
    let counts = |log: &fs::DirEntry| !name.starts_with("statefulset") || log.metadata().unwrap().len() > 0;
    let count = logs.filter(counts).count();
    assert!(count >= usize::from(members), "{count} logs of members");
    fs::read_to_string(out.join("summary.md")).unwrap()
}
