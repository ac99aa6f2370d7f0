//! The environment of a user for whom playdead has called sudo.
//!
//! Root keeps it as data. Only a program that runs as that user gets it, and is looked up in that user's PATH after the
//! change of user.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::process::Command;
use std::sync::OnceLock;

use nix::unistd::{Uid, User};

use super::Stat;
use crate::id::ProcessId;

/// Where root looks for programs if another user may have chosen its PATH.
pub(crate) const SYSTEM_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin:/snap/bin";

pub(crate) type Variables = BTreeMap<OsString, OsString>;

struct Caller {
    uid: Uid,
    variables: Variables,
}

static CALLER: OnceLock<Caller> = OnceLock::new();

/// Only the first call has an effect.
pub(crate) fn keep_for(uid: Uid, variables: Variables) {
    CALLER.get_or_init(|| Caller { uid, variables });
}

/// Gives this process the caller's variables that have one of these prefixes, and the system's PATH: without
/// `secure_path`, sudo keeps the caller's. Panics if another thread is running.
#[expect(unsafe_code, reason = "std cannot know that the process has only one thread")]
pub(crate) fn adopt(variables: &[(OsString, OsString)], prefixes: &[&str]) {
    let mut adopted = vec![("PATH".into(), SYSTEM_PATH.into())];
    for (name, value) in variables {
        if prefixes.iter().any(|prefix| name.to_string_lossy().starts_with(prefix)) {
            adopted.push((name.clone(), value.clone()));
        }
    }

    assert_eq!(Stat::of(ProcessId::own()).map(|stat| stat.threads), Some(1));
    for (name, value) in adopted {
        // SAFETY: no other thread can read the environment.
        unsafe { std::env::set_var(name, value) };
    }
}

/// `None` unless playdead has called sudo for this user.
pub(crate) fn kept_for(user: &User) -> Option<&'static Variables> {
    CALLER.get().filter(|caller| caller.uid == user.uid).map(|caller| &caller.variables)
}

/// A variable as it was when the user started playdead.
pub(crate) fn original(name: &str) -> Option<String> {
    match CALLER.get() {
        Some(caller) => caller.variables.get(OsStr::new(name))?.to_str().map(str::to_owned),
        None => std::env::var(name).ok(),
    }
}

/// Whether a program may inherit a variable such as `app.mode`, whose name is not a shell identifier. The functions
/// that Bash exports do not count.
pub(crate) fn has_non_identifier() -> bool {
    let counts = |name: &OsStr| !is_identifier(name) && !name.as_encoded_bytes().starts_with(b"BASH_FUNC_");
    match CALLER.get() {
        Some(caller) => caller.variables.keys().any(|name| counts(name)),
        None => std::env::vars_os().any(|(name, _)| counts(&name)),
    }
}

fn is_identifier(name: &OsStr) -> bool {
    let bytes = name.as_encoded_bytes();
    let starts_with_digit = bytes.first().is_some_and(u8::is_ascii_digit);
    !starts_with_digit && bytes.iter().all(|byte| byte.is_ascii_alphanumeric() || *byte == b'_')
}

/// Makes the command inherit `variables` instead of those of this process. Its own changes stay.
pub(super) fn inherit(command: &mut Command, variables: &Variables) {
    let mut merged = variables.clone();
    for (name, value) in command.get_envs() {
        match value {
            Some(value) => merged.insert(name.into(), value.into()),
            None => merged.remove(name),
        };
    }
    command.env_clear().envs(merged);
}
