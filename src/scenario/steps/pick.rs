//! The `pick` step, which sets a variable at run time.

use std::net::Ipv6Addr;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};

use super::background::Background;
use crate::record::Event;
use crate::scenario::file::Pick;
use crate::scenario::state::Runner;

const COMMAND_TIMEOUT: Duration = Duration::from_secs(30);
const MAX_VALUE_BYTES: usize = 4096;

impl Runner<'_> {
    pub(super) fn pick(&mut self, pick: &Pick, background: &Background) -> Result<()> {
        let value = match (&pick.command, &pick.used_by) {
            (Some(command), _) => self.printed_value(command, pick.node.as_deref())?,
            (None, Some(name)) => {
                let session =
                    background.session_of(name).with_context(|| format!("unknown background step {name:?}"))?;
                self.used_member(name, session).with_context(|| format!("background step {name:?}"))?
            }
            (None, None) => {
                let chosen = fastrand::Rng::with_seed(pick.seed.unwrap_or_default()).choice(&pick.of.0);
                chosen.context("pick has no value to choose")?.clone()
            }
        };
        self.picked.insert(pick.name.clone(), value.clone());
        self.record.add(Event::Picked { name: pick.name.clone(), value });
        Ok(())
    }

    fn printed_value(&self, command: &str, node: Option<&str>) -> Result<String> {
        let command = self.run_command(command, node, COMMAND_TIMEOUT)?;
        command.record(&self.step, self.record);
        if let Err(reason) = command.judge_exit(Some(0)) {
            bail!("the pick command failed: {reason}");
        }
        let line = command.last_line()?;
        ensure!(line.len() <= MAX_VALUE_BYTES, "the pick command printed a line of more than {MAX_VALUE_BYTES} bytes");
        let value = line.trim();
        ensure!(
            self.context.is_node(value) || is_inert(value),
            "the pick command must print one word without spaces or shell syntax, e.g. 42 or etcd1:2379; output: {:?}",
            command.shown_line()
        );
        Ok(value.to_owned())
    }
}

/// Whether the value is one word that is neither shell syntax nor an option. It is substituted without quoting into
/// later steps, which may run as root.
fn is_inert(value: &str) -> bool {
    let can_start = |c: char| c.is_alphanumeric() || "_.:/".contains(c);
    let is_plain = |text: &str| text.chars().all(|c| can_start(c) || ",=@%+-".contains(c));
    // A shell takes other brackets for a pattern.
    let is_address_then_plain = |text: &str| {
        text.split_once(']').is_some_and(|(address, rest)| address.parse::<Ipv6Addr>().is_ok() && is_plain(rest))
    };
    let mut pieces = value.split('[');
    value.starts_with(|c| can_start(c) || c == '[')
        && pieces.next().is_some_and(is_plain)
        && pieces.all(is_address_then_plain)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_single_word_without_shell_syntax_is_inert() {
        for value in ["42", "etcd1:2379,etcd3:2379", "::1", "[fd00::1]:80,[::1]:80", "a=http://db:80/x", "/tmp/a-b.é"]
        {
            assert!(is_inert(value), "{value}");
        }
        for value in ["", "-rf", "--then=x", "+x", "@file", "a b", "a\tb", "[a-z]", "[::1", "a]", "~", "a\u{fffd}"] {
            assert!(!is_inert(value), "{value}");
        }
        assert!("$`;&|<>()'\"\\*?{}#!".chars().all(|c| !is_inert(&format!("a{c}b"))));
    }
}
