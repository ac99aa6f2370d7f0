//! A scenario as its author wrote it in TOML. Its fields are documented in `docs/scenarios.md`.

pub(super) mod alias;
pub(super) mod describe;
pub(super) mod expand;
pub(super) mod expectations;
mod variables;

use std::collections::BTreeMap;
use std::num::NonZeroU32;
use std::time::Duration;

use serde::de::Error as _;
use serde::{Deserialize, Deserializer};
use toml::Spanned;

use super::request::StepRequest;
use crate::cleanup::verb::Verb;
use crate::cluster::{Aliases, Nodes};
use crate::fault::time::{self, in_json::Text};
use crate::fault::{EMPTY_ENTRY, Texts};

/// A scenario file.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub struct Scenario {
    #[serde(default)]
    pub(crate) about: String,
    pub(crate) seed: Option<u64>,
    pub(crate) lab: Option<String>,
    pub(crate) nodes: Option<Nodes>,
    #[serde(default, deserialize_with = "variables")]
    pub(crate) env: BTreeMap<String, String>,
    pub(crate) require_hits: Option<bool>,
    #[serde(default)]
    pub(crate) strict: bool,
    #[serde(default)]
    pub(crate) telemetry: Telemetry,
    #[serde(deserialize_with = "some")]
    pub(crate) steps: Vec<Spanned<Step>>,
}

impl Scenario {
    /// Whether a fault must last and have a hit. `of_step` is the option of its step, which overrides that of the run.
    pub(super) fn requires_hits(&self, of_step: Option<bool>) -> bool {
        self.strict || of_step.or(self.require_hits).unwrap_or(true)
    }
}

/// How the cluster's health is polled while the scenario runs.
#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields, default)]
pub(crate) struct Telemetry {
    /// The interval between health checks. A check of an unresponsive cluster takes up to the timeout (`patience`).
    #[serde(deserialize_with = "some_time")]
    pub(crate) every: Time,
    /// How long a member may take to answer.
    #[serde(rename = "patience", deserialize_with = "some_time")]
    pub(crate) timeout: Time,
    /// The nodes to check from, in addition to each member's own namespace.
    pub(crate) from: Spanned<Names>,
    pub(crate) on: bool,
    /// Whether to check as a step does, although that can change what the cluster does.
    pub(crate) active: bool,
}

impl Default for Telemetry {
    fn default() -> Self {
        let time = |ms| Time(Duration::from_millis(ms));
        let from = Spanned::new(0..0, Names::default());
        Self { every: time(250), timeout: time(1000), from, on: true, active: false }
    }
}

#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(try_from = "Raw")]
pub(crate) struct Step {
    /// The earliest start, relative to the start of the scenario. By default, the step follows the previous one at
    /// once.
    pub(crate) at: Option<Duration>,
    pub(crate) name: Option<String>,
    /// The step is undone after this time, and ends then.
    pub(crate) lasts: Option<Duration>,
    /// Skips the step if the background commands have exited.
    #[serde(skip)]
    pub(crate) while_running: bool,
    /// The name of the field that selects the action.
    #[serde(skip)]
    pub(crate) key: &'static str,
    pub(crate) action: Action,
}

impl Step {
    pub(in crate::scenario) fn is_background(&self) -> bool {
        matches!(&self.action, Action::Run(run) if run.background)
    }

    pub(super) fn is_storm_fault(&self) -> bool {
        self.while_running && self.lasts.is_some()
    }
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Action {
    Inject(Inject),
    /// Heals the faults with these names, or `all`.
    Heal(Names),
    /// An action on the processes or links of nodes.
    Do(Verb, Names),
    Restart(Restart),
    Run(Run),
    Probe(Probe),
    Sleep(Sleep),
    /// Waits until the condition holds. The scenario ends if it never does.
    Wait(Condition),
    Expect(Condition),
    Pick(Pick),
    Repeat(Repeat),
    OneOf(Vec<Branch>),
}

impl Action {
    /// Whether the action injects a fault or causes a real failure.
    pub(in crate::scenario) fn disrupts(&self) -> bool {
        match self {
            Self::Inject(_) => true,
            Self::Do(verb, _) => verb.is_failure(),
            _ => false,
        }
    }
}

/// A fault, a flap or a partition.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Inject {
    /// Command-line syntax from a file. It is parsed after `{{NAME}}` has been substituted.
    Arguments(String),
    /// From a generator such as `storm`.
    Request(Box<StepRequest>),
}

