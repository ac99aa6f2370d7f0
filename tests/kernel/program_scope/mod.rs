//! `--scope` (issue 38): a fault affects one program, while others keep using the same server.

mod cgroups;
mod entry_points;
mod evidence;
mod kinds;
mod sockets;

use testkit::own_machine::run_with_sudo;

const HELPERS: [&str; 2] = [include_str!("../fallback.sh"), include_str!("helpers.sh")];

#[track_caller]
fn run(script: &str) {
    let client = format!("CLIENT=$(cat <<'END'\n{}END\n)\n", include_str!("client.py"));
    run_with_sudo(&[&client, &HELPERS.concat(), script].concat());
}
