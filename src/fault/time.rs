//! Durations as people write them.

use std::time::Duration;

/// 500ms, 30s, 1m30s; a bare 0 is not one.
///
/// # Errors
/// One line that says how to write it.
pub fn duration(text: &str) -> Result<Duration, String> {
    let duration = pause(text)?;
    if duration.as_millis() == 0 {
        return Err(format!("duration {text:?} is too short; the minimum is 1ms"));
    }
    Ok(duration)
}

/// The same, but 0s is one too.
///
/// # Errors
/// As [`duration`].
pub fn pause(text: &str) -> Result<Duration, String> {
    let wrong = || format!("invalid duration {text:?}; use e.g. 500ms, 30s, 2m or 1h30m");
    // A day is 24 hours here: this is about elapsed time, not about calendars.
    let span: jiff::Span = text.parse().map_err(|_| wrong())?;
    let signed = span.to_duration(jiff::SpanRelativeTo::days_are_24_hours()).map_err(|_| wrong())?;
    let duration = Duration::try_from(signed).map_err(|_| wrong())?;
    if duration > Duration::from_secs(366 * 86_400) {
        return Err(format!("duration {text:?} is too long; the maximum is one year"));
    }
    Ok(duration)
}

/// A time without more digits than anyone reads.
pub fn text(duration: Duration) -> String {
    match duration.as_secs() {
        0 => format!("{} ms", duration.as_millis()),
        seconds @ 1..60 => format!("{}.{} s", seconds, duration.subsec_millis() / 100),
        seconds @ 60..3600 => format!("{} min {} s", seconds / 60, seconds % 60),
        seconds => format!("{} h {} min", seconds / 3600, seconds % 3600 / 60),
    }
}

/// Durations in JSON, as people write them.
pub mod in_json {
    use std::time::Duration;

    use serde::{Deserialize, Deserializer, Serializer};

    /// In milliseconds.
    ///
    /// # Errors
    /// Those of the serializer.
    pub fn serialize<S: Serializer>(duration: &Duration, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(&format_args!("{}ms", duration.as_millis()))
    }

    /// As [`pause`](super::pause) reads them.
    ///
    /// # Errors
    /// When it is not a duration.
    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Duration, D::Error> {
        super::pause(&String::deserialize(deserializer)?).map_err(serde::de::Error::custom)
    }
}
