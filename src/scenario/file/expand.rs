//! Expands a scenario file and a seed into a list of steps. All random choices are made here.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use fastrand::Rng;
use toml::Spanned;

use super::alias::Alias;
use super::variables::{fill, is_name, size, undefined};
use super::{Action, Condition, Pick, Scenario, Sleep, Step};
use crate::cluster::Lines;

/// Maximum number of steps after expanding `repeat` and `one-of`.
const MAX_STEPS: usize = 100_000;
/// Maximum size of the texts of those steps. The record of a run holds several copies of them.
pub(in crate::scenario) const MAX_PLAN_BYTES: usize = 64 << 20;

/// The steps that a run will execute.
#[derive(Debug, Clone, PartialEq)]
pub struct Plan {
    pub(crate) seed: u64,
    /// The steps in their order.
    pub steps: Vec<PlannedStep>,
    /// Warnings in the form `LINE: FIELD: message`.
    pub(crate) notes: Vec<String>,
}

impl Plan {
    /// The numbers of the steps that only start a command.
    pub(crate) fn background_steps(&self) -> BTreeSet<String> {
        self.steps.iter().filter(|planned| planned.step.is_background()).map(|planned| planned.id.clone()).collect()
    }
}

/// One step of a plan, with blocks expanded and random choices made.
#[derive(Debug, Clone, PartialEq)]
pub struct PlannedStep {
    /// Its number: `3`, or `3.2.1` for the first step of the second round of step 3.
    pub(crate) id: String,
    /// Its line in the file.
    pub(crate) line: usize,
    /// The earliest start time. Waits and commands can delay the step further.
    pub earliest: Duration,
    /// The step. Any remaining `{{NAME}}` is resolved during the run.
    pub(crate) step: Step,
}

impl PlannedStep {
    /// Whether the step picks a word that [`plan_for_cluster`] may take for an alias.
    pub(in crate::scenario) fn may_pick_alias(&self) -> bool {
        matches!(&self.step.action, Action::Pick(Pick { of, seed: None, .. }) if of.0.iter().any(|name| Alias::parse(name).is_some()))
    }

    /// Returns the step with the values from the run substituted. Fails if a name was never picked.
    pub(crate) fn filled(&self, live: &BTreeMap<String, String>) -> Result<Step, String> {
        let mut step = self.step.clone();
        fill(&mut step, live)?;
        Ok(step)
    }
}

/// Builds the plan. The same text and seed give the same plan.
///
/// # Errors
/// `LINE: FIELD: what is wrong`.
pub fn plan(scenario: &Scenario, text: &str, seed: u64) -> Result<Plan, String> {
    plan_for_cluster(scenario, text, seed, None)
}

/// Like [`plan`], but a pick also recognizes the aliases that are not reserved, given the names of a cluster's nodes and
/// services.
pub(in crate::scenario) fn plan_for_cluster(
    scenario: &Scenario,
    text: &str,
    seed: u64,
    names: Option<BTreeSet<String>>,
) -> Result<Plan, String> {
    let mut planner = Planner { lines: Lines::new(text), rng: Rng::with_seed(seed), seed, names, ..Planner::default() };
    planner.block(&scenario.steps, "")?;
    // Stored files may pass `{{ NAME }}` on to tools such as Ansible, so it is an error only if it resembles a
    // variable.
    let variables = variables(&scenario.steps);
    let mut notes = Vec::new();
    for (name, location) in planner.undefined {
        if variables.iter().any(|variable| is_same_or_misspelt(&name, variable)) {
            return Err(format!("{location}: {}", undefined(&name)));
        }
        notes.push(format!("{location}: {{{{ {name} }}}} is left unchanged because no pick step defines it"));
    }
    Ok(Plan { seed, steps: planner.steps, notes })
}

/// The seed for the choices that a step makes at run time, such as `a-follower`.
pub(crate) fn step_seed(run_seed: u64) -> u64 {
    run_seed & u64::from(u32::MAX)
}

/// The names that the pick steps define, including those in branches that the seed does not choose.
fn variables(steps: &[Spanned<Step>]) -> Vec<&str> {
    let mut names = Vec::new();
    for step in steps {
        match &step.get_ref().action {
            Action::Pick(pick) => names.push(pick.name.as_str()),
            Action::Repeat(repeat) => names.extend(variables(&repeat.steps)),
            Action::OneOf(branches) => names.extend(branches.iter().flat_map(|branch| variables(&branch.steps))),
            _ => {}
        }
    }
    names
}

/// Very short names are always similar, so they must match exactly.
fn is_same_or_misspelt(name: &str, variable: &str) -> bool {
    strsim::osa_distance(&name.to_lowercase(), &variable.to_lowercase()) <= usize::from(variable.len() > 2)
}

#[derive(Default)]
struct Planner {
    lines: Lines,
    rng: Rng,
    seed: u64,
    /// The nodes and services of the cluster, if it is known and has members.
    names: Option<BTreeSet<String>>,
    /// The value of each `{{NAME}}`. A name that is resolved only during the run maps to its own placeholder.
    values: BTreeMap<String, String>,
    /// The names that [`fill`] left in the text, each with its first `LINE: FIELD`.
    undefined: BTreeMap<String, String>,
    /// The names of the background steps so far.
    background_names: BTreeSet<String>,
    earliest: Duration,
    steps: Vec<PlannedStep>,
    bytes: usize,
}

