//! `playdead drill`.

testkit::shell_modules!(accept, evidence, failover, forward, lifecycle, pauses, record, services, verdicts);
