//! What COMMAND and the commands of a scenario are given, and what playdead itself starts.

use std::collections::BTreeMap;
use std::process::{Command, Output};

use testkit::cli::{playdead, stdout_of};
use testkit::net::{At, Segment};
use testkit::own_etc::OwnEtc;

use super::{Scratch, assert_refused, done, on_client};

/// Prints what the kernel says of the process that reads it, and who it is.
const SHOW: &str =
    "cat /proc/self/status; echo HOME: $HOME; echo USER: $USER; echo PATH: $PATH; echo PRELOAD: $LD_PRELOAD";
const NONE: &str = "0000000000000000";

/// The lines `Name: value` in it.
fn shown(text: &str) -> BTreeMap<String, String> {
    let lines = text.lines().filter_map(|line| line.split_once(':'));
    lines.map(|(name, value)| (name.to_owned(), value.split_whitespace().collect::<Vec<_>>().join(" "))).collect()
}

#[track_caller]
fn assert_has_none(has: &BTreeMap<String, String>) {
    for set in ["CapInh", "CapPrm", "CapEff", "CapAmb"] {
        assert_eq!(has[set], NONE, "{set}: {has:?}");
    }
}

fn under(segment: &Segment, verb: &str, options: &[&str], script: &str) -> Output {
    let mut command = on_client(segment, verb.split(' '));
    command.args(options).args(["--no-require-hits", "--", "sh", "-c", script]).output().unwrap()
}

#[test]
fn a_command_has_no_capabilities_and_gets_none() {
    let segment = Segment::new();
    let mine = shown(&std::fs::read_to_string("/proc/self/status").unwrap());
    for verb in ["dead-host 10.99.0.2", "flap dead-host 10.99.0.2 --up 1h --down 1h"] {
        let has = shown(&stdout_of(&under(&segment, verb, &[], SHOW)));
        assert_has_none(&has);
        // What is not taken away, so that a program with capabilities of its own can be started (and gets none).
        assert_eq!(has["CapBnd"], mine["CapBnd"]);
        assert_eq!((has["Uid"].as_str(), has["NoNewPrivs"].as_str()), ("0 0 0 0", "1"), "{has:?}");
        // Not by a program that another user owns, nor by one with capabilities, nor by root's own id.
        let tries = "ping -c1 127.0.0.1 >/dev/null 2>&1; sudo -n true 2>&1; cat /proc/self/status";
        assert_has_none(&shown(&stdout_of(&under(&segment, verb, &[], tries))));
        for forbidden in
            ["nft list ruleset", "unshare -n true", "chown nobody /proc/self/comm", "mount -t tmpfs x /mnt"]
        {
            let output = under(&segment, verb, &[], forbidden);
            assert!(output.status.code() > Some(0), "{forbidden}: {output:?}");
        }
    }
    assert_eq!(segment.listed(At::Client), "");
}

#[test]
fn a_command_keeps_everything_when_asked_and_is_who_it_is_told() {
    let segment = Segment::new();
    let mine = shown(&std::fs::read_to_string("/proc/self/status").unwrap());
    let verb = "dead-host 10.99.0.2";
    let has = shown(&stdout_of(&under(&segment, verb, &["--privileged"], SHOW)));
    for name in ["CapEff", "CapPrm", "CapBnd", "Uid", "NoNewPrivs", "Groups"] {
        assert_eq!(has[name], mine[name], "{name}");
    }
    let has = shown(&stdout_of(&under(&segment, verb, &["--user", "nobody"], SHOW)));
    assert_has_none(&has);
    assert_eq!((has["Uid"].as_str(), has["Groups"].as_str()), ("65534 65534 65534 65534", "65534"), "{has:?}");
    assert_eq!((has["HOME"].as_str(), has["USER"].as_str()), ("/nonexistent", "nobody"), "{has:?}");
    let has = shown(&stdout_of(&under(&segment, verb, &["--user", "root"], SHOW)));
    assert_has_none(&has);
    assert_eq!((has["Uid"].as_str(), has["NoNewPrivs"].as_str()), ("0 0 0 0", "1"), "{has:?}");
    let both = under(&segment, verb, &["--user", "nobody", "--privileged"], "true");
    assert_eq!(both.status.code(), Some(2), "{both:?}");
}

#[test]
fn who_needs_rights_inside_of_a_command_is_told_how_to_get_them() {
    let segment = Segment::new();
    let inner = format!("{} status --netns {}", playdead().get_program().display(), segment.name(At::Peer));
    let output = under(&segment, "dead-host 10.99.0.2", &[], &inner);
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.code() == Some(4) && said.contains("--privileged"), "{output:?}");
}

/// A user who may run playdead by sudo, and is nobody where /etc is this machine's.
struct User {
    name: String,
    home: String,
    etc: OwnEtc,
}

