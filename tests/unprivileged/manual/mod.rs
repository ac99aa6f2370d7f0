//! Checks the manual against itself and against the code. Its examples and JSON fields need root, so their tests are
//! in the other binaries.

mod file_keys;
mod limits;
mod links;
mod messages;
mod options;
mod page;
