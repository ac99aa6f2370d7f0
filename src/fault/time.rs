//! The parser for durations, shared by the command line, scenarios and sessions.

use std::time::Duration;

use jiff::{SignedDuration, Span, SpanRelativeTo};

pub(super) const MIN_DURATION: Duration = Duration::from_millis(1);
pub(super) const MAX_DURATION: Duration = Duration::from_hours(366 * 24);

/// Parses a duration of at least 1ms, such as `500ms`, `1.5s` or `1m30s`.
///
/// # Errors
/// Fails if [`pause`] does, or if the duration is too short.
pub fn duration(text: &str) -> Result<Duration, String> {
    let duration = pause(text)?;
    if duration < MIN_DURATION {
        return Err(format!("duration {text:?} is too short; the minimum is 1ms"));
    }
    Ok(duration)
}

/// Parses a duration that may be zero. A day is 24 hours.
///
/// # Errors
/// Fails if the text is not a duration, or is ambiguous like `1,500ms`, negative or longer than a year.
pub fn pause(text: &str) -> Result<Duration, String> {
    let invalid = |reason: &str| format!("invalid duration {text:?}: {reason}");
    // jiff takes the comma for a decimal point.
    if may_separate_thousands(text.trim()) {
        return Err(invalid("the comma is ambiguous; remove it, or use a point for a fraction"));
    }
    let span: Span = text.trim().parse().map_err(|_| invalid(&syntax_error(text.trim())))?;
    if span.is_negative() {
        return Err(invalid("it must not be negative"));
    }
    if span.get_years() != 0 || span.get_months() != 0 {
        return Err(invalid("months and years vary in length; use days, e.g. 30d"));
    }
    let duration = span.to_duration(SpanRelativeTo::days_are_24_hours()).map(SignedDuration::unsigned_abs);
    let duration = duration.ok().filter(|duration| *duration <= MAX_DURATION);
    duration.ok_or_else(|| format!("duration {text:?} is too long; the maximum is one year"))
}

fn may_separate_thousands(text: &str) -> bool {
    let is_iso_or_clock = text.contains(['P', 'p', ':']);
    let mut numbers = text.split(|c: char| !c.is_ascii_digit() && c != ',').filter_map(|number| number.split_once(','));
    let is_grouped = |(first, rest): (&str, &str)| {
        (1..=3).contains(&first.len()) && !first.starts_with('0') && rest.split(',').any(|group| group.len() == 3)
    };
    !is_iso_or_clock && numbers.any(is_grouped)
}

/// The duration in milliseconds, rounded to whole microseconds, as JSON has it.
pub(crate) fn ms(duration: Duration) -> f64 {
    (duration.as_secs_f64() * 1e6).round() / 1e3
}

/// Formats a duration like `2.00 s`.
pub(crate) fn seconds(duration: Duration) -> String {
    format!("{:.2} s", duration.as_secs_f64())
}

fn syntax_error(text: &str) -> String {
    if format!("{text}s").parse::<Span>().is_ok() && text.ends_with(|c: char| c.is_ascii_digit()) {
        return format!("the unit is missing; use e.g. {}s", text.escape_debug());
    }
    "use numbers with lower-case units, e.g. 500ms, 1.5s or 1h30m; the maximum is one year".into()
}

/// Formats a duration with only as many digits as are useful.
pub fn text(duration: Duration) -> String {
    match duration.as_secs() {
        0 => format!("{} ms", duration.as_millis()),
        seconds @ 1..60 => format!("{}.{} s", seconds, duration.subsec_millis() / 100),
        seconds @ 60..3600 => format!("{} min {} s", seconds / 60, seconds % 60),
        seconds => format!("{} h {} min", seconds / 3600, seconds % 3600 / 60),
    }
}

/// Durations in JSON: strings in command-line syntax.
pub mod in_json {
    use std::time::Duration;

    use serde::de::Error;
    use serde::{Deserialize, Deserializer, Serializer};

    /// The text of a duration. A number is accepted here so that the parser can report its missing unit.
    #[derive(Deserialize)]
    #[serde(untagged, expecting = "expected a duration as a string, e.g. \"30s\"")]
    pub(crate) enum Text {
        String(String),
        Number(f64),
    }

