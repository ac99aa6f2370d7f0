//! Observes a client's sockets, in this process or in the root session.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use anyhow::{Result, bail};
use serde::de::DeserializeOwned;

use super::request::ObserveRequest;
use super::sudo::{Call, ObserverCall, Sudo};
use crate::cluster::Cluster;
use crate::id::ProcessId;
use crate::inject::{ClientObserver, Sample, deduplicate};
use crate::linux::netns::NetNs;

/// The methods are those of [`ClientObserver`]. Dropping it ends the observation.
pub(crate) struct ObserverHandle(Backend);

enum Backend {
    Direct(Box<ClientObserver>),
    Sudo(Sudo, usize),
}

impl ObserverHandle {
    /// Also returns notes for the user.
    pub(super) fn start(
        sudo: Option<&Sudo>,
        cluster: &Cluster,
        request: ObserveRequest,
    ) -> Result<(Self, Vec<String>)> {
        if let Some(sudo) = sudo {
            let (id, notes) = sudo.call(&Call::Observe(request))?;
            return Ok((Self(Backend::Sudo(sudo.clone(), id)), notes));
        }
        let targets = deduplicate(request.selectors.iter().map(|place| place.open(cluster)).collect::<Result<_>>()?)?;
        let namespaces = targets.into_iter().map(|target| (target.label, target.ns)).collect();
        let observer = ClientObserver::start(&request.commands, &request.faults, namespaces)?;
        let notes = observer.notes();
        Ok((Self(Backend::Direct(Box::new(observer))), notes))
    }

    fn call<T: DeserializeOwned>(
        &mut self,
        call: ObserverCall,
        direct: impl FnOnce(&mut ClientObserver) -> Result<T>,
    ) -> Result<T> {
        match &mut self.0 {
            Backend::Direct(observer) => direct(observer),
            Backend::Sudo(sudo, id) => sudo.call(&Call::Observer { id: *id, call }),
        }
    }

    pub(crate) fn add(&mut self, pid: ProcessId, marker: &str) -> Result<()> {
        self.call(ObserverCall::Add { pid, marker: marker.into() }, |observer| observer.add(pid, marker))
    }

    pub(crate) fn follow(&mut self, endpoints: &[SocketAddr]) -> Result<Vec<String>> {
        self.call(ObserverCall::Follow(endpoints.to_vec()), |observer| observer.follow(endpoints))
    }

    pub(crate) fn replace_namespace(&mut self, ns: NetNs) -> Result<()> {
        let Backend::Direct(observer) = &mut self.0 else { bail!("internal error: a target needs root") };
        observer.replace_namespace(ns);
        Ok(())
    }

    pub(crate) fn unfollow(&mut self) -> Result<()> {
        self.call(ObserverCall::Unfollow, |observer| {
            observer.unfollow();
            Ok(())
        })
    }

    pub(crate) fn is_peer_absent(&mut self) -> Result<bool> {
        self.call(ObserverCall::IsPeerAbsent, |observer| observer.is_peer_absent())
    }

    pub(crate) fn processes(&mut self) -> Result<BTreeSet<ProcessId>> {
        self.call(ObserverCall::Processes, |observer| observer.processes())
    }

    pub(crate) fn sample(&mut self) -> Result<Sample> {
        self.call(ObserverCall::Sample, ClientObserver::sample)
    }
}

impl Drop for ObserverHandle {
    fn drop(&mut self) {
        // If the root session has ended, so has the observation.
        let _ = self.call(ObserverCall::End, |_| Ok(()));
    }
}
