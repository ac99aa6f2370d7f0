//! Arguments and input files.

mod nodes_file;
mod ordinary;
mod wrong;

testkit::shell_modules!(pasted, peers_file);
