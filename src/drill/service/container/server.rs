//! A `--server` that is a container. Its files must survive a kill, so drill keeps the container and starts it again.
//!
//! The option is shell text, whose variables expand only when the server starts. So its words keep their quotes.

use std::sync::Arc;

use anyhow::{Result, ensure};

use super::run_command::RunCommand;
use super::{Commands, ContainerCommand, Containers, EngineCalls, EngineName, Placement};
use crate::error::Usage;

pub(super) const IN_SCRIPT: &str = "drill cannot kill and restart a container that a script starts; begin --server with \
     `docker run` or `podman run`, and run no other command in it";
const PLACEMENT: Placement = Placement {
    has_private_lab: true,
    has_target: false,
    jobs: None,
    copies: 1,
    is_judged_by_stream: false,
    is_server: true,
};

impl Containers {
    pub(crate) fn of_server(text: &str) -> Result<Self> {
        let mut words = quoted_words(text);
        if words.first().is_some_and(|word| word == "exec") {
            words.remove(0);
        }
        if words.first().is_some_and(|word| word.contains('=')) {
            words.insert(0, "env".into());
        }
        if let Some(run) = RunCommand::parse(&words, PLACEMENT).map_err(|error| Usage(format!("--server: {error}")))? {
            ensure!(!words.iter().any(|word| joins_commands(word)), Usage(IN_SCRIPT.into()));
            return Ok(Self { command: Some(ContainerCommand::Direct(run)), calls: Arc::default() });
        }
        // The shims only refuse.
        let calls = EngineCalls::with_shims(PLACEMENT, EngineName::ALL.to_vec(), false);
        Ok(Self { command: None, calls: Arc::new(calls) })
    }
}

fn joins_commands(word: &str) -> bool {
    let unquoted = word.split(['\'', '"', '\\']).next().unwrap_or_default();
    unquoted.replace(">&", "").contains([';', '&', '|', '\n'])
}

/// Splits at the whitespace that is outside quotes.
fn quoted_words(text: &str) -> Vec<String> {
    let mut words = Vec::new();
    let mut word = String::new();
    for character in text.replace("\\\n", "").trim().chars() {
        if !matches!(character, ' ' | '\t') || shlex::split(&word).is_none() {
            word.push(character);
        } else if !word.is_empty() {
            words.push(std::mem::take(&mut word));
        }
    }
    words.push(word);
    words
}

pub(super) fn commands(run: &RunCommand, options: &[String], group: &str) -> Result<Commands> {
    let name = format!("{group}_server");
    let mut quoted = vec![format!("--name={name}")];
    for option in options.iter().filter(|option| *option != "--rm") {
        quoted.push(shlex::try_quote(option)?.into_owned());
    }
    let after_kill = format!("{} start --attach {name}", run.engine_words.join(" "));
    Ok(Commands { first: run.with_options(&quoted).join(" "), after_kill: Some(after_kill) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn drill_replaces_the_options_that_it_sets_and_keeps_the_quotes() {
        for (text, engine, rest) in [
            ("docker run -e 'A=a  b' db --dir \"$PLAYDEAD_WORK\"", "docker", "-e 'A=a  b' db --dir \"$PLAYDEAD_WORK\""),
            ("exec docker run -d --rm --name db -p 1:1 \\\n  --restart=always db -p 2", "docker", "db -p 2"),
            ("A=1 podman run -dit db 'a;b' 2>&1", "env A=1 podman", "db 'a;b' 2>&1"),
        ] {
            let Some(ContainerCommand::Direct(run)) = Containers::of_server(text).unwrap().command else {
                panic!("{text}")
            };
            let commands = commands(&run, &["--rm".into(), "a b".into()], "g").unwrap();
            assert_eq!(commands.first, format!("{engine} run --name=g_server 'a b' {rest}"));
            assert_eq!(commands.after_kill.unwrap(), format!("{engine} start --attach g_server"));
        }
    }

    #[test]
    fn a_container_that_drill_could_not_restart_is_refused() {
        for text in ["docker run db; sleep 1", "docker compose up"] {
            assert!(Containers::of_server(text).is_err_and(|error| error.is::<Usage>()), "{text}");
        }
        assert!(Containers::of_server("redis-server --dir $PLAYDEAD_WORK").unwrap().command.is_none());
    }
}
