//! `status`, `doctor`, `--dry-run` and other output.

mod doctor;
mod dry_run;

testkit::shell_modules!(advice, hung_tools, man_pages, messages, saved_firewall, terminal);
