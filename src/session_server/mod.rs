//! `playdead session`: reads requests as JSON lines, and replies to each with one line.

mod caller;
mod channel;
mod delegated;
mod faults;
mod heal;
mod keys;
mod line;
mod operations;
mod outcome;
mod quorum;
mod relay;
mod requests;
mod scheduled;
mod target;

use std::io::Write;
use std::panic::{AssertUnwindSafe, catch_unwind};

use anyhow::{Result, anyhow, bail};
use serde::Deserialize;
use serde_json::{Map, Value, json};

use self::channel::{Channel, Input, parse};
use self::delegated::Delegated;
use self::faults::Faults;
use self::line::invalid;
use self::operations::Operation;
use self::target::{RequestTarget, take_selector};
use crate::cluster::{Cluster, HealthQuery, answer_query};
use crate::error::{Exit, Missing, Usage, is_of};
use crate::inject::{NetnsSelector, NetnsTarget};
use crate::linux::container::EngineEnvironment;
use crate::linux::rights::is_started_for_other_user;
use crate::linux::timer;
use crate::ops::{self, TargetSelector, Targets};
use crate::record;
use crate::session::engines::RelayRequest;
use crate::session::protocol::{Notice, Request, nanos};
use crate::session::{capabilities, sudo};

/// Serves requests until stdin closes. Those without a target act on `selectors`.
pub(crate) fn run(
    cluster: &Cluster,
    selectors: &[TargetSelector],
    is_strict: bool,
    enable_logging: fn(),
) -> Result<Exit> {
    let mut sudo_denial = None;
    if selectors.is_empty() && sudo::is_needed()? {
        match sudo::session() {
            Ok(sudo) => return relay::run(sudo, is_strict),
            // Without sudo the session continues, because some requests need no privileges.
            Err(denial) => sudo_denial = Some(denial),
        }
    }

    let mut session = Session {
        home: Targets::open(cluster, selectors)?.into_single("a session")?,
        is_restricted: is_started_for_other_user(),
        has_controller: false,
        is_strict,
        faults: Faults::default(),
        delegated: Delegated::default(),
        channel: Channel::open()?,
        enable_logging,
    };
    caller::restrict_scopes();
    session.channel.catch_wake_signals()?;
    while let Some(request) = session.next_request()? {
        // A panic must not end the faults of earlier requests.
        let result = catch_unwind(AssertUnwindSafe(|| session.handle(request?)));
        let result = result
            .unwrap_or_else(|_| Err(anyhow!("internal error: the request caused a panic; please report this bug")));
        if result.is_err() {
            // Closing a socket removes the held rules that a failed heal or rollback has left.
            session.faults.sockets.close_unused();
        }
        let result = result.map_err(|error| match &sudo_denial {
            Some(denial) if is_of::<Missing>(&error) => {
                let problem = Missing::from(&error).problem();
                Missing::new(format!("{problem}; {denial}; {}", sudo::sudoers_advice())).into()
            }
            _ => error,
        });
        if !session.channel.reply(result)? {
            break;
        }
    }

    let problems = if session.has_controller { Vec::new() } else { session.faults.judge_remaining(session.is_strict) };
    for problem in &problems {
        let _ = writeln!(std::io::stderr(), "playdead: {}", record::printable(&record::line(problem)));
    }
    Ok(if problems.is_empty() { Exit::Success } else { Exit::Unmet })
}

struct Session {
    /// Where a request without a target acts.
    home: NetnsTarget,
    /// Whether the requests come from a user who must not gain this process's privileges.
    is_restricted: bool,
    /// Whether the client is a playdead on another host, which judges the faults itself.
    has_controller: bool,
    is_strict: bool,
    faults: Faults,
    delegated: Delegated,
    channel: Channel,
    enable_logging: fn(),
}

