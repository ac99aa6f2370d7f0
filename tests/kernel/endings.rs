//! Every entry point gives the same verdict for every ending of a fault. The table is in `endings/table.sh`, and
//! `services` runs its Go column.

use std::env;
use std::time::Duration;

use playdead::{Fault, Netns, Partition, SlowLink};
use testkit::own_machine::run_with_sudo;

#[track_caller]
pub(crate) fn run(script: &str) {
    let (sources, binary) = (concat!(env!("CARGO_MANIFEST_DIR"), "/tests/kernel/endings"), env::current_exe().unwrap());
    run_with_sudo(&format!(
        "SOURCES='{sources}' TEST_BINARY='{}'\n. \"$SOURCES/stall.sh\"\n{script}",
        binary.display()
    ));
}

macro_rules! columns {
    ($($test:ident: $column:literal,)*) => {$(
        #[test]
        fn $test() {
            run(concat!(". \"$SOURCES/table.sh\"; column ", $column));
        }
    )*};
}

columns! {
    a_command_as_root_gets_every_verdict: "command",
    a_command_without_a_sudo_prefix_gets_every_verdict: "sudo",
    a_command_with_remote_nodes_gets_every_verdict: "via",
    a_scenario_gets_every_verdict: "scenario",
    a_drill_as_root_gets_every_verdict: "drill",
    a_drill_without_a_sudo_prefix_gets_every_verdict: "drill_sudo",
    a_session_gets_every_verdict: "session",
    the_rust_library_gets_every_verdict: "library",
    the_python_client_gets_every_verdict: "python",
}

#[test]
#[ignore = "not a test: the library's entry point in endings/table.sh"]
fn library_process() {
    let variable = |name| env::var(name).unwrap();
    let [client, server] = ["CLIENT", "SERVER"].map(|name| Netns::named(&variable(name)).unwrap());
    let lease = Some(Duration::from_secs(variable("LEASE").parse().unwrap())).filter(|lease| !lease.is_zero());
    let inject = |fault| lease.into_iter().fold(fault, Fault::lease).inject(&client);
    let fault = match variable("KIND").as_str() {
        "partition" => {
            lease.into_iter().fold(Partition::new().group([&client]).group([&server]), Partition::lease).inject()
        }
        "slow" => inject(Fault::slow("db", SlowLink::new().delay(Duration::from_millis(1)))),
        _ => inject(Fault::dead_host("db")),
    };
    let fault = fault.unwrap();
    assert!(std::process::Command::new("pause").status().unwrap().success());
    let verdict = if variable("STRICT") == "true" {
        let outcome = fault.finish().unwrap();
        let is_tested = outcome.hits() > Some(0) && outcome.early_ends().is_empty();
        assert_eq!(outcome.require_hits().is_ok(), is_tested, "{outcome:?}");
        outcome.require_hits()
    } else {
        fault.heal()
    };
    if let Err(error) = verdict {
        println!("{error}");
        std::process::exit(3);
    }
}

#[test]
fn a_lapse_fails_a_fault_without_a_command() {
    run(r#"hosts 2
        echo 'nodes = { n1.netns = "n1", far.via = "ip netns exec n1" }' >nodes.toml
        for case in 'env n1' 'as_tester n1' 'env far'; do
            read -r user node <<<"$case"
            : >log
            $user playdead slow 10.0.0.2 --delay 1ms --hold --nodes nodes.toml --node $node >log 2>&1 &
            eventually grep -q active log
            stall $! n1
            kill $!
            code=0; wait $! || code=$?
            [ $code = 3 ] && grep -q 'ended early' log || { echo "$case exits with $code"; cat log; exit 1; }
        done"#);
}

#[test]
fn an_unrelated_remote_node_changes_nothing_for_local_faults() {
    run(r#"hosts 3; nodes 2
        echo 'nodes.far = { via = "ip netns exec n3" }' >>nodes.toml
        spawn 2 web python3 -m http.server 80
        eventually curl -s 10.0.0.2
        silent="playdead probe 10.0.0.2:80 --from n1 --only connect --timeout 200ms --expect dead-host"
        hush="hush n2:80 --node n1 --then 'kill \$(cat /run/n2.pid); sleep 2; $silent'"
        ends 0 scenario "fault = \"$hush\", for = \"500ms\""

        blocked="run.command = '$silent'"
        ends 0 scenario 'partition = "n1 n2"' "$blocked"
        ends 0 scenario 'flap = "dead-host n2 --node n1 --up 1m --down 1m"' "$blocked"
        mkfifo -m 666 ready ended
        for user in env as_tester; do
            for options in '' '--up 1m --down 1m'; do
                ends 0 $user playdead partition n1 n2 --nodes nodes.toml $options --require-hits -- \
                    sh -c 'echo >ready; read -r _ <ended' &
                timeout "$DEADLINE" cat ready
                $silent
                echo >ended
                wait $!
            done
            ends 0 $user playdead partition n1 n2 --nodes nodes.toml
            $silent
            ends 0 $user playdead heal --nodes nodes.toml --node n1 --node n2
            has_no_rules
        done"#);
}
