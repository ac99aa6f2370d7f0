//! Keeps the sessions to `via` nodes open between requests.

use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use anyhow::Result;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::node::Node;
use super::remote::LOGIN_TIMEOUT;
use crate::fault::partition::shares::NodeFacts;
use crate::linux::thread::lock;
use crate::session::protocol::Hello;
use crate::session::{Client, REPLY_TIMEOUT};

/// The sessions to one node. No lock is held during a request.
#[derive(Default)]
pub(super) struct SessionPool(Mutex<Sessions>);

#[derive(Default)]
struct Sessions {
    has_tried_login: bool,
    /// Valid while no session to the node has failed.
    hello: Option<Hello>,
    last_facts: NodeFacts,
    idle: Vec<Client>,
    /// Counts how often the pool was closed. A session that was busy meanwhile is outdated too.
    generation: u64,
}

impl Sessions {
    fn close(&mut self) {
        self.idle.clear();
        self.hello = None;
        self.generation += 1;
    }
}

impl SessionPool {
    /// Closes all sessions first if one has failed.
    fn working(&self) -> MutexGuard<'_, Sessions> {
        let mut sessions = lock(&self.0);
        if sessions.idle.iter_mut().any(Client::is_unresponsive) {
            sessions.close();
        }
        sessions
    }

    pub(super) fn is_connected(&self) -> bool {
        self.working().hello.is_some()
    }

    pub(super) fn close(&self) {
        lock(&self.0).close();
    }

    /// From the last login, so that an unreachable host can still be checked from other nodes.
    pub(super) fn last_facts(&self) -> NodeFacts {
        lock(&self.0).last_facts.clone()
    }

    /// Logs in unless the pool is connected.
    pub(super) fn hello(&self, node: &Node) -> Result<Hello> {
        let mut sessions = self.working();
        if let Some(hello) = &sessions.hello {
            return Ok(hello.clone());
        }
        // A host that is down must not delay every health check by the full login timeout.
        let is_retry = std::mem::replace(&mut sessions.has_tried_login, true);
        drop(sessions);
        let (session, hello) = node.open_session(if is_retry { REPLY_TIMEOUT } else { LOGIN_TIMEOUT })?;
        let mut sessions = lock(&self.0);
        sessions.hello = Some(hello.clone());
        sessions.last_facts = hello.facts.clone();
        sessions.idle.push(session);
        Ok(hello)
    }

    /// Sends a request, and keeps the session for the next one.
    pub(super) fn call<T: DeserializeOwned>(
        &self,
        node: &Node,
        request: &impl Serialize,
        timeout: Duration,
    ) -> Result<T> {
        let (idle, generation) = {
            let mut sessions = self.working();
            (sessions.idle.pop(), sessions.generation)
        };
        let mut session = idle.map_or_else(|| node.start_session(timeout), Ok)?;
        let reply = session.call(request, timeout);
        let mut sessions = lock(&self.0);
        if sessions.generation == generation {
            sessions.idle.push(session);
        }
        reply
    }
}