    impl Text {
        pub(crate) fn into_string(self) -> String {
            match self {
                Self::String(text) => text,
                Self::Number(number) => number.to_string(),
            }
        }

        pub(crate) fn parse<E: Error>(self, parse: fn(&str) -> Result<Duration, String>) -> Result<Duration, E> {
            parse(&self.into_string()).map_err(E::custom)
        }
    }

    /// Writes whole milliseconds.
    ///
    /// # Errors
    /// Fails if the serializer does.
    pub fn serialize<S: Serializer>(duration: &Duration, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(&format_args!("{}ms", duration.as_millis()))
    }

    /// Reads a duration that may be zero.
    ///
    /// # Errors
    /// Fails if [`pause`](super::pause) does.
    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Duration, D::Error> {
        Text::deserialize(deserializer)?.parse(super::pause)
    }

    /// Like the parent module, but rejects durations under 1ms.
    pub(crate) mod nonzero {
        pub(crate) use super::serialize;
        use super::{Deserialize, Deserializer, Duration, Text};

        pub(crate) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Duration, D::Error> {
            Text::deserialize(deserializer)?.parse(crate::fault::time::duration)
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn durations_of_go_python_and_iso_8601_are_accepted() {
        for (text, millis) in [
            ("1h0m0.5s", 3_600_500),
            ("2000µs", 2),
            ("2000us", 2),
            ("PT1M", 60_000),
            (" 2 min ", 120_000),
            ("1w", 604_800_000),
            ("1,5s", 1_500),
            ("1,25s", 1_250),
            ("0,500s", 500),
            ("1000,500s", 1_000_500),
            ("1s, 500ms", 1_500),
            ("PT1,500S", 1_500),
            ("00:00:10,500", 10_500),
        ] {
            assert_eq!(duration(text), Ok(Duration::from_millis(millis)), "{text}");
        }
    }

    #[test]
    fn an_error_gives_the_reason() {
        for (text, reason) in [
            ("30", "the unit is missing; use e.g. 30s"),
            ("0.5", "the unit is missing"),
            ("1m30", "the unit is missing; use e.g. 1m30s"),
            ("1,500ms", "ambiguous"),
            (" 120,000 ms", "ambiguous"),
            ("1m1,500s", "ambiguous"),
            ("1,000,000us", "ambiguous"),
            ("1,500", "ambiguous"),
            ("30S", "lower-case"),
            ("-1s", "negative"),
            ("1mo", "use days"),
            ("0s", "too short"),
            ("999us", "too short"),
            ("367d", "too long"),
            ("99999999999999999999h", "e.g. 500ms"),
            ("", "e.g. 500ms"),
        ] {
            let error = duration(text).expect_err(text);
            assert!(error.contains(reason), "{text}: {error}");
        }
    }

    proptest! {
        #[test]
        fn units_add_up(hours in 0..8000u64, minutes in 0..999u64, millis in 0..99_000u64, space in " ?") {
            let text = format!("{hours}h{space}{minutes}m{space}{}.{:03}s", millis / 1000, millis % 1000);
            prop_assert_eq!(pause(&text), Ok(Duration::from_millis((hours * 60 + minutes) * 60_000 + millis)));
        }

        #[test]
        fn a_duration_survives_json(millis in 0..=MAX_DURATION.as_secs() * 1000) {
            let json = in_json::serialize(&Duration::from_millis(millis), serde_json::value::Serializer).unwrap();
            prop_assert_eq!(in_json::deserialize(json).unwrap(), Duration::from_millis(millis));
        }

        #[test]
        fn a_bare_number_lacks_a_unit_in_text_and_in_json(number in any::<u32>()) {
            prop_assert!(pause(&number.to_string()).unwrap_err().contains("unit is missing"));
            let error = in_json::deserialize(serde_json::json!(number)).unwrap_err();
            prop_assert!(error.to_string().contains("unit is missing"));
        }

        #[test]
        fn any_text_gives_a_bounded_duration_or_a_one_line_error(
            text in "([0-9]{1,20}|ms|mo|ago|[-.,: \nsmhdwyPTµ]){0,6}"
        ) {
            match duration(&text) {
                Ok(duration) => prop_assert!((Duration::from_millis(1)..=MAX_DURATION).contains(&duration)),
                Err(error) => prop_assert!(!error.contains('\n'), "{}", error),
            }
        }
    }
}
