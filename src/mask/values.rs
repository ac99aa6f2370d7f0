//! The values of secret variables, which are masked wherever they appear.
//!
//! They come from this process's environment, and from the variables that it gives to commands. The set only grows, and
//! is shared by the whole process, so that no message can miss it.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::ops::Range;
use std::sync::{LazyLock, PoisonError, RwLock};

use memchr::memmem;

use super::context::{self, is_secret_name};

/// A shorter value cannot be told from other text.
const MIN_BYTES: usize = 6;
/// The same for a value that may be an ordinary word or number, such as `postgres`.
const MIN_PLAIN_BYTES: usize = 9;

static VALUES: LazyLock<RwLock<BTreeSet<String>>> =
    LazyLock::new(|| RwLock::new(std::env::vars_os().flat_map(|(name, value)| secrets_of(&name, &value)).collect()));

/// Masks the secrets among these variables from now on.
pub(crate) fn remember_variables(variables: impl IntoIterator<Item = (impl AsRef<OsStr>, impl AsRef<OsStr>)>) {
    for (name, value) in variables {
        let secrets = secrets_of(name.as_ref(), value.as_ref());
        VALUES.write().unwrap_or_else(PoisonError::into_inner).extend(secrets);
    }
}

/// The same for the variables that a shell command sets, as in `DB_PASSWORD=x ./test`.
pub(crate) fn remember_assignments(command: &str) {
    for secret in context::find(command.as_bytes()) {
        // The secret of `ETCDCTL_USER` follows the user's name.
        let before = command[..secret.start].rsplit_once('=').filter(|(_, user)| !user.contains(' '));
        let name = before.and_then(|(name, _)| name.rsplit(|c: char| !c.is_alphanumeric() && c != '_').next());
        if name.is_none_or(|name| name.contains(char::is_lowercase) || is_cluster_token(name)) {
            continue;
        }
        let word = String::from_utf8_lossy(&command.as_bytes()[secret]);
        if word.starts_with(['$', '`']) {
            continue;
        }

        // Without quotes, the word also has whatever follows an operator, as in `X=secret;./test`.
        let before_operator = word.split([';', '&', '|', ')']).next().unwrap_or_default();
        let secrets = [spellings(&word), spellings(before_operator)].concat();
        VALUES.write().unwrap_or_else(PoisonError::into_inner).extend(secrets);
    }
}

/// etcd's cluster token is only a label, and often a part of the members' names.
fn is_cluster_token(name: &str) -> bool {
    name.ends_with("CLUSTER_TOKEN")
}

/// Where the text has one of the values.
pub(super) fn find(text: &[u8]) -> Vec<Range<usize>> {
    let values = VALUES.read().unwrap_or_else(PoisonError::into_inner);
    let mut found = Vec::new();
    for value in values.iter() {
        found.extend(memmem::find_iter(text, value).map(|start| start..start + value.len()));
    }
    found
}

/// The whole value if the name marks it as a secret, and otherwise a part such as the password of a URL.
fn secrets_of(name: &OsStr, value: &OsStr) -> Vec<String> {
    if is_cluster_token(&name.to_string_lossy()) {
        return Vec::new();
    }
    if is_secret_name(name.as_encoded_bytes()) || name.eq_ignore_ascii_case("pass") {
        return spellings(&value.to_string_lossy());
    }
    let assignment = [name.as_encoded_bytes(), b"=", value.as_encoded_bytes()].concat();
    let parts = context::find(&assignment).into_iter();
    parts.flat_map(|part| spellings(&String::from_utf8_lossy(&assignment[part]))).collect()
}

/// Each line of a secret that is long enough, as it is and as JSON or a log would escape it.
fn spellings(secret: &str) -> Vec<String> {
    let mut spellings = Vec::new();
    for line in secret.lines().map(str::trim) {
        let is_word = line.bytes().all(|byte| byte.is_ascii_lowercase());
        let is_number = line.bytes().all(|byte| byte.is_ascii_digit());
        if line.len() >= if is_word || is_number { MIN_PLAIN_BYTES } else { MIN_BYTES } {
            spellings.push(line.to_owned());
            spellings.push(line.replace('\\', r"\\").replace('"', r#"\""#));
        }
    }
    spellings
}