impl User {
    fn new(segment: &Segment, scratch: &Scratch) -> Self {
        let (name, home) = (segment.name(At::Client), scratch.path("home"));
        let user = Self { name, home, etc: OwnEtc::within(&scratch.0) };
        let words = ["--create-home", "--user-group", "--groups", "games", "--home-dir", &user.home, &user.name];
        let made = user.etc.command("useradd").args(words).output().unwrap();
        assert!(made.status.success(), "{made:?}");
        let rule = format!("{} ALL=(root) NOPASSWD: {}\n", user.name, playdead().get_program().display());
        let file = user.etc.path("sudoers.d/playdead");
        std::fs::write(&file, rule).unwrap();
        done("chmod", &["0440", file.to_str().unwrap()]);
        user
    }

    fn id(&self, flag: &str) -> String {
        stdout_of(&self.etc.command("id").args([flag, &self.name]).output().unwrap()).trim().to_owned()
    }

    fn sudo(&self, words: &[&str]) -> Output {
        let mut command = self.etc.command("runuser");
        command.current_dir(&self.home);
        command.args(["-u", &self.name, "--", "env", "LD_PRELOAD=/nonexistent.so", "LANG=de_DE.UTF-8", "PLAYDEAD_X=1"]);
        command.args(["sudo", "-n"]).arg(playdead().get_program()).args(words).output().unwrap()
    }
}

#[test]
fn by_sudo_a_command_is_the_callers_own() {
    let segment = Segment::new();
    let (scratch, client) = (Scratch::new(&segment), segment.name(At::Client));
    let user = User::new(&segment, &scratch);
    let place = ["dead-host", "--netns", &client, "10.99.0.2", "--no-require-hits"];
    let run = |options: &[&str], script: &str| user.sudo(&[&place[..], options, &["--", "sh", "-c", script]].concat());
    let has = shown(&stdout_of(&run(&[], SHOW)));
    assert_has_none(&has);
    let (uid, gid) = (user.id("-u"), user.id("-g"));
    assert_eq!((has["Uid"].clone(), has["Gid"].clone()), ([&*uid; 4].join(" "), [&*gid; 4].join(" ")), "{has:?}");
    let (mut groups, all) = (has["Groups"].split(' ').collect::<Vec<_>>(), user.id("-G"));
    let mut all: Vec<_> = all.split(' ').collect();
    groups.sort_unstable();
    all.sort_unstable();
    assert_eq!(groups, all);
    assert_eq!((has["HOME"].clone(), has["USER"].clone()), (user.home.clone(), user.name.clone()));
    // What sudo keeps from root it keeps from the command as well, and its path is root's.
    assert_eq!(has["PRELOAD"], "");
    assert!(has["PATH"].contains("/usr/sbin"), "{has:?}");
    // It may do again what the user may do anyway.
    assert_eq!(has["NoNewPrivs"], "0");
    let script = format!("touch {0}/mine && stat -c %U {0}/mine; cat /etc/shadow", user.home);
    let output = run(&[], &script);
    assert_eq!(
        (output.status.code(), String::from_utf8_lossy(&output.stdout).lines().last()),
        (Some(1), Some(&*user.name))
    );
    let has = shown(&stdout_of(&run(&["--privileged"], SHOW)));
    assert_eq!((has["Uid"].as_str(), has["CapEff"] == NONE), ("0 0 0 0", false), "{has:?}");
    assert_eq!(segment.listed(At::Client), "");
}

#[test]
fn by_sudo_the_steps_of_a_scenario_are_the_callers_own_and_so_is_its_record() {
    let segment = Segment::new();
    let scratch = Scratch::new(&segment);
    let user = User::new(&segment, &scratch);
    let (what, done_to) = (format!("{}/what", user.home), scratch.path("done-to"));
    let text = format!(
        "[nodes.a]\nnetns = \"{}\"\nvoter = false\ncheck.command = \"test ! -e {done_to}.paused\"\n\
         commands = {{ pause = \"id -un >{done_to}; touch {done_to}.paused\", resume = \"rm {done_to}.paused\" }}\n\
         [[steps]]\nrun.command = \"grep Cap /proc/self/status; id -un; touch $PLAYDEAD_WORK/x; stat -c %a $PLAYDEAD_WORK\"\n\
         [[steps]]\nrun = {{ node = \"a\", command = \"grep Cap /proc/self/status; id -un\" }}\n\
         [[steps]]\npause = \"a\"\n[[steps]]\nresume = \"a\"\n",
        segment.name(At::Client)
    );
    let file = scratch.file("scenario.toml", text);
    let output = user.sudo(&["run", &file, "--seed", "1", "--out", &what]);
    assert!(output.status.success(), "{output:?}");
    for step in ["1", "2"] {
        let said = std::fs::read_to_string(format!("{what}/output/{step}.txt")).unwrap();
        assert_has_none(&shown(&said));
        assert!(said.lines().any(|line| line == user.name), "{said}");
        assert!(step == "2" || said.ends_with("700\n"), "{said}");
    }
    assert_eq!(std::fs::read_to_string(&done_to).unwrap(), "root\n");
    let owned = |file: &str| stdout_of(&Command::new("stat").args(["-c", "%u %a", file]).output().unwrap());
    assert_eq!(owned(&what), format!("{} 700\n", user.id("-u")));
    assert_eq!(owned(&format!("{what}/events.jsonl")), format!("{} 600\n", user.id("-u")));
    let output = user.sudo(&["run", &file, "--seed", "1", "--privileged", "--out", &format!("{what}2")]);
    let said = std::fs::read_to_string(format!("{what}2/output/1.txt")).unwrap();
    assert!(output.status.success() && said.contains("root"), "{output:?} {said}");
}

