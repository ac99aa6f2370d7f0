//! `playdead session`: reads requests as JSON lines, and replies to each with one line.

mod caller;
mod channel;
mod engines;
mod faults;
mod hold;
mod operations;
mod quorum;
mod relay;
mod requests;
mod scheduled;
mod target;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::process::ExitCode;

use anyhow::{Result, anyhow, bail};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value, json};

use self::channel::{Channel, invalid};
use self::faults::Faults;
use self::operations::Operation;
use self::relay::RelayRequest;
use self::target::{Target, take_selector};
use super::selection::Selection;
use super::{doctor, sudo};
use crate::cluster::protocol::{Request, nanos};
use crate::cluster::{Capabilities, answer_query};
use crate::error::{Missing, Usage, is_of, without_sudo_advice};
use crate::inject::{NetnsTarget, Selector};
use crate::linux::container::EngineEnvironment;
use crate::linux::privilege::is_started_for_other_user;
use crate::linux::timer;

pub(super) fn run(selection: &Selection) -> Result<ExitCode> {
    let sudo_denial = match (selection.places.is_empty() && sudo::is_needed()?).then(sudo::session) {
        Some(Ok(sudo)) => return relay::run(sudo),
        // Without sudo the session continues, because some requests need no privileges.
        Some(Err(denial)) => Some(denial),
        None => None,
    };
    let home = selection.targets()?.into_single("a session")?;
    let is_restricted = is_started_for_other_user();
    let mut session = Session { home, is_restricted, faults: Faults::default(), channel: Channel::open()? };
    while let Some(request) = session.channel.receive(None) {
        // A panic must not end the faults of earlier requests.
        let result = catch_unwind(AssertUnwindSafe(|| session.handle(request?)));
        let result = result
            .unwrap_or_else(|_| Err(anyhow!("internal error: the request caused a panic; please report this bug")));
        let result = result.map_err(|error| match &sudo_denial {
            Some(denial) if is_of::<Missing>(&error) => {
                Missing(format!("{}; {denial}", without_sudo_advice(&error))).into()
            }
            _ => error,
        });
        if !session.channel.reply(result)? {
            break;
        }
    }
    Ok(ExitCode::SUCCESS)
}

fn parse<T: DeserializeOwned>(request: Map<String, Value>) -> Result<T, Usage> {
    serde_json::from_value(request.into()).map_err(|error| invalid(&error))
}

struct Session {
    /// Where a request without a target acts.
    home: NetnsTarget,
    /// Whether the requests come from a user who must not gain this process's privileges.
    is_restricted: bool,
    faults: Faults,
    channel: Channel,
}

impl Session {
    fn handle(&mut self, mut request: Map<String, Value>) -> Result<Value> {
        let selector = take_selector(&mut request)?;
        let kind = Request::deserialize(&request).map_err(|error| invalid(&error))?;
        if kind.ends_with_caller() {
            self.channel.exit_with_reader()?;
        }
        // `hold` and `relay` bring the caller's engine settings, and `capabilities` precedes them. For a container on the
        // command line, sudo has already allowed root's engine.
        let sets_engines = matches!(kind, Request::Capabilities | Request::Hold {} | Request::Relay {});
        if self.is_restricted && !sets_engines && !matches!(self.home.origin, Selector::Container(_)) {
            caller::restrict_engines(EngineEnvironment::current());
        }
        Ok(match kind {
            Request::Public => {
                let operation: Operation = parse(request)?;
                let target =
                    if operation.names_fault() { self.target_of_fault(selector) } else { self.target(selector) }?;
                let reply = operation.run(&mut self.faults, target);
                self.faults.sockets.close_unused();
                reply?
            }
            Request::Quorum {} => json!(quorum::run(request, selector)?),
            Request::RelayedQuorum {} => json!(quorum::run_relayed(parse(request)?, selector)?),
            Request::Hold {} => json!(hold::hold(parse(request)?, &mut self.channel)?),
            Request::Relay {} => {
                let RelayRequest { engines } = parse(request)?;
                engines::leave_to_relay(&self.channel);
                caller::restrict_engines(engines);
                Value::Null
            }
            Request::Capabilities => json!(Capabilities::own()),
            Request::Doctor => json!(doctor::examine(&self.target(selector)?.opened?)?),
            Request::Hello { name } => {
                let target = self.target(selector)?.opened?;
                self.home.label = name;
                json!(scheduled::hello(&target.ns)?)
            }
            Request::Clock => json!(nanos(timer::now()?)),
            Request::Prepare(part) => {
                let target = self.target(selector)?.opened?;
                json!(scheduled::prepare_and_commit(&part, target, &mut self.channel, &mut self.faults)?)
            }
            Request::Commit { .. } => bail!(Usage("commit needs a preceding prepare request".into())),
            Request::Count { name, heal } => {
                let target = self.target_of_fault(selector)?;
                json!(self.faults.count(&name, target, heal)?)
            }
            Request::Health(query) => json!(answer_query(&self.target(selector)?.opened?.ns, &query)?),
        })
    }

    fn target(&mut self, selector: Option<Selector>) -> Result<Target> {
        selector.map_or_else(|| self.home().map(Target::from), Target::open)
    }

    /// Does not query the container engine, which may be slow or down, while the faults are where they were injected.
    fn target_of_fault(&mut self, selector: Option<Selector>) -> Result<Target> {
        match selector.as_ref().and_then(|selector| self.faults.unchanged_container(selector)) {
            Some(known) => Ok(Target { named: selector, opened: known.try_clone() }),
            None => self.target(selector),
        }
    }

    /// Follows a restarted container. The faults in its old namespace then no longer count as this session's.
    fn home(&mut self) -> Result<NetnsTarget> {
        if self.home.is_replaced().unwrap_or(false) {
            self.home.ns = self.home.origin.open()?.ns;
        }
        self.home.try_clone()
    }
}
