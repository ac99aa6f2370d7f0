//! Wrong input of every sort: one line on standard error, the exit code of the contract, and nothing changed.

use std::process::{Command, Output};

use testkit::cli::{line_with, playdead, words};
use testkit::net::{At, Segment};

/// The one line must say one of these words.
#[track_caller]
fn assert_refused(output: &Output, code: i32, says: &str, what: &str) {
    let said = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(code), "{what}: {output:?}");
    assert_eq!(said.lines().count(), 1, "{what}: {said}");
    assert!(said.starts_with("playdead: ") && said.len() < 500, "{what}: {said}");
    assert!(said.contains(says), "{what} does not say {says:?}: {said}");
    assert_eq!(output.stdout, b"", "{what}: {output:?}");
}

#[test]
fn what_cannot_be_meant_is_wrong_usage() {
    let segment = Segment::new();
    let lines = [
        ("no-such-verb 10.0.0.1", "no-such-verb"),
        ("dead-hots 10.0.0.1", "dead-host"),
        ("dead-host 10.0.0.1 --nmae x", "--name"),
        ("lossy 10.0.0.1 20%", "--percent 20"),
        ("dead-host 10.0.0.1 --no-such-flag", "--no-such-flag"),
        ("dead-host 127.0.0.9 curl -m1", "put `--` before it"),
        ("dead-host 127.0.0.9 -m1 -- true", "'-m' found (see"),
        ("status -m1", "'-m' found (see"),
        ("dead-host 10.0.0.256", "10.0.0.256"),
        ("dead-host 10.0.0", "10.0.0"),
        ("dead-host 1:2:3", "1:2:3"),
        ("dead-host [::1", "[::1"),
        ("dead-host ::g", "::g"),
        ("dead-host 10.0.0.1/33", "/33"),
        ("dead-host 10.0.0.1/-1", "/-1"),
        ("dead-host ::1/129", "/129"),
        ("dead-host 10.0.0.1:0", "10.0.0.1:0"),
        ("dead-host 10.0.0.1:65536", "65536"),
        ("dead-host 10.0.0.1:x", "10.0.0.1:x"),
        ("dead-host 10.0.0.1:", "10.0.0.1:"),
        ("dead-host 10.0.0.1:90-80", "90-80"),
        ("dead-host 10.0.0.1:80-", "80-"),
        ("dead-host [::1]:0", "[::1]:0"),
        ("dead-host [::1]:1-65536", "65536"),
        ("dead-host bad/na/me", "bad/na/me"),
        ("dead-host -bad.example", "-b"),
        ("dead-host exa..mple", "exa..mple"),
        ("dead-host etcd://", "etcd://HOST:PORT"),
        ("dead-host etcd://127.0.0.1", "etcd://127.0.0.1"),
        ("dead-host etcd://127.0.0.1:2379?everybody", "everybody"),
        ("dead-host 10.0.0.1 --", "COMMAND is missing after `--`"),
        ("partition a b --", "COMMAND is missing after `--`"),
        ("dead-process 10.0.0.1", "10.0.0.1:PORT"),
        ("flap dead-host 10.0.0.1 --up 1s --down 1s --percent 20", "--percent"),
        ("flap lossy 10.0.0.1 --percent 5 --up 1s --down 1s --backlog 2", "--backlog"),
        ("hush 10.0.0.1 10.0.0.2:80", "10.0.0.1:PORT"),
        ("hung-process ::1", "[::1]:PORT"),
        ("hung-process localhost", "localhost:PORT"),
        ("unreachable 10.0.0.1 --code teapot", "teapot"),
        ("lossy 10.0.0.1", "--percent"),
        ("lossy 10.0.0.1 --percent 0", "percent"),
        ("lossy 10.0.0.1 --percent 101", "101"),
        ("lossy 10.0.0.1 --percent nan", "nan"),
        ("lossy 10.0.0.1 --percent inf", "inf"),
        ("lossy 10.0.0.1 --percent -5", "-5"),
        ("lossy 10.0.0.1 --percent 0.001", "0.001"),
        ("lossy 10.0.0.1 --percent 99.999", "0.01"),
        ("lossy 10.0.0.1 --percent 5 --seed 1", "--per-connection"),
        ("lossy 10.0.0.1 --percent 5 --per-connection --seed 18446744073709551616", "18446744073709551616"),
        ("dead-host 10.0.0.1 --for 0", "0"),
        ("dead-host 10.0.0.1 --for 0s", "0s"),
        ("dead-host 10.0.0.1 --for=-1s", "-1s"),
        ("dead-host 10.0.0.1 --for -1s", "-1"),
        ("dead-host 10.0.0.1 --for soon", "soon"),
        ("dead-host 10.0.0.1 --for 10", "10"),
        ("dead-host 10.0.0.1 --for 99999999h", "99999999h"),
        ("dead-host 10.0.0.1 --after 1s --at 2099-01-01T00:00:00Z", "--at"),
        ("dead-host 10.0.0.1 --after 5 -- true", "5s"),
        ("dead-host 10.0.0.1 --hold -- true", "--hold"),
        ("dead-host 10.0.0.1 --user nobody", "COMMAND"),
        ("dead-host 10.0.0.1 --user no-such-user -- true", "no-such-user"),
        ("dead-host 10.0.0.1 --direction sideways", "sideways"),
        ("dead-host 10.0.0.1 --proto sctp", "sctp"),
        ("dead-host 10.0.0.1 --with 10.0.0.2:80", "10.0.0.2:80"),
        ("dead-host 10.0.0.1 --with nonsense!", "nonsense!"),
        ("dead-host 10.0.0.1 --with fd00::1", "IPv4"),
        ("dead-host 10.0.0.1 fd00::2 --with 10.0.0.7", "fd00::2"),
        ("dead-host --with 10.0.0.7 10.0.0.1", "PEER"),
        ("dead-host 10.0.0.1/+24", "/+24"),
        ("dead-host 10.0.0.1/024", "/024"),
        ("dead-host 0x0a000001", "0x0a000001"),
        ("dead-host fe80::1%eth0", "zone %eth0"),
        ("dead-host 10.0.0.1 --name bad/name", "bad/name"),
        ("dead-host 10.0.0.1 --name ünsinn", "ünsinn"),
        ("renew", "NAME"),
        ("renew x", "--for"),
        ("renew x --for 0s", "0s"),
        ("heal bad/name/x", "bad/name/x"),
        ("heal x --all", "--all"),
        ("probe 10.0.0.1", "10.0.0.1:PORT"),
        ("probe --expect dead-host", "PEER:PORT"),
        ("probe 10.0.0.0/24:80", "10.0.0.0/24"),
        ("probe 10.0.0.1:80 --expect sadness", "sadness"),
    ];
    for (line, says) in lines {
        assert_refused(&segment.run(At::Client, line), 2, says, line);
    }
    assert_refused(&playdead().arg("dead-host").output().unwrap(), 2, "PEER", "neither a peer nor a target");
    for (name, says) in [("", "name"), (&*"x".repeat(101), "xxx")] {
        let output = dead_host_in(&segment).args(["10.0.0.1", "--name", name]).output().unwrap();
        assert_refused(&output, 2, says, name);
    }
    for peer in ["", " ", "10.0.0.1 ", "a\nb", "10.0.0.1\u{0}"].into_iter().filter(|peer| !peer.contains('\0')) {
        assert_refused(&dead_host_in(&segment).args([peer]).output().unwrap(), 2, "", &format!("{peer:?}"));
    }
    assert_refused(&dead_host_in(&segment).args(["10.0.0.1", "--", ""]).output().unwrap(), 2, "empty", "");
    assert_eq!(segment.listed(At::Client), "");
}

