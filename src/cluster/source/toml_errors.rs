//! Parses TOML with errors that name the line and the field.

use serde::de::DeserializeOwned;

use crate::error::invisible_character;

/// Converts byte offsets in a text to line numbers.
#[derive(Default)]
pub(crate) struct Lines {
    newlines: Vec<usize>,
}

impl Lines {
    pub(crate) fn new(text: &str) -> Self {
        Self { newlines: text.match_indices('\n').map(|(offset, _)| offset).collect() }
    }

    pub(crate) fn number(&self, offset: usize) -> usize {
        self.newlines.partition_point(|newline| *newline < offset) + 1
    }
}

/// The error is `LINE: FIELD: what is wrong`.
pub(crate) fn parse<T: DeserializeOwned>(text: &str) -> Result<T, String> {
    parse_naming_fields(text, str::to_owned)
}

/// Like [`parse`], but `name` turns a path such as `a[0].b` into the `FIELD` of an error.
pub(crate) fn parse_naming_fields<T: DeserializeOwned>(text: &str, name: fn(&str) -> String) -> Result<T, String> {
    let whole = toml::Deserializer::parse(text).map_err(|error| at(text, None, &error))?;
    serde_path_to_error::deserialize(whole).map_err(|error| {
        // `Spanned` looks like a struct to serde.
        let field = error.path().to_string().replace(".$__serde_spanned_private_value", "");
        let field = if field == "." { None } else { Some(name(&field)) };
        at(text, field.as_deref(), error.inner())
    })
}

fn at(text: &str, field: Option<&str>, error: &toml::de::Error) -> String {
    let span = error.span().unwrap_or_default();
    let line = Lines::new(text).number(span.start);
    let field = field.map_or_default(|field| format!("{field}: "));

    // An invisible character elsewhere may be valid, as in a comment.
    let mut rejected = text.get(span.clone()).unwrap_or_default().to_owned();
    rejected.extend(text.get(span.end..).and_then(|rest| rest.chars().next()));
    let cause = rejected.lines().next().and_then(invisible_character);
    let cause = cause.map_or_default(|cause| format!("; {cause}"));
    format!("{line}: {field}{}{cause}", error.message().replace('\n', "; "))
}
