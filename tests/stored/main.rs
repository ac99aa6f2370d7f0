//! What users stored, and the commands and Rust API that the manual of 0.7.0 documents.
//!
//! Each directory has the forms that one release introduced, as its own build wrote them. Never edit a transcript by
//! hand.
//!
//! | Directory | Forms |
//! | --- | --- |
//! | 08086de, cef9f62 | the first and second form of tables, labs, nodes files and scenarios |
//! | 27cbf08 | companion tables, peers files |
//! | 2cadd90 | scopes, and the cgroups of process faults |
//! | f8d0fa19 | hit sets, moved servers |
//! | 8a23b548 | private labs |
//! | a590abc7 | leftover sets, private labs with TLS |
//! | e258c933 | the tables and labs of 0.7.0, and the transcript of its commands |

testkit::require_isolation!();

mod forms;
mod rust_api;
mod transcript;

testkit::shell_modules!(unrecognized);
