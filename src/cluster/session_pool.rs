//! Keeps the sessions to `via` nodes open between requests.

use std::time::Duration;

use anyhow::Result;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::node::Node;
use super::remote::LOGIN_TIMEOUT;
use super::resolve::Cluster;
use crate::fault::partition::shares::NodeFacts;
use crate::session::protocol::{Hello, Request};
use crate::session::{Capability, Client, REPLY_TIMEOUT};

/// The sessions to one node.
#[derive(Default)]
pub(super) struct SessionPool {
    has_tried_login: bool,
    /// Valid while no session to the node has failed.
    hello: Option<Hello>,
    /// Outlives `hello`, so that an unreachable host can still be checked from other nodes.
    pub(super) last_facts: NodeFacts,
    idle: Vec<Client>,
    /// Counts how often the pool was closed. A session that was busy meanwhile is outdated too.
    generation: u64,
}

impl SessionPool {
    pub(super) fn is_connected(&mut self) -> bool {
        self.close_if_broken();
        self.hello.is_some()
    }

    fn close_if_broken(&mut self) {
        if self.idle.iter_mut().any(Client::is_unresponsive) {
            self.close();
        }
    }

    fn close(&mut self) {
        self.idle.clear();
        (self.hello, self.generation) = (None, self.generation + 1);
    }
}

impl Cluster {
    /// Queries the pod every time instead of using the cache, because a session outlives its pod. The namespace of a
    /// deleted pod has no addresses.
    pub(super) fn hello_from_pod(&self, node: &Node) -> Result<Hello> {
        if self.cache(&node.name)?.pool.is_connected() {
            match self.call::<Hello>(node, &Request::Hello { name: node.name.clone() }, None, REPLY_TIMEOUT) {
                Ok(hello) if !hello.addresses.is_empty() => return Ok(hello),
                _ => self.cache(&node.name)?.pool.close(),
            }
        }
        self.unless_absent(node, || self.hello(node))
    }

    pub(super) fn hello(&self, node: &Node) -> Result<Hello> {
        let mut cache = self.cache(&node.name)?;
        cache.pool.close_if_broken();
        if let Some(hello) = &cache.pool.hello {
            return Ok(hello.clone());
        }
        // A host that is down must not delay every health check by the full login timeout.
        let timeout =
            if std::mem::replace(&mut cache.pool.has_tried_login, true) { REPLY_TIMEOUT } else { LOGIN_TIMEOUT };
        drop(cache);
        let (session, hello) = node.open_session(timeout)?;
        let mut cache = self.cache(&node.name)?;
        (cache.pool.hello, cache.pool.last_facts) = (Some(hello.clone()), hello.facts());
        cache.pool.idle.push(session);
        Ok(hello)
    }

    /// Sends a request to a `via` node, and keeps the session for the next one.
    pub(super) fn call<T: DeserializeOwned>(
        &self,
        node: &Node,
        request: &impl Serialize,
        needed: Option<Capability>,
        timeout: Duration,
    ) -> Result<T> {
        let (idle, generation) = {
            let mut cache = self.cache(&node.name)?;
            cache.pool.close_if_broken();
            (cache.pool.idle.pop(), cache.pool.generation)
        };
        let mut session = idle.map_or_else(|| node.start_session(), Ok)?;
        let supported = needed.map_or(Ok(()), |capability| session.require(capability, timeout));
        let reply = supported.and_then(|()| session.call(request, timeout));
        let mut cache = self.cache(&node.name)?;
        if cache.pool.generation == generation {
            cache.pool.idle.push(session);
        }
        reply
    }
}
