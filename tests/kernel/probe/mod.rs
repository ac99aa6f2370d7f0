//! `playdead probe`.

mod active_faults;
mod real_failures;

testkit::shell_modules!(slow_link);