#[test]
fn an_option_is_known_only_where_it_acts() {
    let segment = Segment::new();
    let lines = [
        ("partition a b", "--netns"),
        ("flap dead-host 10.0.0.1", "--up"),
        ("flap status", "--flap"),
        ("dead-host 10.0.0.1 --up 1s --down 1s --hold", "--hold"),
        ("dead-host 10.0.0.1 --seed 1", "--seed"),
    ];
    for (line, says) in lines {
        assert_refused(&segment.run(At::Client, line), 2, says, line);
    }
    for (line, says) in
        [("explain nothing", "nothing"), ("flap", "flap needs a fault kind"), ("generate man --json", "remove --json")]
    {
        assert_refused(&playdead().args(words(line)).output().unwrap(), 2, says, line);
    }
    assert_eq!(segment.listed(At::Client), "");
}

fn dead_host_in(segment: &Segment) -> Command {
    let mut command = playdead();
    command.args(["dead-host", "--netns", &segment.name(At::Client)]);
    command
}

#[test]
fn what_is_not_there_is_a_failure() {
    let segment = Segment::new();
    let lines = [
        ("dead-host no-such-host.invalid", "no-such-host.invalid"),
        ("dead-host 10.0.0.1 no-such-host.invalid:80", "no-such-host.invalid"),
        ("dead-host etcd://127.0.0.1:1", "127.0.0.1:1"),
        ("dead-process etcd://10.99.0.1:1?leader", "10.99.0.1:1"),
        ("renew nobody --for 5s", "nobody"),
    ];
    for (line, says) in lines {
        assert_refused(&segment.run(At::Client, line), 1, says, line);
    }
    assert_eq!(segment.listed(At::Client), "");
}

