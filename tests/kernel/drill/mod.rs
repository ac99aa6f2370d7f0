//! `playdead drill`.

testkit::shell_modules!(evidence, lifecycle, pauses, services, verdicts);
