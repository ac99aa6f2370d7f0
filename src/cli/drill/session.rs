//! Lets `sudo playdead session` hold the faults of a drill, so that the client runs in the caller's own environment.

use std::io::BufReader;
use std::process::ChildStdout;
use std::sync::{Mutex, PoisonError};

use anyhow::Result;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::cli::inject::{RootSession, check_version, receive};
use crate::cluster::protocol::Request;
use crate::fault::{FaultRequest, Name};
use crate::inject::Packets;
use crate::scenario::FaultHolder;

pub(super) struct SudoSession(Mutex<(RootSession, BufReader<ChildStdout>)>);

#[derive(Serialize)]
#[serde(tag = "do", rename_all = "kebab-case")]
enum Operation<'a> {
    Inject(&'a FaultRequest),
}

#[derive(Deserialize)]
struct Injected {
    name: Name,
    notes: Vec<String>,
}

impl SudoSession {
    pub(super) fn start() -> Result<Self> {
        let session = Self(Mutex::new(RootSession::start()?));
        check_version(session.call(&Request::Capabilities))?;
        Ok(session)
    }

    fn call<T: DeserializeOwned>(&self, request: &impl Serialize) -> Result<T> {
        let (session, replies) = &mut *self.0.lock().unwrap_or_else(PoisonError::into_inner);
        // If the session has exited, the missing reply reports that.
        let _ = session.send(request);
        receive(replies)
    }
}

impl FaultHolder for SudoSession {
    fn inject(&self, request: &FaultRequest) -> Result<(Name, Vec<String>)> {
        self.call(&Operation::Inject(request)).map(|Injected { name, notes }| (name, notes))
    }

    fn packets(&self, name: &Name) -> Result<Option<Packets>> {
        self.call(&Request::Count { name: name.clone(), heal: false })
    }

    fn heal(&self, name: &Name) -> Result<Option<Packets>> {
        self.call(&Request::Count { name: name.clone(), heal: true })
    }
}