#[test]
fn a_place_that_is_none_is_a_failure() {
    let segment = Segment::new();
    let file = std::env::temp_dir().join(segment.name(At::Client));
    std::fs::write(&file, "plain").unwrap();
    let plain = file.to_str().unwrap().to_owned();
    let gone = format!("{}/gone", segment.name(At::Client));
    let places: [(&str, &str); 12] = [
        ("--netns", "no-such-namespace"),
        ("--netns", "../.."),
        ("--netns", ".."),
        ("--netns", "."),
        ("--netns", ""),
        ("--netns", &gone),
        ("--netns", "/no/such/file"),
        ("--netns", &plain),
        ("--netns", "/proc/self/ns/mnt"),
        ("--netns", "/dev/null"),
        ("--pid", "4194305"),
        // Whether a lab is up or not, the message tells of labs.
        ("--node", "no-such-node"),
    ];
    for (flag, place) in places {
        let says = if flag == "--node" { "lab" } else { place };
        let one = playdead().args(["dead-host", flag, place, "10.0.0.1"]).output().unwrap();
        assert_refused(&one, 1, says, place);
        // One that is none among others: the others stay as they were.
        let both = dead_host_in(&segment).args([flag, place, "10.0.0.1"]).output().unwrap();
        assert_refused(&both, 1, says, place);
        let heal = playdead().args(["heal", flag, place]).output().unwrap();
        assert_refused(&heal, 1, says, place);
    }
    assert_refused(&playdead().args(words("dead-host --pid x 10.0.0.1")).output().unwrap(), 2, "x", "--pid x");
    assert_eq!(segment.listed(At::Client), "");
    std::fs::remove_file(file).unwrap();
}

/// podman#8784, blockade#26: bare "operation not permitted". systemd#26859: no rights on the host's namespace.
#[test]
fn without_rights_it_says_which_and_exits_with_4() {
    let segment = Segment::new();
    let nobody = |line: &str| {
        let setpriv = ["--reuid=65534", "--regid=65534", "--clear-groups"];
        let mut command = Command::new("setpriv");
        command.args(setpriv).arg(playdead().get_program()).args(words(line)).output().unwrap()
    };
    let named = format!("--netns {}", segment.name(At::Client));
    for verb in
        ["dead-host 10.0.0.1", "dead-process 10.0.0.1:80 --hold", "dead-host 10.0.0.1 -- true", "status", "heal"]
    {
        assert_refused(&nobody(&line_with(&named, verb)), 4, "CAP_", verb);
    }
    for verb in ["status", "up", "down", "kill etcd1"] {
        assert_refused(&nobody(&format!("lab {verb}")), 4, "CAP_SYS_ADMIN", verb);
    }
    let here = |line: &str| {
        let mut command = Command::new("ip");
        command.args(["netns", "exec", &segment.name(At::Client), "setpriv", "--reuid=65534", "--regid=65534"]);
        command.arg("--clear-groups").arg(playdead().get_program()).args(words(line)).output().unwrap()
    };
    for verb in ["dead-host 10.0.0.1", "dead-process 10.0.0.1:80 --for 5s", "lossy 10.0.0.1 --percent 5"] {
        assert_refused(&here(verb), 4, "CAP_NET_ADMIN", verb);
    }
    let doctor = String::from_utf8(here("doctor").stdout).unwrap();
    assert!(doctor.contains("refused the transaction") && doctor.contains("`ip link set lo up`"), "{doctor}");
    assert_eq!(segment.listed(At::Client), "");
}

