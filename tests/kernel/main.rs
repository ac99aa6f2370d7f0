//! Tests that need root, the kernel and small tools such as `ip`, `nft` and Python.

testkit::require_isolation!();

mod api;
mod bad_links;
mod concurrency;
mod drill;
mod effect;
mod fallback;
mod filters;
mod forge;
mod harness;
mod host;
mod hostile;
mod input;
mod kinds;
mod lifetime;
mod manual;
mod nat;
mod privileges;
mod probe;
mod process;
mod reports;
mod scenario;
mod scope;
mod session;
mod system_calls;
mod verdict;

#[test]
#[ignore = "not a test: the server process that `Segment::serve` starts"]
fn peer_process() {
    testkit::net::server::run();
}