/// A probe in command-line syntax.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Probe {
    pub(crate) arguments: String,
    /// The nodes of the aliases among the arguments, once they are resolved.
    pub(crate) aliases: Aliases,
}

impl Probe {
    fn new(arguments: &str) -> Self {
        Self { arguments: format!("probe {arguments}"), aliases: Aliases::default() }
    }
}

/// Restarts nodes.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub(crate) struct Restart {
    /// The nodes, in the order in which they start.
    pub(crate) nodes: Names,
    #[serde(default)]
    pub(crate) order: Order,
    pub(crate) ready: ReadyCheck,
    /// How long each node may take to become ready.
    #[serde(default = "Time::seconds::<30>")]
    pub(crate) within: Time,
    /// The restart is expected to deadlock, and the step checks that this is detected.
    #[serde(default)]
    pub(crate) deadlock: bool,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Order {
    /// Starts each node once the previous one is ready, as a StatefulSet does.
    #[default]
    OneByOne,
    AllAtOnce,
}

/// When a node is ready.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum ReadyCheck {
    /// The node can serve a cluster request.
    Quorum,
    /// The node reaches enough other members for a quorum.
    Able,
    /// The node's process responds.
    Live,
    /// This command succeeds when run on the node with `sh -c`.
    Command(String),
}

impl ReadyCheck {
    /// Returns the condition under which a node is ready.
    pub(crate) fn test(&self, node: &str) -> Test {
        let claims: &[_] = match self {
            Self::Quorum => &[Claim::Quorum],
            Self::Able => &[Claim::Live, Claim::Able],
            Self::Live => &[Claim::Live],
            Self::Command(command) => {
                return Test::Command(Run { node: Some(node.to_owned()), ..Run::new(command.clone()) });
            }
        };
        let claims = claims.iter().map(|claim| (*claim, Names(vec![node.to_owned()]))).collect();
        Test::Cluster(ClusterTest { claims, ..ClusterTest::default() })
    }
}

/// A command for `sh -c`.
#[derive(Debug, Clone, PartialEq, Deserialize, Default)]
#[serde(rename_all = "kebab-case", deny_unknown_fields, expecting = "a table, such as { command = \"true\" }")]
#[expect(clippy::struct_excessive_bools, reason = "they mirror the keys of the file")]
pub(crate) struct Run {
    pub(crate) command: String,
    /// The node to run on. Defaults to playdead's own namespace.
    pub(crate) node: Option<String>,
    /// The expected exit code. Defaults to 0, unless `any_exit` is set.
    pub(crate) exit: Option<u8>,
    #[serde(default)]
    pub(crate) any_exit: bool,
    /// What its output must contain.
    pub(crate) output: Option<String>,
    /// The command runs alongside the later steps, and is stopped when the scenario ends. With `exit`, it must exit
    /// by itself.
    #[serde(default)]
    pub(crate) background: bool,
    /// The background command must still be running after the last step.
    #[serde(default)]
    pub(crate) keeps_running: bool,
    /// The command inherits playdead's output, which is not recorded.
    #[serde(skip)]
    pub(crate) is_shown: bool,
    /// After this time, the command is killed and counts as failed. Only a background command has no default.
    pub(crate) within: Option<Time>,
}

impl Run {
    /// Rejects keys that contradict each other.
    fn validate(&self) -> Result<(), &'static str> {
        if self.any_exit && self.exit.is_some() {
            Err("run: exit and any-exit cannot be combined")
        } else if self.keeps_running && !self.background {
            Err("run: keeps-running needs background = true")
        } else if self.keeps_running && (self.exit.is_some() || self.any_exit || self.within.is_some()) {
            Err("run: keeps-running cannot be combined with exit, any-exit or within")
        } else {
            Ok(())
        }
    }

    /// The command for messages. A storm puts `exec` before the user's command.
    pub(in crate::scenario) fn without_exec(&self) -> &str {
        if self.is_shown { self.command.trim_start_matches("exec ") } else { &self.command }
    }

    /// A command with the default settings, which must exit with 0.
    pub(super) fn new(command: String) -> Self {
        Self { command, ..Self::default() }
    }
}

