//! `status`, `doctor`, `--dry-run` and other output.

mod doctor;
mod dry_run;

testkit::shell_modules!(advice, hung_tools, messages, saved_firewall, terminal);
