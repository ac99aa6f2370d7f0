//! Lets `sudo playdead session` hold the faults of a drill, so that the client runs in the caller's own environment.

use std::io::BufReader;
use std::process::ChildStdout;
use std::sync::Mutex;

use anyhow::Result;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::cli::inject::{RootSession, receive};
use crate::cluster::protocol::Request;
use crate::fault::{FaultRequest, Name};
use crate::inject::Packets;
use crate::linux::thread::lock;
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
        Ok(Self(Mutex::new(RootSession::start()?)))
    }

    fn call<T: DeserializeOwned>(&self, request: &impl Serialize) -> Result<T> {
        let (session, replies) = &mut *lock(&self.0);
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