#[test]
fn only_a_command_that_lost_sudo_privileges_suggests_privileged() {
    for (sudo_uid, has_hint) in [("65534", true), ("1", false)] {
        let mut command = playdead();
        command.args(words("dead-host 127.0.0.9 --user nobody --")).arg(playdead().get_program());
        let output = command.args(["lab", "status"]).env("SUDO_UID", sudo_uid).output().unwrap();
        let hinted = String::from_utf8_lossy(&output.stderr).contains("pass --privileged");
        assert_eq!((output.status.code(), hinted), (Some(4), has_hint), "{output:?}");
    }
}

#[test]
fn a_missing_lab_is_reported_with_the_command_that_creates_it() {
    let run = |line: &str| playdead().args(words(line)).output().unwrap();
    assert_refused(&run("lab kill etcd1"), 1, "run `playdead lab up`", "lab kill");
    for (line, expected) in [("lab status", "`playdead lab up`"), ("lab down --lab lab", "lab \"lab\" does not exist")]
    {
        let output = run(line);
        assert!(String::from_utf8_lossy(&output.stdout).contains(expected), "{output:?}");
    }
}

/// etcd#21310: inside a user and network namespace no real root is needed.
#[testkit::slow_test]
fn in_a_user_namespace_of_ones_own_no_other_rights_are_needed() {
    let script = "$0 dead-host 10.0.0.1 ::2 && $0 status --json && $0 heal --no-require-hits && $0 status";
    let mut command = Command::new("setpriv");
    command.args(["--reuid=65534", "--regid=65534", "--clear-groups", "unshare", "-Urn", "sh", "-ec", script]);
    let output = command.arg(playdead().get_program()).output().unwrap();
    let said = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{output:?}");
    assert!(said.contains("\"active\":true") && said.contains("nothing is active"), "{said}");
}

#[test]
fn help_that_cannot_be_written_is_a_failure() {
    for flag in ["--help", "--version"] {
        let full = std::fs::File::options().write(true).open("/dev/full").unwrap();
        let output = playdead().arg(flag).stdout(full).output().unwrap();
        assert_refused(&output, 1, "No space left", flag);
    }
}

#[test]
fn help_says_with_which_codes_a_verb_ends() {
    for (verb, says) in
        [("flap", "exits with 3 if the fault had no hits"), ("probe", "with 3 if a fault behaves unexpectedly")]
    {
        let output = playdead().args([verb, "--help"]).output().unwrap();
        let text = String::from_utf8_lossy(&output.stdout).split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(text.contains(says), "{text}");
    }
}

#[test]
fn what_people_type_first_is_understood() {
    let segment = Segment::new();
    for (line, says) in [
        ("dead-process http://10.99.0.2:2379/health?serializable=true", "10.99.0.2:2379"),
        ("dead-host 10.99.0.3,10.99.0.4 --name two --no-require-hits", "10.99.0.3, 10.99.0.4"),
        ("heal two", "healed two"),
    ] {
        let said = segment.playdead(At::Client, line);
        assert!(said.contains(says), "{line}: {said}");
    }
}

/// The reader has seen enough.
#[test]
fn a_pipe_that_is_closed_is_no_panic() {
    let script = "set -o pipefail; $0 generate completions bash | head -n 1; echo ${PIPESTATUS[0]} >&2";
    let output = Command::new("bash").args(["-c", script]).arg(playdead().get_program()).output().unwrap();
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(!output.stdout.is_empty() && !said.contains("panicked") && said.lines().count() <= 2, "{output:?}");
}