/// In a user namespace of one's own there is nobody else to become, whoever once called sudo.
#[test]
fn in_a_user_namespace_a_command_stays_who_it_is() {
    let script = format!("$0 dead-host 127.0.0.9 --no-require-hits -- sh -c '{SHOW}'");
    let mut command = Command::new("unshare");
    command.args(["-Urn", "sh", "-c", &script]).arg(playdead().get_program()).env("SUDO_UID", "65534");
    let has = shown(&stdout_of(&command.output().unwrap()));
    assert_has_none(&has);
    assert_eq!(has["Uid"], "0 0 0 0");
}

/// Rather than root, whose files are of more worth than those of whoever was meant.
#[test]
fn who_called_sudo_is_not_guessed() {
    let segment = Segment::new();
    for named in ["", "x", "-1", "1000x", "99999999999", "4000000000"] {
        let mut command = on_client(&segment, "dead-host 10.99.0.2 --no-require-hits -- true".split(' '));
        command.env("SUDO_UID", named);
        let said = assert_refused(&command.output().unwrap(), &[1], named);
        assert!(said.contains(&format!("SUDO_UID={named}: no such user")), "{said}");
        let mut asked = on_client(&segment, "dead-host 10.99.0.2 --user nobody --no-require-hits -- true".split(' '));
        asked.env("SUDO_UID", named);
        assert!(asked.output().unwrap().status.success(), "{asked:?}");
    }
    assert_eq!(segment.listed(At::Client), "");
}

/// Whatever a name looks like: with an empty PATH nothing could be started, and what it does needs nobody.
#[test]
fn faults_start_no_other_program() {
    let segment = Segment::new();
    let scratch = Scratch::new(&segment);
    let _server = segment.serve();
    for line in [
        "dead-host 10.99.0.2 --name x",
        "status",
        "status --json",
        "renew y --for 1h",
        "probe --json",
        "dead-process 10.99.0.2:2379 --name y --for 1h --replace",
        "renew y --for 1h",
        "probe 10.99.0.2:2379 --timeout 300ms",
        "explain hush",
        "doctor",
        "heal",
    ] {
        let output = on_client(&segment, line.split(' ')).env("PATH", &scratch.0).output().unwrap();
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(!said.contains("cannot run") && output.status.code().is_some(), "{line}: {output:?}");
    }
    assert_eq!(segment.listed(At::Client), "");
}

/// A terminal can be made to believe that somebody has typed.
#[test]
fn a_command_of_another_user_has_no_terminal_of_ours() {
    let segment = Segment::new();
    let program = playdead().get_program().to_str().unwrap().to_owned();
    let line = |options: &str| {
        let place = segment.name(At::Client);
        format!("{program} dead-host --netns {place} 10.99.0.2 {options} -- sh -c 'exec </dev/tty && echo it opens'")
    };
    let typed = |line: &str| Command::new("script").args(["-qec", line, "/dev/null"]).output().unwrap();
    let own = typed(&line(""));
    assert!(String::from_utf8_lossy(&own.stdout).contains("it opens"), "{own:?}");
    // In a shell of root's, whoever has called sudo for it is another user, too.
    for line in [line("--user nobody"), format!("SUDO_UID=65534 {}", line(""))] {
        let other = typed(&line);
        assert!(!String::from_utf8_lossy(&other.stdout).contains("it opens"), "{other:?}");
    }
}

#[test]
fn what_a_command_prints_is_a_name_or_an_address_and_never_words() {
    let segment = Segment::new();
    let scratch = Scratch::new(&segment);
    let proof = scratch.path("proof");
    for printed in [format!("10.99.0.2:80 --then \\\"touch {proof}\\\""), "--privileged".into(), "a b".into()] {
        let text = format!(
            "[nodes.a]\nnetns = \"{}\"\n\
             [[steps]]\npick = {{ as = \"x\", command = \"echo '{printed}'\" }}\n\
             [[steps]]\nfault = \"hush {{{{x}}}}:80 --node a\"\n",
            segment.name(At::Client)
        );
        let output = playdead().args(["run", &scratch.file("pick.toml", text), "--seed", "1"]).output().unwrap();
        assert!(output.status.code() > Some(0), "{printed}: {output:?}");
        assert!(!super::exists(&proof) && segment.listed(At::Client).is_empty(), "{printed}");
    }
}

