//! The binary's entry point. All logic is in the library.

use std::process::ExitCode;

fn main() -> ExitCode {
    playdead::cli::run()
}