/// Repeats steps. They cannot have `at`, because that is relative to the start of the scenario.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub(crate) struct Repeat {
    pub(crate) times: NonZeroU32,
    #[serde(deserialize_with = "some")]
    pub(crate) steps: Vec<Spanned<Step>>,
}

/// One branch of `one-of`.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub(crate) struct Branch {
    #[serde(deserialize_with = "some")]
    pub(crate) steps: Vec<Spanned<Step>>,
}

/// Defines `{{NAME}}` for the following steps as one of several values.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub(crate) struct Pick {
    #[serde(rename = "as")]
    pub(crate) name: String,
    #[serde(default, deserialize_with = "whole_values")]
    pub(crate) of: Names,
    /// Set by the plan if `of` is an alias. Chooses among its nodes at run time.
    #[serde(skip)]
    pub(crate) seed: Option<u64>,
    /// A command whose output is the value, as an alternative to `of`.
    pub(crate) command: Option<String>,
    pub(crate) node: Option<String>,
    /// The name of an earlier background step. The value is the member that its command uses.
    pub(crate) used_by: Option<String>,
}

/// The condition of a `wait` or `expect` step.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(try_from = "RawCondition")]
pub(crate) struct Condition {
    pub(crate) test: Test,
    /// How long to wait for the condition. With `None`, it must hold at the first check.
    pub(crate) within: Option<Duration>,
    pub(crate) stays: Option<Stays>,
}

/// The requirement that a condition remains true.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Stays {
    pub(crate) duration: Duration,
    /// The longest time for which the condition may be false or unanswered. With `None`, every check must succeed.
    pub(crate) max_gap: Option<Duration>,
}

impl Stays {
    fn from_keys(stays: Option<Time>, max_gap: Option<Time>) -> Result<Option<Self>, &'static str> {
        match (stays, max_gap) {
            (None, None) => Ok(None),
            (None, Some(_)) => Err("`max-gap` needs `stays`, the time for which the condition must stay true"),
            (Some(Time(Duration::ZERO)), _) => Err("`stays` must be greater than zero, e.g. 10s"),
            (Some(Time(duration)), None | Some(Time(Duration::ZERO))) => Ok(Some(Self { duration, max_gap: None })),
            (Some(Time(duration)), Some(Time(gap))) if gap >= duration => Err("`max-gap` must be shorter than `stays`"),
            (Some(Time(duration)), Some(Time(gap))) => Ok(Some(Self { duration, max_gap: Some(gap) })),
        }
    }
}

/// What a condition checks. A probe needs `--expect`. Hits are the packets that a fault
/// matched in all of its namespaces.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Test {
    Cluster(ClusterTest),
    /// Every member has been as healthy as its check can show, for this long and under one leader.
    Recovered(Duration),
    /// These nodes are running. This is the final check of a storm on nodes without health checks.
    Running(Vec<String>),
    Probe(Probe),
    Command(Run),
    Hits {
        fault: String,
        at_least: u64,
        at_most: Option<u64>,
    },
}

/// Claims about the members' health, all of which must hold.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct ClusterTest {
    pub(crate) claims: Vec<(Claim, Names)>,
    /// Every member serves requests, and the leader and term have been stable for this duration.
    pub(crate) steady: Option<Duration>,
    /// The node to check from. By default, each member is checked from its own namespace.
    pub(crate) from: Option<String>,
}

/// A claim about each of the listed members. For the leader, the claim is that it is one of them, or none of them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Claim {
    Quorum,
    NoQuorum,
    Able,
    NotAble,
    Live,
    NotLive,
    Leader,
    NotLeader,
}

impl Claim {
    /// Whether a member can satisfy the claim just by being dead.
    pub(in crate::scenario) fn holds_when_down(self) -> bool {
        matches!(self, Self::NoQuorum | Self::NotAble | Self::NotLive)
    }

    /// Whether the claim is about voters, so that `all` and the sides of a partition omit other members.
    pub(crate) fn needs_vote(self) -> bool {
        matches!(self, Self::Quorum | Self::NoQuorum | Self::Able | Self::NotAble)
    }
}

/// Names of nodes or faults: one, several with commas as on the command line, or a list.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(try_from = "Texts")]
pub(crate) struct Names(pub(crate) Vec<String>);

fn at_least_one(texts: Texts) -> Result<Vec<String>, &'static str> {
    let list = texts.into_list();
    if list.is_empty() { Err(EMPTY) } else { Ok(list) }
}

