//! Suggests what to type instead of an unknown subcommand, option or value: a synonym, or else clap's suggestion.
//!
//! Synonyms come first, because clap offers `storm` for `stop`.

use clap::Command;
use clap::error::{ContextKind, ContextValue, ErrorKind};

use super::synonyms::{Synonym, normalize};
use crate::fault::verb;

/// An invalid command line.
pub(super) struct Mistake<'a> {
    pub(super) error: &'a clap::Error,
    /// The innermost subcommand that was recognized.
    pub(super) command: &'a Command,
    pub(super) arguments: &'a [String],
    /// Whether the line is a scenario's step, which has no `playdead` and cannot use the other subcommands.
    pub(super) is_step: bool,
}

impl Mistake<'_> {
    pub(super) fn suggestion(&self) -> Option<String> {
        let text = |kind| match self.error.get(kind)? {
            ContextValue::String(text) => Some(text.as_str()),
            _ => None,
        };
        match self.error.kind() {
            ErrorKind::InvalidSubcommand => self.for_subcommand(text(ContextKind::InvalidSubcommand)?),
            ErrorKind::UnknownArgument => self.for_option(text(ContextKind::InvalidArg)?),
            ErrorKind::InvalidValue => self.for_value(text(ContextKind::InvalidValue)?),
            // A fault's own --jitter is a percentage, and needs --up.
            ErrorKind::ValueValidation | ErrorKind::MissingRequiredArgument
                if self.has("--jitter") && !self.has("--up") =>
            {
                self.for_option("--jitter").filter(|_| !self.has("--flap"))
            }
            _ => None,
        }
    }

    /// Whether an unknown option may belong to a command that lacks its `--`, as in `dead-host db1 curl -s db1`.
    pub(super) fn may_lack_separator(&self, has_suggestion: bool) -> bool {
        let word = self.error.get(ContextKind::InvalidArg).map_or_default(ToString::to_string);
        let is_known_long = word.starts_with("--") && (has_suggestion || Synonym::of(&word).next().is_some());
        self.error.kind() == ErrorKind::UnknownArgument
            && !self.is_step
            && !is_known_long
            && self.command.get_arguments().any(clap::Arg::is_last_set)
            && self.arguments.iter().all(|argument| argument != "--")
    }

    fn has(&self, option: &str) -> bool {
        let mut own = self.arguments.iter().take_while(|argument| *argument != "--");
        own.any(|argument| argument.split('=').next() == Some(option))
    }

    fn for_subcommand(&self, word: &str) -> Option<String> {
        let is_flap = self.has("--flap");
        let is_allowed = |name: &str| is_fault(name) || !(is_flap || self.is_step);
        let names = || {
            let visible = self.command.get_subcommands().filter(|one| !one.is_hide_set());
            visible.map(Command::get_name).filter(|name| is_allowed(name))
        };
        if let Some(name) = names().find(|name| *name == normalize(word)) {
            return Some(did_you_mean(name));
        }
        let is_in_lab = self.command.get_name() == "lab";
        let is_at_top = self.command.get_name() == "playdead";
        let rows = Synonym::of(word).filter(|row| is_allowed(row.subcommand()) && (is_in_lab || is_at_top));
        let row = rows.min_by_key(|row| (row.subcommand() == "lab") != is_in_lab);
        let similar = || self.similar(ContextKind::SuggestedSubcommand).find(|name| names().any(|own| own == *name));
        row.map(|row| self.advice(row)).or_else(|| similar().map(did_you_mean))
    }

    fn for_option(&self, word: &str) -> Option<String> {
        let visible = self.command.get_arguments().filter(|option| !option.is_hide_set());
        let longs = visible.flat_map(|option| option.get_long_and_visible_aliases().unwrap_or_default());
        let options: Vec<_> = longs.map(|long| format!("--{long}")).collect();
        let name = self.command.get_name();
        // An option of the same name does something else on a subcommand that injects no faults.
        let injects = is_fault(name) || ["playdead", "drill"].contains(&name);
        let rows: Vec<_> = Synonym::of(word).filter(|_| word.starts_with('-')).collect();
        if let Some(option) =
            rows.iter().filter_map(|row| row.option()).find(|ours| options.iter().any(|own| own == ours))
        {
            return Some(did_you_mean(option));
        }
        let is_subcommand = |word: &String| is_fault(word) || self.command.find_subcommand(word).is_some();
        if rows.is_empty() || name == "flap" {
            let similar =
                self.similar(ContextKind::SuggestedArg).find(|similar| options.iter().any(|own| own == similar));
            let is_early = ["playdead", "flap"].contains(&name) && self.arguments.iter().any(is_subcommand);
            if similar.is_none() && is_early {
                return Some("put the subcommand or kind before its options".into());
            }
            return similar.map(did_you_mean);
        }
        let fits = |row: &&Synonym| {
            injects && (is_fault(row.subcommand()) || (name == "playdead" && !self.is_step && !self.has("--flap")))
        };
        rows.into_iter().find(fits).map(|row| self.advice(row))
    }

    fn for_value(&self, word: &str) -> Option<String> {
        let Some(ContextValue::Strings(valid)) = self.error.get(ContextKind::ValidValue) else { return None };
        let ends = |row: &Synonym| [row.subcommand(), row.example.rsplit(' ').next().unwrap_or_default()];
        let synonym = Synonym::of(word).flat_map(ends).find(|ours| valid.iter().any(|value| value == ours));
        // iptables calls the ICMP error `host` icmp-host-unreachable.
        let code = word.trim_start_matches("icmp-").trim_end_matches("-unreachable");
        let same = valid.iter().map(String::as_str).find(|value| *value == normalize(code));
        synonym.or(same).or_else(|| self.similar(ContextKind::SuggestedValue).next()).map(did_you_mean)
    }

    /// clap's suggestions, the best one first.
    fn similar(&self, kind: ContextKind) -> impl Iterator<Item = &str> {
        let all = match self.error.get(kind) {
            Some(ContextValue::String(one)) => std::slice::from_ref(one),
            Some(ContextValue::Strings(all)) => all,
            _ => &[],
        };
        all.iter().rev().map(String::as_str)
    }

    fn advice(&self, Synonym { purpose, example, .. }: &Synonym) -> String {
        let schedule = if self.has("--flap") { " --up 10s --down 2s" } else { "" };
        let prefix = match (self.is_step, schedule) {
            (true, _) => "",
            (false, "") => "playdead ",
            (false, _) => "playdead flap ",
        };
        let (own, command) = example.split_at(example.find(" -- ").unwrap_or(example.len()));
        format!("to {purpose}, use `{prefix}{own}{schedule}{command}`")
    }
}

