//! `playdead session`.

mod protocol;
mod table_index;

testkit::shell_modules!(sizes, sudo, version);
