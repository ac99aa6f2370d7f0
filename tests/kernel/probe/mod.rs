//! `playdead probe`.

mod active_faults;
mod real_failures;

testkit::shell_modules!(evidence, slow_link);
