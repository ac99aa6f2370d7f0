//! Turns `--kinds` and `--accept` into the rounds of a drill. One name can belong to several kinds of drill.

use clap::ValueEnum;

use super::drill::DrillArgs;
use crate::drill::{Coordinator, DrillKind, PairOptions, PairPlan, Plan};
use crate::error::Usage;

impl DrillArgs {
    /// The rounds of a drill of one peer: those of `--kinds`, or else the default and the accepted ones.
    pub(crate) fn peer_kinds(&self) -> Result<Vec<DrillKind>, Usage> {
        if !self.kinds.is_empty() {
            return self.kinds.iter().map(|name| self.find_kind("--kinds", name)).collect();
        }
        let mut kinds = Vec::from(DrillKind::DEFAULT);
        if self.has_server() {
            kinds.extend(DrillKind::ONLY_FOR_SERVER);
        }
        for name in &self.accept {
            kinds.push(self.find_kind("--accept", name)?);
        }
        Ok(kinds)
    }

    fn find_kind(&self, option: &str, name: &str) -> Result<DrillKind, Usage> {
        let needed = match (DrillKind::from_str(name, true), PairPlan::named(name)) {
            (Ok(kind), _) if self.has_server() || !DrillKind::ONLY_FOR_SERVER.contains(&kind) => return Ok(kind),
            (Ok(DrillKind::StartAlone), _) => "--etcd or --server",
            (Ok(_), _) => "--server",
            (_, Some(plan)) if !plan.applies_to(Coordinator::Server) => "--etcd and --leads",
            (_, Some(_)) if self.has_server() => "--leads",
            (_, Some(plan)) if !plan.applies_to(Coordinator::Etcd) => "--server and --leads",
            (_, Some(_)) => "--etcd or --server, and --leads",
            (_, None) => "--etcd",
        };
        Err(Usage(format!("{option} {name} needs {needed}")))
    }

    /// The same for the rounds of `--etcd` that have one copy.
    pub(crate) fn plans(&self, has_private_lab: bool) -> Result<Vec<&'static Plan>, Usage> {
        let has_defaults = self.kinds.is_empty() && (self.pair.leads.is_none() || self.request.is_some());
        let mut plans = if has_defaults { Plan::defaults(has_private_lab) } else { Vec::new() };
        let names = if self.kinds.is_empty() { &self.accept } else { &self.kinds };
        for name in names.iter().filter(|name| PairPlan::named(name).is_none()) {
            let plan = find_plan(name, has_private_lab)?;
            if !plans.iter().any(|earlier| earlier.name == plan.name) {
                plans.push(plan);
            }
        }
        plans.sort_by_key(|plan| plan.starts_service());
        Ok(plans)
    }

    /// `None` without `--leads`. `command` is COMMAND, quoted for the shell.
    pub(crate) fn pair_options(&self, command: String) -> Result<Option<PairOptions>, Usage> {
        let Some(coordinator) = self.coordinator() else { return Ok(None) };
        for name in &self.kinds {
            self.check_pair_round(name, coordinator)?;
        }

        let mut plans = if self.kinds.is_empty() { PairPlan::all_for(coordinator).collect() } else { Vec::new() };
        for plan in self.kinds.iter().filter_map(|name| PairPlan::named(name)) {
            if !plans.iter().any(|earlier| earlier.name == plan.name) {
                plans.push(plan);
            }
        }
        Ok(self.pair.options(coordinator, plans, command))
    }

    fn check_pair_round(&self, name: &str, coordinator: Coordinator) -> Result<(), Usage> {
        let has_leads = self.pair.leads.is_some();
        let problem = match PairPlan::named(name) {
            Some(plan) if !plan.applies_to(coordinator) => {
                format!("{} needs {}", plan.name, if self.has_server() { "--etcd" } else { "--server" })
            }
            Some(plan) if !has_leads => format!("{} runs two copies, so it needs --leads", plan.name),
            None if has_leads && self.has_server() => {
                let known: Vec<_> = PairPlan::all_for(coordinator).map(|plan| plan.name).collect();
                format!("{name} is not a round of --server with --leads; rounds: {}", known.join(", "))
            }
            _ => return Ok(()),
        };
        Err(Usage(problem))
    }

    /// The rounds of `--accept`, by their names in the report.
    pub(crate) fn accepted(&self) -> Result<Vec<&'static str>, Usage> {
        let mut names = Vec::new();
        for name in &self.accept {
            if self.has_peer_rounds() {
                names.push(self.find_kind("--accept", name)?.name());
                continue;
            }
            if let Some(coordinator) = self.coordinator() {
                self.check_pair_round(name, coordinator)?;
            }
            names.push(match PairPlan::named(name) {
                Some(plan) => plan.name,
                None => find_plan(name, true)?.name,
            });
        }
        Ok(names)
    }
}

fn find_plan(name: &str, has_private_lab: bool) -> Result<&'static Plan, Usage> {
    let all = Plan::all(has_private_lab);
    all.iter().copied().find(|plan| plan.name.eq_ignore_ascii_case(name)).ok_or_else(|| {
        let known: Vec<_> = all.iter().map(|plan| plan.name).collect();
        Usage(format!("{name} is not a round of --etcd; rounds: {}", known.join(", ")))
    })
}
