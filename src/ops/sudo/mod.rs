//! The backend for an unprivileged process: each operation is a typed call to `sudo playdead session`.
//!
//! `session_server::delegated` is the other end. Both ends have the same version, so these messages can change freely.

mod call;
mod fault;

use std::sync::Arc;

use anyhow::Result;
use serde::Serialize;
use serde::de::DeserializeOwned;

pub(crate) use self::call::{Call, FaultCall, ObserverCall};
pub(super) use self::fault::SudoFault;
use crate::session::sudo::RootSession;

#[derive(Serialize)]
#[serde(tag = "do", rename = "delegate")]
struct Delegate<'a> {
    call: &'a Call,
}

#[derive(Clone)]
pub(super) struct Sudo(pub(super) Arc<RootSession>);

impl Sudo {
    pub(super) fn call<T: DeserializeOwned>(&self, call: &Call) -> Result<T> {
        self.0.call(&Delegate { call })
    }
}
