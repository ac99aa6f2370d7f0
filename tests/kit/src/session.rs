//! A client of `playdead session`.

use std::io::{BufRead, BufReader, Write};
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};

use serde_json::Value;

/// Dropping it kills the process.
pub struct Session {
    pub child: Child,
    pub stdin: Option<ChildStdin>,
    pub answers: Option<BufReader<ChildStdout>>,
}

impl Session {
    pub fn start(command: &mut Command) -> Self {
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let (stdin, answers) = (child.stdin.take(), child.stdout.take().map(BufReader::new));
        Self { child, stdin, answers }
    }

    /// Sends a line and returns the whole reply.
    pub fn ask(&mut self, line: &str) -> Value {
        writeln!(self.stdin.as_mut().unwrap(), "{line}").unwrap();
        let mut answer = String::new();
        self.answers.as_mut().unwrap().read_line(&mut answer).unwrap();
        serde_json::from_str(&answer).unwrap_or_else(|error| panic!("{line}: {error}: {answer}"))
    }

    /// Returns the result of a request that must succeed.
    #[track_caller]
    pub fn done(&mut self, request: &Value) -> Value {
        let answer = self.ask(&request.to_string());
        assert!(!answer["ok"].is_null(), "{request}: {answer}");
        answer["ok"].clone()
    }

    /// Asserts that a request fails with this code and a message that contains `text`.
    #[track_caller]
    pub fn refuses(&mut self, request: &Value, code: u8, text: &str) {
        let answer = self.ask(&request.to_string());
        let has_text = answer["error"].as_str().is_some_and(|error| error.contains(text));
        assert!(answer["code"] == code && has_text, "{request}: {answer}");
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