impl TryFrom<Texts> for Names {
    type Error = &'static str;

    fn try_from(names: Texts) -> Result<Self, &'static str> {
        let lists = at_least_one(names)?;
        let names: Vec<_> = lists.iter().flat_map(|list| list.split(',')).map(|name| name.trim().to_owned()).collect();
        if names.iter().any(String::is_empty) { Err(EMPTY_ENTRY) } else { Ok(Self(names)) }
    }
}

/// Deserializes the values of a `pick`, in which a comma is part of the value.
fn whole_values<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Names, D::Error> {
    at_least_one(Texts::deserialize(deserializer)?).map(Names).map_err(D::Error::custom)
}

impl Names {
    pub(crate) fn all() -> Self {
        Self(vec!["all".into()])
    }

    pub(crate) fn is_all(&self) -> bool {
        self.0 == ["all"]
    }
}

/// An empty list would silently do nothing.
const EMPTY: &str = "the list must not be empty";

/// Deserializes a non-empty list.
fn some<'de, D: Deserializer<'de>, T: Deserialize<'de>>(deserializer: D) -> Result<Vec<T>, D::Error> {
    let list = Vec::deserialize(deserializer)?;
    if list.is_empty() { Err(D::Error::custom(EMPTY)) } else { Ok(list) }
}

fn some_if_any<'de, D: Deserializer<'de>, T: Deserialize<'de>>(deserializer: D) -> Result<Option<Vec<T>>, D::Error> {
    some(deserializer).map(Some)
}

/// A duration such as `500ms` or `1m30s`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(try_from = "Text")]
pub(crate) struct Time(pub(crate) Duration);

impl Time {
    fn seconds<const N: u64>() -> Self {
        Self(Duration::from_secs(N))
    }
}

impl TryFrom<Text> for Time {
    type Error = String;

    fn try_from(text: Text) -> Result<Self, String> {
        time::pause(&text.into_string()).map(Self)
    }
}

/// A duration, or a range such as `1s..3s` from which one is chosen at random.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(try_from = "Text")]
pub(crate) struct Sleep {
    pub(crate) least: Duration,
    pub(crate) most: Duration,
}

impl TryFrom<Text> for Sleep {
    type Error = String;

    fn try_from(text: Text) -> Result<Self, String> {
        let text = text.into_string();
        let (least, most) = text.split_once("..").unwrap_or((&text, &text));
        let least = time::pause(least)?;
        let most = time::pause(most)?;
        if least > most {
            return Err(format!("invalid range {text:?}; put the shorter duration first"));
        }
        Ok(Self { least, most })
    }
}

fn some_time<'de, D: Deserializer<'de>>(from: D) -> Result<Time, D::Error> {
    let time = Time::deserialize(from)?;
    if time.0.is_zero() {
        Err(D::Error::custom("the duration must be greater than zero, e.g. 100ms"))
    } else {
        Ok(time)
    }
}

/// A valid name for an environment variable (environ(7)).
fn variables<'de, D: Deserializer<'de>>(from: D) -> Result<BTreeMap<String, String>, D::Error> {
    let all = BTreeMap::<String, String>::deserialize(from)?;
    let is_none = |name: &&String| name.is_empty() || name.contains(['=', '\0']);
    match all.keys().find(is_none) {
        Some(name) => {
            Err(D::Error::custom(format!("invalid variable name {name:?}: must not be empty or contain '=' or NUL")))
        }
        None if all.values().any(|value| value.contains('\0')) => Err(D::Error::custom("a value contains a NUL byte")),
        None => Ok(all),
    }
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields, default)]
struct Raw {
    at: Option<Time>,
    name: Option<String>,
    r#for: Option<Time>,
    fault: Option<String>,
    flap: Option<String>,
    partition: Option<String>,
    heal: Option<Names>,
    kill: Option<Names>,
    stop: Option<Names>,
    start: Option<Names>,
    pause: Option<Names>,
    resume: Option<Names>,
    unplug: Option<Names>,
    plug: Option<Names>,
    restart: Option<Restart>,
    run: Option<Run>,
    probe: Option<String>,
    sleep: Option<Sleep>,
    wait: Option<Condition>,
    expect: Option<Condition>,
    repeat: Option<Repeat>,
    pick: Option<Pick>,
    #[serde(deserialize_with = "some_if_any")]
    one_of: Option<Vec<Branch>>,
}

