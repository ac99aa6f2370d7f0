//! The arrows that are never drawn, read from every path that the sources write, and the few other things that only
//! certain files may do.

mod cycles;
mod paths;

use paths::{Found, Source, blank, sources};

/// Each layer, and those of the others that it may use; `error`, `id`, `shell` and `strict` are for all. `cli` is where
/// all of them meet.
const LAYERS: [(&str, &[&str]); 24] = [
    ("error", &[]),
    ("id", &[]),
    ("shell", &[]),
    ("strict", &[]),
    ("mask", &[]),
    ("fault", &[]),
    ("nft", &["fault"]),
    ("linux", &["nft"]),
    ("inject", &["fault", "linux", "nft"]),
    ("probe", &["fault", "linux", "nft"]),
    ("api", &["fault", "inject", "linux", "nft", "probe"]),
    ("lab", &["linux"]),
    ("session", &["fault", "inject", "linux", "mask"]),
    ("cluster", &["fault", "inject", "lab", "linux", "nft", "session"]),
    ("quorum", &["api", "cluster", "inject"]),
    ("ops", &["cluster", "fault", "inject", "lab", "linux", "nft", "probe", "session"]),
    ("record", &["linux", "mask"]),
    ("render", &["cluster", "fault", "inject", "ops", "probe", "record"]),
    ("session_server", &["api", "cluster", "fault", "inject", "linux", "ops", "record", "render", "session"]),
    ("cleanup", &["cluster", "inject", "lab", "linux", "mask"]),
    ("recorded_run", &["cleanup", "cluster", "fault", "inject", "linux", "ops", "record"]),
    (
        "scenario",
        &["cleanup", "cluster", "fault", "inject", "lab", "linux", "mask", "ops", "record", "recorded_run", "session"],
    ),
    (
        "drill",
        &["cleanup", "cluster", "fault", "inject", "lab", "linux", "mask", "ops", "record", "recorded_run", "render"],
    ),
    (
        "cli",
        &[
            "api",
            "cleanup",
            "cluster",
            "drill",
            "fault",
            "inject",
            "lab",
            "linux",
            "mask",
            "nft",
            "ops",
            "probe",
            "record",
            "recorded_run",
            "render",
            "scenario",
            "session",
            "session_server",
        ],
    ),
];

/// What reads, writes, starts or waits for something outside the process.
const EFFECTS: [&str; 18] = [
    "indicatif",
    "libc",
    "nftnl",
    "nix",
    "rtnetlink",
    "signal_hook",
    "socket2",
    "std::env",
    "std::fs",
    "std::net::TcpListener",
    "std::net::TcpStream",
    "std::net::UdpSocket",
    "std::os",
    "std::process",
    "std::thread",
    "std::time::Instant",
    "std::time::SystemTime",
    "ureq",
];

#[testkit::slow_test]
fn a_layer_uses_only_the_layers_before_it() {
    let mut wrong = Vec::new();
    for source in sources() {
        let Some(layer) = source.layer() else { continue };
        let Some((_, may_use)) = LAYERS.iter().find(|(name, _)| *name == layer) else {
            wrong.push(format!("{}: the layer {layer} is not in tests/unprivileged/layers/mod.rs", source.name));
            continue;
        };
        for path in source.paths() {
            let other = path.words.strip_prefix(&["crate".to_owned()]).and_then(<[_]>::first);
            if let Some((other, _)) = LAYERS.iter().find(|(name, _)| other.is_some_and(|other| other == name))
                && *other != layer
                && !["error", "id", "shell", "strict"].contains(other)
                && !may_use.contains(other)
            {
                wrong.push(path.shown(&source, &format!("{layer} does not use {other}")));
            }
        }
    }
    none(&wrong);
}

#[testkit::slow_test]
fn faults_and_rules_have_no_effects_and_no_clock() {
    let mut wrong = Vec::new();
    for source in sources().iter().filter(|source| is_pure(source)) {
        for path in source.paths() {
            if let Some(effect) = EFFECTS.iter().find(|effect| path.reaches(effect)) {
                wrong.push(path.shown(source, &format!("{effect} is an effect")));
            }
            if path.words.last().is_some_and(|last| last == "now") {
                wrong.push(path.shown(source, "reads a clock"));
            }
        }
    }
    none(&wrong);
}

fn is_encoder(source: &Source) -> bool {
    source.name.starts_with("src/nft/encode/")
}

/// What a scenario's author wrote, and the plan that is made of it.
const PLANNING: [&str; 5] = ["mod", "alias", "expand", "describe", "variables"];

fn is_pure(source: &Source) -> bool {
    let is_planning = PLANNING.iter().any(|file| source.name == format!("src/scenario/file/{file}.rs"));
    (matches!(source.layer(), Some("fault" | "nft")) && !is_encoder(source)) || is_planning
}

#[test]
fn the_encoder_has_no_effects() {
    // libnftnl, and the constants that it is called with, are what it is there for.
    let effects = || EFFECTS.iter().filter(|effect| !["libc", "nftnl"].contains(effect));
    let mut wrong = Vec::new();
    for source in sources().iter().filter(|source| is_encoder(source)) {
        let paths = source.paths();
        let bad = paths.iter().filter(|path| effects().any(|effect| path.reaches(effect)));
        wrong.extend(bad.map(|path| path.shown(source, "is an effect")));
    }
    none(&wrong);
}

/// The modules of `linux` from which planning may take types.
const PLAIN_DATA: [&str; 5] = [
    "crate::linux::snapshot",
    "crate::linux::netlink::route",
    "crate::linux::netlink::sockets",
    "crate::linux::netlink::conntrack",
    "crate::linux::net::tcp_kill",
];

