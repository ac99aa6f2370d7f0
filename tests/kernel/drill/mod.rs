//! `playdead drill`.

testkit::shell_modules!(evidence, lifecycle, services, verdicts);