impl Planner {
    /// `prefix` starts the numbers of the steps. It is empty for the outermost ones.
    fn block(&mut self, steps: &[Spanned<Step>], prefix: &str) -> Result<(), String> {
        for (index, spanned) in steps.iter().enumerate() {
            let step = spanned.get_ref();
            let line = self.lines.number(spanned.span().start);
            let id = format!("{prefix}{}", index + 1);
            let locate = |error: String| format!("{line}: step {id}: {error}");
            step.at.map_or(Ok(()), |at| self.start_at(at, !prefix.is_empty())).map_err(locate)?;
            match &step.action {
                Action::Repeat(repeat) => {
                    for round in 1..=repeat.times.get() {
                        self.block(&repeat.steps, &format!("{id}.{round}."))?;
                    }
                }
                Action::OneOf(branches) => {
                    let empty = || locate("one-of: the list must not be empty".into());
                    let drawn = self.draw(branches.len()).ok_or_else(empty)?;
                    self.block(&branches[drawn].steps, &format!("{id}.{}.", drawn + 1))?;
                }
                _ => self.plain(step, &id, line).map_err(locate)?,
            }
        }
        Ok(())
    }

    fn start_at(&mut self, at: Duration, is_nested: bool) -> Result<(), String> {
        if is_nested {
            return Err("at: not allowed inside repeat or one-of; use sleep".into());
        }
        if at < self.earliest {
            return Err(format!("at: too early; the previous steps take at least {:?}", self.earliest));
        }
        self.earliest = at;
        Ok(())
    }

    fn plain(&mut self, step: &Step, id: &str, line: usize) -> Result<(), String> {
        if self.steps.len() >= MAX_STEPS {
            return Err(format!("the scenario expands to more than {MAX_STEPS} steps"));
        }
        let mut step = step.clone();
        for name in fill(&mut step, &self.values)? {
            self.undefined.entry(name).or_insert_with(|| format!("{line}: step {id}"));
        }
        let mut took = Duration::ZERO;
        match &mut step.action {
            Action::Pick(pick) => self.pick(pick)?,
            Action::Run(run) => run.validate()?,
            Action::Sleep(sleep) => {
                let time = self.between(*sleep);
                *sleep = Sleep { least: time, most: time };
                took = time;
            }
            Action::Wait(Condition { stays: Some(stays), .. })
            | Action::Expect(Condition { stays: Some(stays), .. }) => {
                took = stays.duration;
            }
            _ => {}
        }
        if step.is_background() {
            self.background_names.extend(step.name.clone());
        }
        self.bytes += size(&mut step) + id.len();
        if self.bytes > MAX_PLAN_BYTES {
            let limit = MAX_PLAN_BYTES >> 20;
            return Err(format!("the scenario expands to more than {limit} MiB; move long commands into a script"));
        }
        self.steps.push(PlannedStep { id: id.to_owned(), line, earliest: self.earliest, step });
        self.earliest += took;
        Ok(())
    }

    /// Chooses a value, and reduces the pick's list to that value.
    fn pick(&mut self, pick: &mut Pick) -> Result<(), String> {
        if !is_name(&pick.name) {
            return Err(format!("pick.as: invalid name {:?}; use letters, digits, '-' and '_'", pick.name));
        }
        let sources = [!pick.of.0.is_empty(), pick.command.is_some(), pick.used_by.is_some()];
        if sources.into_iter().filter(|is_set| *is_set).count() != 1 {
            return Err("pick: set exactly one of `of`, `command` and `used-by`".into());
        }
        if let Some(name) = &pick.used_by {
            if pick.node.is_some() {
                return Err("pick: `node` needs command".into());
            }
            self.require_background_step(name)?;
        }
        let live = format!("{{{{{}}}}}", pick.name);
        let value = match self.draw(pick.of.0.len()) {
            None => live,
            Some(drawn) => {
                let is_alias = self.is_alias(&pick.of.0[drawn], &pick.of.0);
                pick.of.0 = vec![pick.of.0.swap_remove(drawn)];
                // Each pick has its own seed. Drawing one would change the later choices of existing scenarios.
                pick.seed = if is_alias { Some(self.seed.wrapping_add(self.steps.len() as u64)) } else { None };
                if is_alias { live } else { pick.of.0[0].clone() }
            }
        };
        self.values.insert(pick.name.clone(), value);
        Ok(())
    }

    fn require_background_step(&self, name: &str) -> Result<(), String> {
        if self.background_names.contains(name) {
            return Ok(());
        }
        let known: Vec<_> = self.background_names.iter().map(|name| format!("{name:?}")).collect();
        let known = if known.is_empty() { "none".into() } else { known.join(", ") };
        Err(format!("pick.used-by: no earlier background step has the name {name:?}; names: {known}"))
    }

