//! The prose of a round's report, which the terminal and all views of the record share.

use std::path::Path;
use std::time::Duration;

use super::outcome::nonzero_seconds;
use super::round::{EtcdRound, PairReport, RoundReport, RoundResult};

/// Shorter pauses are common on a busy machine, and get no remark.
const NOTABLE_PAUSE_MS: f64 = 500.0;
/// The record's directory, as its own files refer to it.
pub(crate) const INSIDE_RECORD: &str = "";

impl RoundReport {
    /// The column RESULT.
    pub(crate) fn describe_result(&self) -> String {
        let word = match self.result {
            RoundResult::Passed => "ok",
            RoundResult::Failed => "FAILED",
            RoundResult::Untested => "UNTESTED",
            RoundResult::Skipped => "skipped",
        };
        let accepted = if self.accepted { " (accepted)" } else { "" };
        let qualifier = self.etcd.as_ref().map_or(self.qualifier(), |etcd| &etcd.summary);
        if qualifier.is_empty() {
            return format!("{word}{accepted}");
        }
        let separator = if self.etcd.is_some() && self.result != RoundResult::Passed { ":" } else { "," };
        format!("{word}{accepted}{separator} {qualifier}")
    }

    /// The result of a skipped or accepted round, with its reason.
    pub(super) fn explain_waiver(&self) -> String {
        let mut parts = vec![self.describe_result()];
        parts.extend(self.reasons.first().or(self.hint.as_ref()).cloned());
        parts.join("; ")
    }

    /// A few words on the result of a drill of one peer.
    fn qualifier(&self) -> &str {
        match self.result {
            RoundResult::Passed if self.missing_evidence.is_some() => "output only",
            RoundResult::Passed | RoundResult::Failed if self.exited.is_some() => "exited",
            RoundResult::Passed if self.failed_over || self.moved_to.is_some() => "failover",
            RoundResult::Passed if self.offline => "offline",
            RoundResult::Passed if self.partly_down => "partly down",
            RoundResult::Passed if self.down_throughout => "down throughout",
            _ => "",
        }
    }

    /// The lines that explain the result. `out` is the directory of the record.
    pub(crate) fn details(&self, out: Option<&Path>) -> Vec<String> {
        let mut lines = match self.result {
            RoundResult::Failed | RoundResult::Untested => self.describe_problem(out),
            RoundResult::Passed | RoundResult::Skipped => {
                self.exited.iter().map(|exit| format!("the service {exit}")).collect()
            }
        };
        lines.extend(self.hint.as_ref().map(|hint| format!("hint: {hint}")));
        lines.extend(self.notes());
        lines
    }

    fn notes(&self) -> impl Iterator<Item = String> {
        self.etcd.iter().flat_map(|etcd| &etcd.notes).map(|note| format!("note: {note}"))
    }

    fn describe_problem(&self, out: Option<&Path>) -> Vec<String> {
        let mut lines = self.reasons.clone();
        if let Some(error) = self.first_error.as_ref().filter(|error| !lines.iter().any(|line| line.contains(*error))) {
            lines.push(format!("first error: {error}"));
        }
        if let Some(etcd) = &self.etcd {
            lines.extend(etcd.service_lines());
            lines.extend(out.zip(etcd.log.as_ref()).map(|(out, log)| format!("log: {}", out.join(log).display())));
        }
        lines
    }

    /// What the times do not show, one sentence each.
    pub(crate) fn remarks(&self) -> Vec<String> {
        let mut remarks = Vec::new();
        let has_fault = self.packets.is_some();
        if has_fault {
            remarks.extend(self.roles.iter().map(|(role, nodes)| format!("{role} = {}", nodes.join(", "))));
        }

        if (self.etcd.is_none() || self.result == RoundResult::Passed)
            && let Some(exited) = &self.exited
        {
            remarks.push(format!("drill restarted the client, which {exited}"));
        }
        if self.partly_down {
            remarks.push(format!("errors continued between the successes; this round had {}", self.errors));
        }
        if let Some(endpoint) = self.failover_to.or(self.moved_to) {
            remarks.push(format!("under the fault, the client exchanged data with {endpoint}"));
        }
        if let Some(line) = &self.failover_line {
            remarks.push(format!("counted as a success under the fault: {line}"));
        }
        let idle = self.idle_connections;
        if idle > 0 {
            remarks.push(format!(
                "dead idle connections: {idle}; the client notices only when it writes, so a quiet watch never does"
            ));
        }

        if let Some(reason) = &self.missing_evidence {
            remarks.push(format!("judged by output only: {reason}"));
        }
        if self.paused_ms >= NOTABLE_PAUSE_MS && self.result != RoundResult::Untested {
            let seconds = self.paused_ms / 1e3;
            remarks.push(format!("drill itself was paused for {seconds:.2} s, so the times are less exact"));
        }
        if let Some(hint) = &self.hint {
            remarks.push(format!("hint: {hint}"));
        }
        remarks
    }

