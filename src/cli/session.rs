//! `playdead session`: reads requests as JSON lines, and replies to each with one line.

mod channel;
mod hold;
mod operations;
mod scheduled;

use std::os::unix::process::CommandExt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::process::ExitCode;

use anyhow::{Context, Result, anyhow, bail};
use serde::Deserialize;
use serde_json::{Map, Value, json};

use self::channel::{Channel, invalid};
use self::operations::Faults;
use super::selection::Selection;
use super::{doctor, sudo};
use crate::cluster::protocol::{Request, nanos};
use crate::cluster::{Capabilities, answer_query};
use crate::error::{Missing, Usage, is_of, without_sudo_advice};
use crate::inject::NetnsTarget;
use crate::linux::timer;

pub(super) fn run(selection: &Selection) -> Result<ExitCode> {
    // Without sudo the session continues, because some requests need no privileges.
    let sudo_denial = if selection.places.is_empty() && sudo::is_needed()? { Some(restart_as_root()?) } else { None };
    let home = selection.targets()?.into_single("a session")?;
    let mut session = Session { home, faults: Faults::default(), channel: Channel::open()? };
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

/// Replaces this process with a root session. Returns only if that fails, with sudo's refusal.
fn restart_as_root() -> Result<Missing> {
    match sudo::session() {
        Ok(mut session) => Err(session.exec()).context("cannot run sudo"),
        Err(denial) => Ok(denial),
    }
}

struct Session {
    /// Where a request without `netns` acts.
    home: NetnsTarget,
    faults: Faults,
    channel: Channel,
}

impl Session {
    fn handle(&mut self, mut request: Map<String, Value>) -> Result<Value> {
        let target = match request.remove("netns") {
            None => self.home()?,
            Some(Value::String(name)) => NetnsTarget::named(&name)?,
            Some(other) => bail!(Usage(format!("netns must be the name of a network namespace, got {other}"))),
        };
        Ok(match Request::deserialize(&request).map_err(|error| invalid(&error))? {
            Request::Public => {
                let operation = serde_json::from_value(request.into()).map_err(|error| invalid(&error))?;
                // A scheduled commit must outlive its controller, but an operation such as a long probe must not.
                self.channel.exit_with_reader()?;
                let reply = self.faults.run(operation, target);
                self.faults.sockets.close_unused();
                reply?
            }
            Request::Hold {} => {
                let request = serde_json::from_value(request.into()).map_err(|error| invalid(&error))?;
                json!(hold::hold(request, &mut self.channel)?)
            }
            Request::Capabilities => json!(Capabilities::own()),
            Request::Doctor => json!(doctor::examine(&target)?),
            Request::Hello { name } => {
                self.home.label = name;
                json!(scheduled::hello(&target.ns)?)
            }
            Request::Clock => json!(nanos(timer::now()?)),
            Request::Prepare(part) => {
                json!(scheduled::prepare_and_commit(&part, target, &mut self.channel, &mut self.faults)?)
            }
            Request::Commit { .. } => bail!(Usage("commit needs a preceding prepare request".into())),
            Request::Count { name, heal } => json!(self.faults.count(&name, &target, heal)?),
            Request::Health(query) => json!(answer_query(&target.ns, &query)?),
        })
    }

    /// Follows a restarted container. The faults in its old namespace then no longer count as this session's.
    fn home(&mut self) -> Result<NetnsTarget> {
        if self.home.is_replaced().unwrap_or(false) {
            self.home.ns = self.home.origin.open()?.ns;
        }
        self.home.try_clone()
    }
}
