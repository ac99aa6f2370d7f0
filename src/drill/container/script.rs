//! Reads a start script to see which engine it calls. This is only a text search, and `--engine` overrides it.

use std::collections::BTreeSet;
use std::fs;

use anyhow::Result;

use super::{EngineName, OPTIONS_VARIABLE};
use crate::error::Usage;
use crate::linux::process::privilege::as_caller;

const MAX_SCRIPT_BYTES: u64 = 1 << 20;

/// The words of COMMAND, as for `sh -c`, followed by the text files that they name.
pub(super) fn read(command: &[String]) -> Result<String> {
    let files: Vec<_> = as_caller(|| command.iter().filter_map(|word| read_text_file(word)).collect())?;
    Ok(format!("{}\n{}", command.join(" "), files.join("\n")))
}

fn read_text_file(path: &str) -> Option<String> {
    let metadata = fs::metadata(path).ok()?;
    if !metadata.is_file() || metadata.len() > MAX_SCRIPT_BYTES {
        return None;
    }
    fs::read_to_string(path).ok()
}

/// `None` if the script does not use drill's options.
pub(super) fn find_engine(script: &str) -> Result<Option<EngineName>, Usage> {
    let script = script.replace("\\\n", " ");
    let lines: Vec<_> =
        script.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#')).collect();
    if !lines.iter().any(|line| line.contains(OPTIONS_VARIABLE)) {
        check_last_line(lines.last().unwrap_or(&""))?;
        return Ok(None);
    }

    let words = lines.iter().flat_map(|line| line.split_whitespace());
    let mut engines: BTreeSet<_> = words.filter_map(EngineName::of_program).collect();
    if engines.len() != 1 {
        return Err(Usage(format!(
            "cannot tell which engine gets ${OPTIONS_VARIABLE}; add --engine docker or --engine podman"
        )));
    }
    Ok(engines.pop_first())
}

/// Docker would start the service outside the drill, and drill could not remove it. An earlier line may run a mere tool.
fn check_last_line(line: &str) -> Result<(), Usage> {
    let last_command = line.replace("&&", ";").rsplit(';').next().unwrap_or_default().to_owned();
    let words = shlex::split(&last_command).unwrap_or_default();
    let is_docker_run = words.windows(2).any(|pair| pair == ["docker", "run"]);
    // With this option, the script may have placed the container itself.
    if is_docker_run && !line.contains("--cgroup-parent") {
        return Err(Usage(format!(
            "the container would run outside the drill; write `docker run ${OPTIONS_VARIABLE} ...` in a script, or \
             start COMMAND with `docker run`"
        )));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_script_with_the_variable_has_an_engine() {
        for (script, expected) in [
            ("exec ./service", None),
            ("docker run tool >config\nexec ./service", None),
            ("docker run tool >config && ./service", None),
            ("# docker run $PLAYDEAD_CONTAINER_OPTIONS app\n./service", None),
            ("podman run --network host app", None),
            ("# or podman\nexec docker run \\\n $PLAYDEAD_CONTAINER_OPTIONS app", Some(EngineName::Docker)),
            ("/usr/bin/podman run ${PLAYDEAD_CONTAINER_OPTIONS} app", Some(EngineName::Podman)),
        ] {
            assert_eq!(find_engine(script).unwrap(), expected, "{script}");
        }
    }

    #[test]
    fn an_unclear_or_unmanaged_container_is_refused() {
        for (script, advice) in [
            ("$ENGINE run $PLAYDEAD_CONTAINER_OPTIONS app", "--engine"),
            ("docker save app | podman load\npodman run $PLAYDEAD_CONTAINER_OPTIONS app", "--engine"),
            ("cd app && nice docker run app 2>&1 | tee log", "outside the drill"),
            ("#!/bin/sh\nexec docker run \\\n  app\n\n", "docker run $PLAYDEAD_CONTAINER_OPTIONS"),
        ] {
            assert!(find_engine(script).unwrap_err().0.contains(advice), "{script}");
        }
    }
}
