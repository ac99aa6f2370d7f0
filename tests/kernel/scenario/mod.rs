//! `playdead run` and `playdead storm` without etcd.

testkit::shell_modules!(
    background,
    health_checks,
    input,
    other_jobs,
    real_failures,
    records,
    restarts,
    stays,
    step_processes,
    storm,
    strict,
    used_by
);
