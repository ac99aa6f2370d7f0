//! `playdead drill`.

testkit::shell_modules!(accept, evidence, failover, lifecycle, pauses, services, verdicts);
