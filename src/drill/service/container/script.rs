//! Reads a start script to see which engine it calls. This is only a text search, and `--engine` overrides it.

use std::collections::BTreeSet;
use std::fs;

use anyhow::Result;

use super::{EngineName, OPTIONS_VARIABLE};
use crate::error::Usage;
use crate::linux::process::privilege::as_caller;

const MAX_SCRIPT_BYTES: u64 = 1 << 20;

/// The words of COMMAND, as for `sh -c`, and the text files that they name.
pub(super) fn read(command: &[String]) -> Result<Vec<String>> {
    let mut scripts: Vec<_> = as_caller(|| command.iter().filter_map(|word| read_text_file(word)).collect())?;
    scripts.push(command.join(" "));
    Ok(scripts)
}

fn read_text_file(path: &str) -> Option<String> {
    let metadata = fs::metadata(path).ok()?;
    if !metadata.is_file() || metadata.len() > MAX_SCRIPT_BYTES {
        return None;
    }
    fs::read_to_string(path).ok()
}

/// `None` if no script uses drill's options.
pub(super) fn find_engine(scripts: &[String]) -> Result<Option<EngineName>, Usage> {
    let lines: Vec<_> = scripts.iter().flat_map(|script| command_lines(script)).collect();
    if !lines.iter().any(|line| line.contains(OPTIONS_VARIABLE)) {
        scripts.iter().try_for_each(|script| check_last_line(script))?;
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

/// Joins continued lines, and leaves out comments.
fn command_lines(script: &str) -> Vec<String> {
    let script = script.replace("\\\n", " ");
    let lines = script.lines().map(str::trim);
    lines.filter(|line| !line.is_empty() && !line.starts_with('#')).map(str::to_owned).collect()
}

/// Docker would start the service outside the drill, and drill could not remove it. An earlier line may run a mere tool.
fn check_last_line(script: &str) -> Result<(), Usage> {
    let line = command_lines(script).pop().unwrap_or_default();
    let last_command = line.replace("&&", ";").rsplit(';').next().unwrap_or_default().to_owned();
    let mut words = shlex::split(&last_command).unwrap_or_default();
    words.retain(|word| word != "container");
    let is_docker_run =
        words.windows(2).any(|pair| EngineName::of_program(&pair[0]) == Some(EngineName::Docker) && pair[1] == "run");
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
            assert_eq!(find_engine(&[script.into()]).unwrap(), expected, "{script}");
        }
    }

    #[test]
    fn an_unclear_or_unmanaged_container_is_refused() {
        for (script, advice) in [
            ("$ENGINE run $PLAYDEAD_CONTAINER_OPTIONS app", "--engine"),
            ("docker save app | podman load\npodman run $PLAYDEAD_CONTAINER_OPTIONS app", "--engine"),
            ("cd app && nice docker run app 2>&1 | tee log", "outside the drill"),
            ("/usr/bin/docker container run app", "outside the drill"),
            ("#!/bin/sh\nexec docker run \\\n  app\n\n", "docker run $PLAYDEAD_CONTAINER_OPTIONS"),
        ] {
            assert!(find_engine(&[script.into()]).unwrap_err().0.contains(advice), "{script}");
        }
    }

    #[test]
    fn a_file_among_the_arguments_does_not_hide_the_command() {
        let scripts = ["timeout 600 docker run --env-file app.env app".into(), "PORT=8000\n".into()];
        assert!(find_engine(&scripts).unwrap_err().0.contains("outside the drill"));
    }
}
