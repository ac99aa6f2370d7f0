//! The words of docker, tc, iptables and Toxiproxy, and what to use instead. They are suggestions, never aliases.

/// A task, and its names in other tools.
pub(super) struct Synonym {
    /// Subcommands, options and values, separated by spaces.
    pub(super) words: &'static str,
    /// Completes "to ..., use EXAMPLE".
    pub(super) purpose: &'static str,
    /// A command line without `playdead`. If it has options, the last one is the counterpart of the options in `words`.
    pub(super) example: &'static str,
}

const fn row(words: &'static str, purpose: &'static str, example: &'static str) -> Synonym {
    Synonym { words, purpose, example }
}

/// A word may have several rows. The first one that fits the subcommand wins.
#[rustfmt::skip]
pub(super) const SYNONYMS: &[Synonym] = &[
    row("dead drop block blackhole deny timeout disconnect", "drop all traffic of a host", "dead-host db1"),
    row("stop kill crash reject refuse disable toggle", "simulate a killed process", "dead-process db1:5432"),
    row("reset reset_peer tcp-reset", "reset and refuse connections", "dead-process db1:5432 --open-connections reset"),
    row("pause freeze suspend hang hung", "simulate a hung process", "hung-process db1:5432"),
    row("restart reboot", "simulate a rebooted host", "rebooted db1"),
    row("--reject-with", "choose the ICMP error", "unreachable db1 --code net"),
    row("loss packet-loss --loss --probability --toxicity --percent", "drop some packets", "lossy db1 --percent 10"),
    row("delay latency lag netem tc qdisc toxic --latency --delay", "delay packets", "slow db1 --delay 100ms"),
    row("jitter --jitter --delay-jitter", "vary the delay", "slow db1 --delay 100ms --delay-jitter 20ms"),
    row("bandwidth rate throttle tbf --bandwidth --rate", "limit the bandwidth", "slow db1 --rate 1mbit"),
    row("corrupt --corruption --corrupt", "corrupt packets", "slow db1 --corrupt 1"),
    row("duplicate --duplication --duplicate", "duplicate packets", "slow db1 --duplicate 1"),
    row("reorder --reordering --reorder", "reorder packets", "slow db1 --delay 100ms --reorder 25"),
    row("split netsplit isolate", "split a cluster", "partition --isolate leader"),
    row("undo rm remove del delete clear flush clean prune unpause resume start enable restore connect -D -F --delete --flush",
        "remove faults", "heal"),
    row("list ls ps show inspect stats -L -S --list", "list the active faults", "status"),
    row("verify", "verify an active fault", "probe --fault outage"),
    row("-f --follow", "keep listing the faults", "status --watch"),
    row("add create inject iptables -A -I -j --append --insert --jump --type",
        "choose the fault by its subcommand", "dead-host db1"),
    row("-s -d --source --destination --src --dst --host --ip", "select a host", "dead-host 10.0.0.12"),
    row("--port --ports --dport --sport --dports --sports --destination-port --source-port",
        "select a port as part of the peer", "dead-host db1:5432"),
    row("-p --protocol", "select a protocol", "dead-host db1 --proto tcp"),
    row("established --state --ctstate", "select open or new connections", "dead-host db1 --connections open"),
    row("--uid-owner --cgroup", "affect only one program", "dead-host db1 --scope unit:app"),
    row("upstream output egress out outbound --upstream", "affect only requests", "dead-host db1 --direction to"),
    row("downstream input ingress in inbound --downstream", "affect only replies", "dead-host db1 --direction from"),
    row("--duration --timeout --time --ttl --lease", "heal after some time", "dead-host db1 --for 30s"),
    row("--duration --time --for", "set how long each fault lasts", "drill db1:5432 --down 5s -- ./client"),
    row("--inside", "run COMMAND on a node", "storm --node agent -- ./test"),
    row("exec", "run a command in a container", "dead-host db1 --container app --inside -- ./test"),
    row("up create", "create a lab", "lab up"),
    row("down rm remove del delete destroy clear clean prune", "remove a lab", "lab down"),
    row("ls list ps show inspect", "list a lab's nodes", "lab status"),
    row("run shell ssh attach", "run a command on a node", "lab exec agent -- ping etcd1"),
    row("crash", "crash a member", "lab kill etcd1"),
    row("restart", "start a member after lab stop", "lab start etcd1"),
    row("freeze suspend", "pause a member", "lab pause etcd1"),
    row("unpause continue", "resume a member", "lab resume etcd1"),
    row("disconnect unplug", "disconnect a lab's node", "lab unplug etcd1"),
    row("connect reconnect plug", "reconnect a lab's node", "lab plug etcd1"),
];

impl Synonym {
    /// Ignores the case of words, as in `DROP`, but not that of options, and treats `_` as `-`.
    pub(super) fn of(word: &str) -> impl Iterator<Item = &'static Self> {
        let is_same =
            move |known: &str| if known.starts_with('-') { known == word } else { normalize(known) == normalize(word) };
        SYNONYMS.iter().filter(move |row| row.words.split(' ').any(is_same))
    }

    pub(super) fn subcommand(&self) -> &'static str {
        self.example.split(' ').next().unwrap_or_default()
    }

    pub(super) fn option(&self) -> Option<&'static str> {
        self.example.split(' ').rfind(|word| word.starts_with("--") && *word != "--")
    }
}

pub(super) fn normalize(word: &str) -> String {
    word.to_ascii_lowercase().replace('_', "-")
}