    /// A list may hold any words, such as `["majority", "halves"]` for `--split`. Among those, only reserved names count.
    fn is_alias(&self, entry: &str, list: &[String]) -> bool {
        let is_among_nodes = |names: &BTreeSet<String>| {
            let is_node =
                |other: &String| names.contains(other) || Alias::parse(other).is_some() || other.starts_with("{{");
            !names.contains(entry) && list.iter().all(is_node)
        };
        Alias::parse(entry).is_some_and(|alias| alias.is_reserved() || self.names.as_ref().is_some_and(is_among_nodes))
    }

    fn draw(&mut self, of: usize) -> Option<usize> {
        if of == 0 { None } else { Some(self.rng.usize(..of)) }
    }

    /// Chooses a random duration from the range, in whole milliseconds.
    fn between(&mut self, sleep: Sleep) -> Duration {
        let ms = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        if sleep.least == sleep.most {
            return sleep.least;
        }
        Duration::from_millis(self.rng.u64(ms(sleep.least)..=ms(sleep.most)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cleanup::verb::Verb;
    use crate::scenario::file::parse;

    const DICE: &str = r#"
        [[steps]]
        at = "1s"
        pick = { as = "victim", of = ["etcd1", "etcd2", "etcd3"] }
        [[steps]]
        repeat.times = 8
        [[steps.repeat.steps]]
        sleep = "1s..3s"
        [[steps.repeat.steps]]
        one-of = [{ steps = [{ kill = "{{victim}}" }] }, { steps = [{ pause = "{{victim}}" }] }]
        [[steps]]
        pick = { as = "old", of = "leader" }
        [[steps]]
        start = "{{old}}"
    "#;

    fn planned(text: &str, seed: u64) -> Result<Plan, String> {
        plan(&parse(text).unwrap(), text, seed)
    }

    #[test]
    fn the_same_seed_gives_the_same_plan_and_another_another() {
        assert_eq!(planned(DICE, 7), planned(DICE, 7));
        assert_ne!(planned(DICE, 7).unwrap().steps, planned(DICE, 8).unwrap().steps);
    }

    #[test]
    fn blocks_are_rolled_out_and_times_add_up() {
        let plan = planned(DICE, 7).unwrap();
        let ids: Vec<_> = plan.steps.iter().map(|step| step.id.as_str()).collect();
        assert_eq!((ids[0], ids[1], ids[3], ids.len()), ("1", "2.1.1", "2.2.1", 19));
        assert!(plan.steps[2].id.starts_with("2.1.2."));
        assert!(plan.steps.is_sorted_by_key(|step| step.earliest));
        let last = plan.steps.last().unwrap();
        assert!(last.earliest >= Duration::from_secs(9) && last.earliest <= Duration::from_secs(25));
        assert_eq!((plan.steps[1].line, plan.steps[1].id.as_str()), (7, "2.1.1"));
    }

    #[test]
    fn what_the_live_cluster_must_tell_stays_open_until_it_has() {
        let plan = planned(DICE, 7).unwrap();
        let last = plan.steps.last().unwrap();
        assert!(last.filled(&BTreeMap::new()).is_err());
        let told = last.filled(&BTreeMap::from([("old".to_owned(), "etcd3".to_owned())])).unwrap();
        assert!(matches!(&told.action, Action::Do(Verb::Start, names) if names.0 == ["etcd3"]));
    }

    #[test]
    fn what_cannot_be_planned_is_told_with_line_and_field() {
        for (text, expected) in [
            ("[[steps]]\nat = \"5s\"\nsleep = \"1s\"\n[[steps]]\nat = \"5s\"\nsleep = \"1s\"", "4: step 2: at: "),
            ("[[steps]]\nkill = \"{{x}}\"", "1: step 1: {{x}} is undefined"),
            ("[[steps]]\nrun = { command = \"true\", exit = 0, any-exit = true }", "1: step 1: run: exit and any-exit"),
            (
                "[[steps]]\nkill = \"{{ y }}\"\n[[steps]]\none-of = [{ steps = [{ pick = { as = \"y\", of = \"a\" } }] }]",
                "1: step 1: {{y}} is undefined",
            ),
            ("[[steps]]\npick = { as = \"x\" }", "1: step 1: pick: "),
            ("[[steps]]\npick = { as = 'x', of = 'a', used-by = 'app' }", "1: step 1: pick: set exactly one"),
            ("[[steps]]\npick = { as = 'x', node = 'a', used-by = 'app' }", "1: step 1: pick: `node` needs command"),
            (
                "steps = [{ name = 'app', run.command = 'true' }, { pick = { as = 'x', used-by = 'app' } }]",
                "1: step 2: pick.used-by: no earlier background step has the name \"app\"; names: none",
            ),
            ("steps = [{ expect = { live = 'a', stays = '5s' } }, { at = '4s', heal = 'all' }]", "1: step 2: at: "),
            ("[[steps]]\nrepeat.times = 1\n[[steps.repeat.steps]]\nat = \"1s\"\nsleep = \"1s\"", "3: step 1.1.1: at: "),
        ] {
            let error = planned(text, 1).unwrap_err();
            assert!(error.starts_with(expected), "{text:?}: {error}");
        }
    }
}