impl Session {
    /// Attends to the faults until a request arrives. Returns `None` at EOF.
    fn next_request(&mut self) -> Result<Option<Result<Map<String, Value>, Usage>>> {
        loop {
            self.faults.sockets.close_idle();
            let input = self.channel.next(self.faults.next_check());
            self.faults.check_if_due();
            let notice = match input {
                Input::Request(request) => return Ok(Some(request)),
                Input::TimedOut => continue,
                Input::Woken => {
                    self.faults.poll();
                    self.delegated.faults.poll();
                    Notice::Woken
                }
                Input::Interrupted if !self.delegated.faults.is_empty() => {
                    self.delegated.faults.interrupt();
                    Notice::Interrupted
                }
                Input::Interrupted | Input::Closed => return Ok(None),
            };
            if !self.delegated.faults.is_empty() {
                channel::print(&notice)?;
            }
        }
    }

    fn handle(&mut self, mut request: Map<String, Value>) -> Result<Value> {
        let selector = take_selector(&mut request)?;
        let kind = Request::deserialize(&request).map_err(|error| invalid(&error))?;
        if kind.ends_with_caller() {
            self.channel.exit_with_reader()?;
        }
        // `relay` brings the caller's engine settings, and the greeting precedes it. For a container on the
        // command line, sudo has already allowed root's engine.
        let sets_engines = matches!(kind, Request::Capabilities | Request::Relay {});
        if self.is_restricted && !sets_engines && !matches!(self.home.origin, NetnsSelector::Container(_)) {
            caller::restrict_engines(EngineEnvironment::current());
        }
        Ok(match kind {
            Request::Public => {
                let key = Operation::take_key(&mut request)?;
                let operation: Operation = parse(request)?;
                let target =
                    if operation.names_fault() { self.target_of_fault(selector) } else { self.target(selector) }?;
                operation.run(&mut self.faults, target, key, self.is_strict)?
            }
            Request::Quorum {} => json!(quorum::run(request, selector, None, self.is_strict)?),
            Request::Delegate {} => {
                self.channel.send_remedies();
                let call = parse(request.remove("call").unwrap_or_default())?;
                self.delegated.run(call, &mut self.channel, self.enable_logging)?
            }
            Request::Relay {} => {
                let RelayRequest { engines, is_strict } = parse(request)?;
                self.channel.leave_engines_to_client();
                caller::restrict_engines(engines);
                // The caller decides, whatever root's environment says.
                self.is_strict = is_strict;
                Value::Null
            }
            Request::Strict {} => self.make_strict(&request)?,
            Request::Capabilities => capabilities(),
            Request::Doctor => json!(ops::examine(&self.target(selector)?.opened?)?),
            Request::Hello { name } => {
                let target = self.target(selector)?.opened?;
                self.home.label = name;
                self.has_controller = true;
                // The controller decides, whatever this host's environment says.
                self.is_strict = false;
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
            Request::Health {} => {
                let query: HealthQuery = parse(request)?;
                json!(answer_query(&self.target(selector)?.opened?.ns, &query)?)
            }
        })
    }

    /// The `strict` request.
    fn make_strict(&mut self, request: &Map<String, Value>) -> Result<Value> {
        if let Some(field) = request.keys().find(|field| *field != "do") {
            bail!(Usage(format!("unknown field {field:?}; a strict request has no fields")));
        }
        self.is_strict = true;
        Ok(json!({}))
    }

    fn target(&mut self, selector: Option<NetnsSelector>) -> Result<RequestTarget> {
        selector.map_or_else(|| self.home().map(RequestTarget::from), RequestTarget::open)
    }

    /// Does not query the container engine, which may be slow or down, while the faults are where they were injected.
    fn target_of_fault(&mut self, selector: Option<NetnsSelector>) -> Result<RequestTarget> {
        match selector.as_ref().and_then(|selector| self.faults.unchanged_container(selector)) {
            Some(known) => Ok(RequestTarget { named: selector, opened: known.try_clone() }),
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
