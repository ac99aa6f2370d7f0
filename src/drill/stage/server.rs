//! The steps on a `--server` that the rounds with one copy and with two share.

use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, ensure};

use super::context::RoundContext;
use super::diagnosis::Symptoms;
use crate::cleanup::verb::Verb;
use crate::drill::service::Server;
use crate::error::{Usage, is_of};
use crate::record::Event;

const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// A script may open a port on its loopback before the real one, so the wait goes on after this advice.
const ADVICE_DELAY: Duration = Duration::from_secs(5);

impl RoundContext<'_> {
    /// Starts it for the first time, and waits until it is up.
    pub(crate) fn start_server(&self, server: &mut Server) -> Result<()> {
        self.record.add(Event::Phase { text: "starting the server".into() });
        server.start()?;

        let mut advice_time = Some(Instant::now() + ADVICE_DELAY);
        while !server.is_up() {
            ensure!(self.cancel.sleep(POLL_INTERVAL), "interrupted");
            if let Err(error) = server.poll() {
                if is_of::<Usage>(&error) {
                    return Err(error);
                }
                let problem = format!("{error:#}");
                let symptoms = Symptoms { log: &server.log(), escape: server.escape() };
                let cause = symptoms.diagnose(server.setup(), &problem).map_or_default(|cause| format!("; {cause}"));
                return Err(anyhow!("{problem}{cause}"));
            }
            if advice_time.take_if(|time| Instant::now() > *time).is_some()
                && let Some(listeners) = server.describe_other_listeners()?
            {
                self.record.add(Event::Phase { text: format!("waiting for the server, which {listeners} so far") });
            }
        }
        Ok(())
    }

    pub(crate) fn record_server_action(&self, verb: Verb) {
        self.record.add(Event::Node { node: "server".into(), did: verb.name().into(), pid: None });
    }
}
