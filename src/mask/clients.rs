//! The short password options of common clients. The same letter means something else to other programs.

use std::ops::Range;

use super::{is_name_byte, option_value, value};

/// How far before an option its program is searched for.
const MAX_COMMAND_BYTES: usize = 1024;

#[derive(Clone, Copy)]
enum PasswordOption {
    /// `-p SECRET` or `-pSECRET`.
    Letter(u8),
    /// Only `-pSECRET`. The word after a bare `-p` is a database.
    Attached(u8),
    /// A program that one of the others starts, and that has its own options.
    Missing,
}

const CLIENTS: [(&[&str], PasswordOption); 6] = [
    (&["redis-cli", "redis-benchmark", "valkey-cli", "valkey-benchmark", "keydb-cli"], PasswordOption::Letter(b'a')),
    (
        &["mysql", "mysqladmin", "mysqldump", "mysqlsh", "mariadb", "mariadb-admin", "mariadb-dump"],
        PasswordOption::Attached(b'p'),
    ),
    (
        &["mongo", "mongosh", "mongodump", "mongorestore", "cqlsh", "rabbitmqadmin", "sshpass", "login"],
        PasswordOption::Letter(b'p'),
    ),
    (&["mosquitto_pub", "mosquitto_sub", "sqlcmd"], PasswordOption::Letter(b'P')),
    (&["ldapsearch", "ldapadd", "ldapmodify", "ldapwhoami"], PasswordOption::Letter(b'w')),
    (&["ssh", "scp", "sftp", "rsync"], PasswordOption::Missing),
];

/// The password in the option that begins at `dash`, if its program takes one there.
pub(super) fn in_client_option(text: &[u8], dash: usize) -> Option<Range<usize>> {
    let letter = *text.get(dash + 1)?;
    let is_used = CLIENTS.iter().any(|(_, option)| option.letter() == Some(letter));
    if !is_used || text[..dash].last().is_none_or(|byte| !b" \t\"'".contains(byte)) {
        return None;
    }
    let option = option_of_program(&text[dash.saturating_sub(MAX_COMMAND_BYTES)..dash])?;
    if option.letter() != Some(letter) {
        return None;
    }

    let secret = match (option_value(text, dash + 2), option) {
        (Some(secret), PasswordOption::Letter(_)) => secret,
        (Some(_), _) => return None,
        (None, _) => value(text, dash + 2, Some(text[dash - 1]).filter(|byte| b"\"'".contains(byte))),
    };
    // In `docker run --name mongo -p 27017:27017`, the word is no program.
    let word = &text[secret.clone()];
    let is_ports = word.contains(&b':') && word.iter().all(|byte| byte.is_ascii_digit() || b":.".contains(byte));
    (!is_ports).then_some(secret)
}

impl PasswordOption {
    fn letter(self) -> Option<u8> {
        match self {
            Self::Letter(letter) | Self::Attached(letter) => Some(letter),
            Self::Missing => None,
        }
    }
}

/// Finds the last known program of the shell command with which `before` ends.
fn option_of_program(before: &[u8]) -> Option<PasswordOption> {
    let before = String::from_utf8_lossy(before).replace("\\\n", " ").replace("&&", ";").replace(" & ", ";");
    let command = before.rsplit(['\n', ';', '|']).next()?;
    let is_in_path = |c: char| c == '/' || u8::try_from(c).is_ok_and(is_name_byte);
    for word in command.rsplit(|c| !is_in_path(c)) {
        let program = word.rsplit_once("bin/").map_or(word.trim_start_matches("./"), |(_, name)| name);
        if let Some((_, option)) = CLIENTS.iter().find(|(programs, _)| programs.contains(&program)) {
            return Some(*option);
        }
    }
    None
}
