//! How faults start, last and end.

mod interrupted;
mod leases_and_holds;
mod rollback;

testkit::shell_modules!(after, heal, killed, remote_commit, remote_hold, replacing);