fn is_fault(subcommand: &str) -> bool {
    verb::ALL.contains(&subcommand) || subcommand == "partition"
}

fn did_you_mean(word: &str) -> String {
    format!("did you mean {word}?")
}

#[cfg(test)]
mod tests {
    use std::ffi::OsString;

    use super::super::parse::{InvalidLine, parse};
    use super::super::synonyms::SYNONYMS;
    use super::is_fault;

    fn words(line: &str) -> Vec<OsString> {
        line.split(' ').map(OsString::from).collect()
    }

    #[test]
    fn every_example_parses() {
        for row in SYNONYMS {
            let line = format!("playdead {}", row.example);
            assert!(parse(words(&line)).is_ok(), "{line}");
        }
    }

    /// Checks that the line is an error, and that the command suggested for it parses.
    fn has_valid_suggestion(line: &str) -> bool {
        let arguments = words(line);
        let message = InvalidLine::new(&parse(arguments.clone()).expect_err(line), &arguments).message;
        let Some((_, command)) = message.split_once("use `") else { return false };
        assert!(parse(words(command.trim_end_matches('`'))).is_ok(), "{message}");
        true
    }

    #[test]
    fn every_word_stays_an_error_and_its_suggested_command_parses() {
        for row in SYNONYMS {
            let parent = if row.subcommand() == "lab" { "playdead lab" } else { "playdead" };
            // A subcommand of `lab` is listed so that it is found without `lab`.
            let parent = |word| if row.example.split(' ').nth(1) == Some(word) { "playdead" } else { parent };
            for word in row.words.split(' ') {
                assert!(has_valid_suggestion(&format!("{} {word}", parent(word))), "{word}");
            }
            let first = row.words.split(' ').next().unwrap();
            if is_fault(row.subcommand()) && !first.starts_with('-') {
                assert!(has_valid_suggestion(&format!("playdead flap {first}")), "flap {first}");
            }
        }
        assert!(!has_valid_suggestion("playdead flap rm") && !has_valid_suggestion("playdead flap -D"));
    }
}
