//! `playdead run` and `playdead storm` without etcd.

testkit::shell_modules!(background, health_checks, input, records, restarts, step_processes, storm);
