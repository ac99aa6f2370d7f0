//! Several faults, namespaces or programs that change rules at the same time.

mod foreign_rules;
mod multiple_faults;
mod parallel;
mod staged_commits;
mod twins;