impl TryFrom<Raw> for Step {
    type Error = String;

    fn try_from(raw: Raw) -> Result<Self, String> {
        let verb = |verb: Verb, nodes: Option<Names>| (verb.name(), nodes.map(|nodes| Action::Do(verb, nodes)));
        let words = |key, words: Option<String>| words.map(|words| format!("{key} {words}"));
        let inject = |text| Action::Inject(Inject::Arguments(text));
        let actions = [
            ("fault", raw.fault.map(inject)),
            ("flap", words("flap", raw.flap).map(inject)),
            ("partition", words("partition", raw.partition).map(inject)),
            ("heal", raw.heal.map(Action::Heal)),
            verb(Verb::Kill, raw.kill),
            verb(Verb::Stop, raw.stop),
            verb(Verb::Start, raw.start),
            verb(Verb::Pause, raw.pause),
            verb(Verb::Resume, raw.resume),
            verb(Verb::Unplug, raw.unplug),
            verb(Verb::Plug, raw.plug),
            ("restart", raw.restart.map(Action::Restart)),
            ("run", raw.run.map(Action::Run)),
            ("probe", raw.probe.as_deref().map(Probe::new).map(Action::Probe)),
            ("sleep", raw.sleep.map(Action::Sleep)),
            ("wait", raw.wait.map(Action::Wait)),
            ("expect", raw.expect.map(Action::Expect)),
            ("repeat", raw.repeat.map(Action::Repeat)),
            ("pick", raw.pick.map(Action::Pick)),
            ("one-of", raw.one_of.map(Action::OneOf)),
        ];
        let keys = actions.each_ref().map(|(key, _)| *key).join(", ");
        let mut given = actions.into_iter().filter_map(|(key, action)| Some((key, action?)));
        let at = raw.at.map(|time| time.0);
        let lasts = raw.r#for.map(|time| time.0);
        match (given.next(), given.count()) {
            (Some((key, action)), 0) if lasts.is_some() && !action.disrupts() => Err(format!(
                "`for` is not valid with {key}, only with fault, flap, partition, kill, stop, pause, unplug"
            )),
            (Some(_), 0) if lasts == Some(Duration::ZERO) => Err("`for` must be greater than zero, e.g. 100ms".into()),
            (Some((key, action)), 0) => Ok(Self { at, name: raw.name, lasts, while_running: false, key, action }),
            (None, _) => Err(format!("the step has no action; set one of {keys}")),
            (Some(_), more) => Err(format!("the step has {} actions; use one step per action", more + 1)),
        }
    }
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields, default)]
struct RawCondition {
    quorum: Option<Names>,
    no_quorum: Option<Names>,
    able: Option<Names>,
    not_able: Option<Names>,
    live: Option<Names>,
    not_live: Option<Names>,
    leader: Option<Names>,
    not_leader: Option<Names>,
    steady: Option<Time>,
    from: Option<String>,
    probe: Option<String>,
    command: Option<String>,
    node: Option<String>,
    exit: Option<u8>,
    output: Option<String>,
    hits: Option<String>,
    at_least: Option<u64>,
    at_most: Option<u64>,
    within: Option<Time>,
    stays: Option<Time>,
    max_gap: Option<Time>,
}

impl TryFrom<RawCondition> for Condition {
    type Error = String;

