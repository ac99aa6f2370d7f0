//! The variable of `--strict`. Only entry points read it. They pass it on in their requests, because a verdict must
//! depend only on its arguments, and because sudo and ssh drop the variable.

use crate::error::Usage;

pub(crate) const VARIABLE: &str = "PLAYDEAD_STRICT";

/// Whether the environment asks for strictness. A mistyped value must not pass for "off".
pub(crate) fn read_variable() -> Result<bool, Usage> {
    let value = std::env::var_os(VARIABLE).unwrap_or_default();
    let value = value.to_string_lossy();
    match value.to_ascii_lowercase().as_str() {
        "1" | "true" | "yes" | "on" => Ok(true),
        "" | "0" | "false" | "no" | "off" => Ok(false),
        _ => Err(Usage(format!("invalid {VARIABLE} {value:?}; use 1 or 0"))),
    }
}
