//! Tests that need root and a real etcd.

testkit::require_isolation!();

mod expect;
mod flap;
mod lab;
mod localhost;
mod manual;
mod parallel;
mod partition;
mod quorum;
mod restart;
mod scenario;
mod shipped;
mod step_processes;
mod storm;
mod victims;

testkit::shell_modules!(
    aliases,
    client_table,
    configurations,
    drill,
    drill_choice,
    drill_conditions,
    drill_environment,
    drill_etcd,
    drill_gate,
    drill_interrupts,
    drill_jobs,
    drill_lab,
    drill_leads,
    drill_own_cluster,
    drill_rounds,
    drill_server,
    follower,
    guide,
    json_fields,
    known_bugs,
    leader_table,
    pasted_input,
    real_failures,
    service_table,
    slow,
    storm_evidence,
    strict_quorum,
    strict_scenarios,
    telemetry,
    through_sudo,
    tls,
    used_member
);