    fn try_from(raw: RawCondition) -> Result<Self, String> {
        let claims = [
            (Claim::Quorum, raw.quorum),
            (Claim::NoQuorum, raw.no_quorum),
            (Claim::Able, raw.able),
            (Claim::NotAble, raw.not_able),
            (Claim::Live, raw.live),
            (Claim::NotLive, raw.not_live),
            (Claim::Leader, raw.leader),
            (Claim::NotLeader, raw.not_leader),
        ];
        let claims: Vec<_> = claims.into_iter().filter_map(|(claim, names)| Some((claim, names?))).collect();
        let asks_cluster = !claims.is_empty() || raw.steady.is_some();
        let misplaced = [
            (raw.from.is_some() && !asks_cluster, "from", "a cluster condition, such as quorum or live"),
            (raw.command.is_none() && raw.node.is_some(), "node", "command"),
            (raw.command.is_none() && raw.exit.is_some(), "exit", "command"),
            (raw.command.is_none() && raw.output.is_some(), "output", "command"),
            (raw.hits.is_none() && raw.at_least.is_some(), "at-least", "hits"),
            (raw.hits.is_none() && raw.at_most.is_some(), "at-most", "hits"),
        ];
        if let Some((_, field, other)) = misplaced.iter().find(|(wrong, ..)| *wrong) {
            return Err(format!("`{field}` needs {other}"));
        }
        let stays = Stays::from_keys(raw.stays, raw.max_gap)?;
        let run = |command| Run { node: raw.node, exit: raw.exit, output: raw.output, ..Run::new(command) };
        let steady = raw.steady.map(|time| time.0);
        // With `at-most`, the default minimum is 0 instead of 1.
        let at_least = raw.at_least.unwrap_or(u64::from(raw.at_most.is_none()));

        let mut tests = Vec::new();
        if asks_cluster {
            tests.push(Test::Cluster(ClusterTest { claims, steady, from: raw.from }));
        }
        if let Some(probe) = &raw.probe {
            tests.push(Test::Probe(Probe::new(probe)));
        }
        if let Some(command) = raw.command {
            tests.push(Test::Command(run(command)));
        }
        if let Some(fault) = raw.hits {
            tests.push(Test::Hits { fault, at_least, at_most: raw.at_most });
        }

        let mut tests = tests.into_iter();
        match (tests.next(), tests.next()) {
            (Some(test), None) => Ok(Self { test, within: raw.within.map(|time| time.0), stays }),
            (None, _) => Err("the condition is empty; set quorum, no-quorum, able, not-able, live, not-live, leader, \
                              not-leader, steady, probe, command or hits"
                .into()),
            (Some(_), _) => {
                Err("probe, command, hits and cluster conditions cannot be combined; use separate steps".into())
            }
        }
    }
}

/// Reads the text of a scenario file.
///
/// # Errors
/// `LINE: FIELD: what is wrong`.
pub fn parse(text: &str) -> Result<Scenario, String> {
    crate::cluster::parse_toml(text, field_name)
}