#[test]
fn planning_learns_about_a_namespace_only_from_its_snapshot() {
    let is_planning = |source: &&Source| {
        source.name.starts_with("src/inject/plan/") || source.name == "src/inject/commit/connections/endings.rs"
    };
    let sources = sources();
    assert!(sources.iter().filter(is_planning).count() > 10, "the planning modules have moved");

    let mut wrong = Vec::new();
    for source in sources.iter().filter(is_planning) {
        for path in source.paths() {
            let is_system = path.reaches("crate::linux") && !PLAIN_DATA.iter().any(|data| path.reaches(data));
            let is_handle = matches!(path.last(), "ns" | "now" | "NetnsTarget" | "RouteSocket");
            if is_system || is_handle || EFFECTS.iter().any(|effect| path.reaches(effect)) {
                wrong.push(path.shown(source, "planning must ask the snapshot"));
            }
        }
    }
    none(&wrong);
}

#[testkit::slow_test]
fn only_the_process_table_lists_proc() {
    let lists = |source: &Source| blank(&source.text, false).contains("\"/proc\").read_dir");
    let found: Vec<_> = sources().into_iter().filter(lists).map(|source| source.name).collect();
    assert_eq!(found, ["src/linux/process/table.rs"]);
}

#[testkit::slow_test]
fn namespaces_are_entered_in_one_file() {
    let mut wrong = Vec::new();
    for source in sources().iter().filter(|source| source.name != "src/linux/netns.rs") {
        let paths = source.paths();
        let enters = |path: &&Found| matches!(path.last(), "setns" | "unshare" | "SYS_setns" | "SYS_unshare");
        wrong.extend(paths.iter().filter(enters).map(|path| path.shown(source, "only in src/linux/netns.rs")));
    }
    none(&wrong);
}

#[testkit::slow_test]
fn unsafe_code_stands_in_exactly_these_files() {
    let linux = [
        "net/ended_socket",
        "net/tap",
        "netlink/nat/mod",
        "netns",
        "process/environment",
        "process/privilege",
        "thread",
        "timer",
    ]
    .map(|name| format!("src/linux/{name}.rs"));
    let expected = [&linux[..], &["src/nft/encode/object.rs".to_owned()]].concat();
    let has_unsafe = |source: &Source| source.paths().iter().any(|path| path.words == ["unsafe"]);
    let found: Vec<_> = sources().into_iter().filter(has_unsafe).map(|source| source.name).collect();
    assert_eq!(found, expected);
}

#[testkit::slow_test]
fn no_other_program_writes_rules_or_links_for_us() {
    let programs = ["nft", "ip", "tc", "iptables", "ip6tables", "ebtables", "arptables", "conntrack", "ipset"];
    let mut wrong = Vec::new();
    for source in sources() {
        let text = blank(&source.text, false);
        for (line, text) in text.lines().enumerate() {
            for started in text.split("Command::new(\"").skip(1) {
                let program = started.split('"').next().unwrap_or_default();
                if programs.contains(&program.rsplit('/').next().unwrap_or_default()) {
                    wrong.push(format!("{}:{}: starts {program}", source.name, line + 1));
                }
            }
            if text.contains("flush ruleset") {
                wrong.push(format!("{}:{}: flushes what is not ours", source.name, line + 1));
            }
        }
    }
    none(&wrong);
}

/// `--then`, the commands of scenarios and of nodes, and checks: what people wrote for a shell, in their words alone.
#[testkit::slow_test]
fn a_shell_is_started_only_for_what_was_written_for_one() {
    // detect.rs starts nothing. It recognizes a shell in the command of a container.
    let expected =
        ["cleanup/job.rs", "cli/child.rs", "cluster/health/command.rs", "cluster/source/detect.rs", "cluster/via.rs"];
    let expected = expected.map(|file| format!("src/{file}"));
    let starts = |source: &Source| {
        let text = blank(&source.text, false);
        text.split("#[cfg(test)]").next().unwrap_or_default().contains("\"sh\"")
    };
    let mut found: Vec<_> = sources().into_iter().filter(starts).map(|source| source.name).collect();
    found.sort();
    assert_eq!(found, expected);
}

/// Where there may be no more threads, `std::thread::spawn` and `Scope::spawn` panic; a `Builder` tells.
#[testkit::slow_test]
fn no_thread_is_made_in_a_way_that_panics() {
    let mut wrong = Vec::new();
    for source in sources() {
        let text = blank(&source.text, true);
        let own = text.split("#[cfg(test)]").next().unwrap_or_default();
        for (line, text) in own.lines().enumerate() {
            if text.contains("thread::spawn") || text.contains("scope.spawn(") {
                wrong.push(format!("{}:{}: use linux::thread", source.name, line + 1));
            }
        }
    }
    none(&wrong);
}

/// `Command::output` and `Child::wait_with_output` have no time limit, and wait for every process that has the pipes.
#[testkit::slow_test]
fn the_output_of_a_tool_is_collected_only_with_a_time_limit() {
    let mut wrong = Vec::new();
    for source in sources() {
        let text = blank(&source.text, true);
        let own = text.split("#[cfg(test)]").next().unwrap_or_default();
        for (line, text) in own.lines().enumerate() {
            // ureq's buffers have a method of the same name.
            let text = text.replace("buffers.output()", "");
            if [".output()", "Command::output", "wait_with_output"].iter().any(|call| text.contains(call)) {
                wrong.push(format!("{}:{}: use linux::process::tool", source.name, line + 1));
            }
        }
    }
    none(&wrong);
}

fn none(wrong: &[String]) {
    assert!(wrong.is_empty(), "\n{}\n", wrong.join("\n"));
}
