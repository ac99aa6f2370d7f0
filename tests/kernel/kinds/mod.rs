//! What a client sees under each kind of fault.

mod dead_host;
mod dead_process;
mod hush_hung_unreachable_rebooted;

testkit::shell_modules!(require_hits);