/// Numbers the step of a field as the run does: `steps[1].repeat.steps[0].kill` is `step 2.1.1: kill`. A `repeat` is in
/// its first round.
fn field_name(path: &str) -> String {
    fn numbered<'a>(path: &'a str, list: &str) -> Option<(usize, &'a str)> {
        let (index, rest) = path.strip_prefix(list)?.strip_prefix('[')?.split_once(']')?;
        Some((index.parse::<usize>().ok()?.checked_add(1)?, rest))
    }
    let Some((number, mut rest)) = numbered(path, "steps") else { return path.to_owned() };
    let mut id = number.to_string();
    loop {
        let block = rest.strip_prefix(".repeat").map(|inside| (1, inside)).or_else(|| numbered(rest, ".one-of"));
        let Some((block, inside)) = block else { break };
        if let Some((number, inside)) = numbered(inside, ".steps") {
            id = format!("{id}.{block}.{number}");
            rest = inside;
        } else if let Some((branch, inside)) = numbered(rest, ".one-of") {
            id = format!("{id}.{branch}");
            rest = inside;
        } else {
            break;
        }
    }
    format!("step {id}{}", rest.replacen('.', ": ", 1))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_step_is_read_as_what_it_does() {
        let text = r#"
            about = "x"
            [[steps]]
            fault = "dead-host etcd1 --node agent"
            at = "2s"
            [[steps]]
            kill = "etcd1"
            [[steps]]
            repeat.times = 2
            [[steps.repeat.steps]]
            sleep = "1s..3s"
            [[steps]]
            expect = { no-quorum = ["etcd1", "etcd2"], from = "agent", within = "5s" }
            [[steps]]
            heal = "all"
        "#;
        let scenario = parse(text).unwrap();
        let actions: Vec<_> = scenario.steps.iter().map(|step| &step.get_ref().action).collect();
        assert_eq!(*actions[0], Action::Inject(Inject::Arguments("dead-host etcd1 --node agent".into())));
        assert_eq!(scenario.steps[0].get_ref().at, Some(Duration::from_secs(2)));
        assert_eq!(*actions[1], Action::Do(Verb::Kill, Names(vec!["etcd1".into()])));
        assert!(matches!(actions[2], Action::Repeat(Repeat { times, steps }) if times.get() == 2 && steps.len() == 1));
        let Action::Expect(Condition { test: Test::Cluster(asked), within, .. }) = actions[3] else { panic!() };
        assert_eq!((asked.from.as_deref(), *within), (Some("agent"), Some(Duration::from_secs(5))));
        assert!(matches!(actions[4], Action::Heal(names) if names.is_all()));
    }

    #[test]
    fn what_is_wrong_is_told_with_line_and_field() {
        for (text, start, what) in [
            ("[[steps]]\nkill = \"a\"\n[[steps]]\nfault = 3", "4: step 2: fault: ", "expected a string"),
            ("[[steps]]\nsleep = \"5\"", "2: step 1: sleep: ", "invalid duration"),
            ("[[steps]]\nsleep = \"1s\"\nheal = \"x\"", "1: step 1: ", "has 2 actions"),
            ("[[steps]]\nname = \"x\"", "1: step 1: ", "has no action"),
            ("[[steps]]\nfautl = \"x\"", "2: step 1: fautl: ", "unknown field `fautl`"),
            ("[[steps]]\nexpect = { exit = 3, quorum = \"all\" }", "2: step 1: expect: ", "`exit` needs command"),
            ("[[steps]]\nwait = { within = \"3s\" }", "2: step 1: wait: ", "the condition is empty"),
            (
                "[[steps]]\nrepeat.times = 2\n[[steps.repeat.steps]]\nkill = 3",
                "4: step 1.1.1: kill: ",
                "a string or a list",
            ),
            (
                "steps = [{ heal = 'a' }, { one-of = [{ steps = [{ heal = 'a' }] }, { steps = [{ heal = 'a' }, \
                 { repeat = { times = 2, steps = [{ wait.live = 3 }] } }] }] }]",
                "1: step 2.2.2.1.1: wait.live: ",
                "a string or a list",
            ),
            ("[[steps]]\nexpect = { live = 'a', max-gap = '1s' }", "2: step 1: expect: ", "`max-gap` needs `stays`"),
            ("[[steps]]\nwait = { live = 'a', stays = '1s', max-gap = '1s' }", "2: step 1: wait: ", "must be shorter"),
            ("[[steps]]\nexpect = { live = 'a', stays = '0s' }", "2: step 1: expect: ", "greater than zero"),
            ("[[steps]]\nexpect = { stays = '1s' }", "2: step 1: expect: ", "the condition is empty"),
            ("steps = [", "1: ", ""),
            ("", "1: ", "missing field `steps`"),
            ("\nsteps = []", "2: steps: ", "empty"),
            ("[[steps]]\nkill = []", "2: step 1: kill: ", "empty"),
            ("[[steps]]\nkill = \"a\"\nfor = \"0s\"", "1: step 1: ", "greater than zero"),
            (
                "telemetry = { every = \"0s\" }\nsteps = [{ sleep = \"1s\" }]",
                "1: telemetry.every: ",
                "greater than zero",
            ),
            (
                "telemetry = { patience = \"0s\" }\nsteps = [{ sleep = \"1s\" }]",
                "1: telemetry.patience: ",
                "greater than zero",
            ),
            ("env = { \"a=b\" = \"c\" }\nsteps = [{ sleep = \"1s\" }]", "1: env: ", "variable"),
            ("[[steps]]\nwait.quorum = []", "2: step 1: wait.quorum: ", "empty"),
            ("[[steps]]\nrestart = { nodes = [], ready = \"live\" }", "2: step 1: restart.nodes: ", "empty"),
            ("[[steps]]\npick = { as = \"x\", of = [] }", "2: step 1: pick.of: ", "empty"),
            ("[[steps]]\none-of = []", "2: step 1: one-of: ", "empty"),
            ("[[steps]]\none-of = [{ steps = [] }]", "2: step 1.1: steps: ", "empty"),
            ("[[steps]]\nrepeat = { times = 0, steps = [{ heal = \"all\" }] }", "2: step 1: repeat.times: ", "nonzero"),
            ("[[steps]]\nrepeat = { times = 1, steps = [] }", "2: step 1: repeat.steps: ", "empty"),
        ] {
            let error = parse(text).unwrap_err();
            assert!(error.starts_with(start) && error.contains(what) && !error.contains('\n'), "{text:?}: {error}");
        }
    }
}