/// Whoever may run playdead by sudo must not write or read by it what only root may.
#[test]
fn by_sudo_a_record_leads_nowhere_else() {
    let segment = Segment::new();
    let scratch = Scratch::new(&segment);
    let user = User::new(&segment, &scratch);
    let roots = scratch.path("roots");
    std::fs::create_dir(&roots).unwrap();
    done("chmod", &["700", &roots]);
    let secret = scratch.file("roots/secret", "hidden\n");
    let out = format!("{}/out", user.home);
    std::os::unix::fs::symlink(&roots, &out).unwrap();
    std::os::unix::fs::symlink(&secret, format!("{}/log", user.home)).unwrap();
    // Both are looked for beside the file, not where playdead is run.
    let text = format!(
        "[nodes.a]\nnetns = \"{}\"\nlog = \"log\"\n[[steps]]\nrun.command = \"cat beside\"\n",
        segment.name(At::Client)
    );
    let file = format!("{}/scenario.toml", user.home);
    std::fs::write(&file, text).unwrap();
    std::fs::write(format!("{}/beside", user.home), "I am beside it\n").unwrap();
    let refused = user.sudo(&["run", &file, "--seed", "1", "--out", &out]);
    assert!(!refused.status.success(), "{refused:?}");
    assert_eq!(std::fs::read_dir(&roots).unwrap().count(), 1, "{refused:?}");
    let own = format!("{}/own", user.home);
    let output = user.sudo(&["run", &file, "--seed", "1", "--out", &own]);
    assert!(output.status.success(), "{output:?}");
    assert_eq!(std::fs::read_to_string(format!("{own}/output/1.txt")).unwrap(), "I am beside it\n");
    assert!(!super::exists(&format!("{own}/logs/a.log")), "a log behind a link is copied");
}

/// What a file names that was only found has no rights of root, though playdead runs as root.
#[testkit::slow_test]
fn by_sudo_a_file_that_is_found_can_do_what_its_user_can() {
    let segment = Segment::new();
    let scratch = Scratch::new(&segment);
    let user = User::new(&segment, &scratch);
    let place = segment.name(At::Client);
    let secret = scratch.file("secret", "hidden\n");
    done("chmod", &["600", &secret]);
    let who = |name: &str| std::fs::read_to_string(format!("{}/{name}", user.home)).unwrap_or_default();
    let home = |name: &str, text: String| std::fs::write(format!("{}/{name}", user.home), text).unwrap();
    home(
        "playdead.toml",
        format!(
            "[nodes.a]\nnetns = \"{place}\"\nlog = \"{secret}\"\ncheck = {{ command = \"id -un >>check; test ! -e paused\" }}\n\
             commands = {{ pause = \"id -un >>pause; touch paused\", resume = \"id -un >>pause; rm paused\" }}\n\
             [nodes.b]\nvia = \"sh -c 'id -un >>via'\"\n[nodes.c]\nnetns = \"{place}\"\ncheck = \"etcd\"\nkey = \"{secret}\"\n\
             cert = \"{secret}\"\n"
        ),
    );
    for line in ["status", "heal", "doctor", "dead-host 10.99.0.2 --for 1s", "session"] {
        user.sudo(&line.split(' ').collect::<Vec<_>>());
    }
    user.sudo(&["heal", "--no-require-hits"]);
    assert_eq!([who("check"), who("pause"), who("via")], ["", "", ""]);
    let refused = user.sudo(&["dead-host", "b", "--for", "1s"]);
    assert!(!refused.status.success() && who("via") == format!("{}\n", user.name), "{refused:?}");
    let refused = user.sudo(&["quorum"]);
    assert!(String::from_utf8_lossy(&refused.stderr).contains("Permission denied"), "{refused:?}");
    let own = std::fs::read_to_string(format!("{}/playdead.toml", user.home)).unwrap();
    home("playdead.toml", own.split("[nodes.b]").next().unwrap().to_owned());
    home("steps.toml", "[[steps]]\npause = \"a\"\n[[steps]]\nwait.no-quorum = \"a\"\n".into());
    let output = user.sudo(&["run", "steps.toml", "--out", "record"]);
    assert!(output.status.success() && !super::exists(&format!("{}/record/logs/a.log", user.home)), "{output:?}");
    for ran in [who("check"), who("pause")] {
        assert!(!ran.is_empty() && ran.lines().all(|line| line == user.name), "{ran:?}");
    }
}
