//! Loads the drills that `scripts/record-drills` has saved.

use std::process::Command;
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::linux::process::tool::Tool;

pub(super) const DRILLS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/etcd/drills");

pub(super) fn load<T: Serialize + DeserializeOwned>(drill: &str, edit: impl Fn(&mut Value)) -> Vec<(String, T)> {
    let path = format!("{DRILLS}/{drill}.json.gz");
    let output = Tool::new(Command::new("gzip").args(["-dc", &path]), Duration::from_secs(60)).run().unwrap();
    assert!(output.status.success(), "{output:?}");

    let mut recordings = Vec::new();
    for saved in serde_json::Deserializer::from_slice(&output.stdout).into_iter::<Value>() {
        let mut saved = saved.unwrap();
        edit(&mut saved[1]);
        let stale = format!("{drill} does not have the fields of a recording; run scripts/record-drills");
        let recording = Deserialize::deserialize(&saved).expect(&stale);
        // serde ignores an unknown field, and accepts a missing `Option`.
        assert!(serde_json::to_value(&recording).unwrap() == saved, "{stale}");
        recordings.push(recording);
    }
    recordings
}