    /// The measurements and the remarks in one line.
    pub(super) fn summary(&self) -> String {
        if let Some(pair) = self.pair() {
            let strips = pair.copies.iter().map(|copy| format!("{} {}", copy.name, copy.each_second));
            let parts = strips.chain([self.describe_result()]).chain(pair.describe_times()).chain(self.notes());
            return parts.collect::<Vec<_>>().join("; ");
        }

        let time = |ms: f64| format!("{:.2} s", ms / 1e3);
        let first_error = self.first_error_ms.zip(self.first_error.as_ref());
        let etcd = self.etcd.as_ref().filter(|etcd| !etcd.each_second.is_empty());
        let parts = [
            etcd.map(|etcd| format!("{} {} {}", etcd.roles.members.join(","), etcd.each_second, etcd.summary)),
            Some(format!("successes: {}, errors: {}", self.successes, self.errors)),
            first_error.map(|(ms, message)| format!("first error after {} ({message})", time(ms))),
            self.closed_ms.map(|ms| format!("closed its connections after {}", time(ms))),
            Some(format!("longest gap {}", time(self.longest_gap_ms))),
            self.recovery_ms.map(|ms| format!("recovered in {}", time(ms))),
            self.recovery_successes.map(|count| format!("consecutive successes at the end: {count}")),
        ];
        parts.into_iter().flatten().chain(self.remarks()).chain(self.notes()).collect::<Vec<_>>().join("; ")
    }
}

impl EtcdRound {
    fn service_lines(&self) -> Vec<String> {
        let mut lines = Vec::new();
        if let Some(first) = &self.first_message
            && !self.last_messages.contains(first)
        {
            lines.push(format!("service: {first}"));
            lines.push("service: ...".into());
        }
        lines.extend(self.last_messages.iter().map(|message| format!("service: {message}")));
        for copy in self.pair.iter().flat_map(|pair| &pair.copies) {
            lines.extend(copy.exits.last().map(|exit| format!("{} {exit}", copy.name)));
            lines.extend(copy.last_messages.iter().map(|message| format!("{} printed: {message}", copy.name)));
        }
        lines
    }
}

impl PairReport {
    /// For how long both copies led, and neither. Leaves out a time that is zero.
    pub(crate) fn describe_times(&self) -> Vec<String> {
        let mut parts = Vec::new();
        for (who, ms) in [("both", self.both_led_ms), ("neither", self.neither_led_ms)] {
            if ms > 0.0 {
                parts.push(format!("{who} led for {}", nonzero_seconds(Duration::from_secs_f64(ms / 1e3))));
            }
        }
        parts
    }
}

#[cfg(test)]
mod tests {
    use crate::record::round::{CopyReport, EtcdRound, PairReport};

    #[test]
    fn the_output_of_a_copy_does_not_read_as_a_finding() {
        let copy = CopyReport {
            name: "copy1".into(),
            each_second: String::new(),
            exits: Vec::new(),
            last_messages: vec!["leading".into()],
        };
        let pair = PairReport {
            ttl_ms: 5000.0,
            leader: "copy1".into(),
            copies: vec![copy],
            both_led_ms: 0.0,
            neither_led_ms: 0.0,
            takeover_ms: None,
            takeover_after_kill_ms: None,
            is_step_down_unseen: false,
        };
        let round = EtcdRound { pair: Some(pair), ..EtcdRound::default() };
        assert_eq!(round.service_lines(), ["copy1 printed: leading"]);
    }
}
