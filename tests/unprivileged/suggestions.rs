//! What playdead suggests for the words of other tools and for typos.

use std::io::Write;
use std::process::Stdio;

use crate::binary::powerless_playdead;

/// Returns the one line of a usage error.
fn error(arguments: &str, input: &str) -> String {
    let mut command = powerless_playdead();
    let mut child = command.args(arguments.split(' ')).stdin(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    child.stdin.take().unwrap().write_all(input.as_bytes()).unwrap();
    let output = child.wait_with_output().unwrap();
    let error = String::from_utf8(output.stderr).unwrap();
    assert_eq!((output.status.code(), error.lines().count()), (Some(2), 1), "{arguments}: {error}");
    error
}

#[test]
fn the_words_of_other_tools_lead_to_ours() {
    for (arguments, suggestion) in [
        ("stop db", "`playdead dead-process db1:5432`"),
        ("kill --container db", "`playdead dead-process db1:5432`"),
        ("REJECT", "`playdead dead-process db1:5432`"),
        ("pause", "`playdead hung-process "),
        ("dead db", "`playdead dead-host "),
        ("drop db", "`playdead dead-host "),
        ("timeout", "`playdead dead-host "),
        ("delay db", "`playdead slow db1 --delay 100ms`"),
        ("bandwidth", " --rate 1mbit`"),
        ("reset_peer", " --open-connections reset`"),
        ("rm x", "`playdead heal`"),
        ("clear", "`playdead heal`"),
        ("up", "`playdead lab up`"),
        ("-A INPUT -s 192.0.2.1 -j DROP", "`playdead dead-host "),
        ("dead-host db -j DROP", "choose the fault by its subcommand"),
        ("dead-host db curl -s db", "put `--` before it"),
        ("dead-host db --port 80", "`playdead dead-host db1:5432`"),
        ("dead-host db --dport=80", "`playdead dead-host db1:5432`"),
        ("dead-host db --latency 1s", "`playdead slow db1 --delay 100ms`"),
        ("dead-host db --jitter 20ms", " --delay-jitter 20ms`"),
        ("dead-host db --direction upstream", "did you mean to?"),
        ("slow db --latency 1s", "did you mean --delay?"),
        ("slow db --delay 1s --jitter 20", "did you mean --delay-jitter?"),
        ("slow db --loss 5", "`playdead lossy db1 --percent 10`"),
        ("lossy db --loss 5", "did you mean --percent?"),
        ("drill db:1 --duration 5s -- true", "did you mean --down?"),
        ("drill db:1 --kinds kill -- true", "did you mean dead-process?"),
        ("storm --inside -- true", "did you mean --node?"),
        ("lab rm", "`playdead lab down`"),
        ("lab ls", "`playdead lab status`"),
        ("flap kill db:1 --up 1s --down 1s", "`playdead flap dead-process db1:5432 --up 10s --down 2s`"),
        ("unreachable db --code icmp-host-unreachable", "did you mean host?"),
        ("unreachable db --code icmp-admin-prohibited", "did you mean admin-prohibited?"),
        ("dead-host 7000", "or :7000 "),
        ("explain latency", "did you mean slow?"),
    ] {
        let error = error(arguments, "");
        assert!(error.contains(suggestion), "{arguments}: {error}");
    }
}

#[test]
fn similar_spellings_are_suggested_if_they_are_visible_and_allowed() {
    for (arguments, expected) in [
        ("stauts", Some("status")),
        ("dead_host db", Some("dead-host")),
        ("unreach db", Some("unreachable")),
        ("lab unplgu a", Some("unplug")),
        ("flap losy db", Some("lossy")),
        ("explain hsuh", Some("hush")),
        ("status --contianer db", Some("--container")),
        ("dead-host db --dry", Some("--dry-run")),
        ("store", Some("storm")),
        ("bogus", None),
        ("gaurd", None),
        ("flap stauts", None),
        ("status --latency 1s", None),
        ("dead-host db --bogus", None),
    ] {
        let error = error(arguments, "");
        let suggested = error.split_once("did you mean ").and_then(|(_, rest)| rest.split('?').next());
        assert!(suggested == expected && !error.contains("use `"), "{arguments}: {error}");
    }
}

#[test]
fn deleted_spellings_name_their_replacement() {
    for (arguments, advice) in [
        ("verify db", "`playdead probe --fault "),
        ("undo", "`playdead heal`"),
        ("ls", "`playdead status`"),
        ("deadhost db", "did you mean dead-host?"),
        ("--netns a status", "put the subcommand or kind before its options"),
        ("flap --up 1s --down 1s dead-host db", "put the subcommand or kind before its options"),
        ("--jsno status", "did you mean --json?"),
    ] {
        let error = error(arguments, "");
        assert!(error.contains(advice), "{arguments}: {error}");
    }
}

#[test]
fn a_known_option_of_another_tool_is_not_taken_for_part_of_a_command() {
    let error = error("probe db1:80 --port 3", "");
    assert!(!error.contains("`--`"), "{error}");
}

#[test]
fn the_steps_of_a_scenario_get_suggestions_too() {
    for (step, suggestion) in [
        ("fault = 'drop a'", "use `dead-host db1`"),
        ("fault = 'slow a --latency 1s'", "did you mean --delay?"),
        ("partition = 'a b --node a'", "--node is not allowed in this step"),
        ("fault = 'dead-hots a'", "did you mean dead-host?"),
    ] {
        let scenario = format!("steps = [{{ {step} }}]\nnodes.a.addresses = ['192.0.2.1']\n");
        let error = error("run /dev/stdin --dry-run", &scenario);
        assert!(error.contains(suggestion), "{step}: {error}");
    }
}
