//! `playdead drill`.

testkit::shell_modules!(evidence, failover, lifecycle, pauses, services, verdicts);
