//! A fault as a JSON document. The fields are listed in `docs/json.md`.

use ipnet::IpNet;
use serde::{Deserialize, Serialize};

use super::active::ActiveFault;
use crate::fault::{Fault, Ports, ResolvedPeer};

/// The placeholder for the properties of an unrecognized fault.
const UNKNOWN: &str = "unknown";

/// The fields that describe a fault in every JSON document.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct FaultDocument {
    pub(crate) place: String,
    pub(crate) name: String,
    pub(crate) kind: String,
    pub(crate) detail: Option<String>,
    pub(crate) peers: Vec<Peer>,
    pub(crate) with: Vec<IpNet>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) except: Vec<Peer>,
    pub(crate) direction: String,
    pub(crate) proto: String,
    pub(crate) connections: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) scope: Option<String>,
    pub(crate) since: String,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Peer {
    #[serde(rename = "peer")]
    text: String,
    address: IpNet,
    ports: Option<[u16; 2]>,
    name: Option<String>,
}

impl Peer {
    fn new(peer: &ResolvedPeer) -> Self {
        let ports = peer.ports.map(|ports| [ports.first, ports.last]);
        Self { text: peer.to_string(), address: peer.net, ports, name: peer.label.clone() }
    }

    pub(crate) fn target(&self) -> ResolvedPeer {
        let ports = self.ports.map(|[first, last]| Ports { first, last });
        ResolvedPeer { net: self.address, ports, label: self.name.clone() }
    }
}

impl FaultDocument {
    pub(crate) fn new(place: &str, fault: &Fault) -> Self {
        Self {
            place: place.to_owned(),
            name: fault.name.to_string(),
            kind: fault.kind.verb().to_owned(),
            detail: fault.kind.to_string().split_once(':').map(|(_, detail)| detail.to_owned()),
            peers: fault.peers.iter().map(Peer::new).collect(),
            with: fault.with.clone(),
            except: fault.except.iter().map(Peer::new).collect(),
            direction: fault.direction.name().to_owned(),
            proto: fault.proto.name().to_owned(),
            connections: fault.connections.name().to_owned(),
            scope: fault.scope.as_ref().map(|scope| scope.program.flag_value()),
            // Truncate the timestamp to whole seconds.
            since: fault.since.split_once('.').map_or(fault.since.clone(), |(second, _)| format!("{second}Z")),
        }
    }

    pub(crate) fn of_active(place: &str, active: &ActiveFault) -> Self {
        if let Some(fault) = active.fault() {
            return Self::new(place, &fault);
        }
        Self {
            place: place.to_owned(),
            name: active.name.to_string(),
            kind: active.kind_name().to_owned(),
            detail: None,
            peers: active.peers.iter().map(Peer::new).collect(),
            with: active.with.clone(),
            except: active.except.iter().map(Peer::new).collect(),
            direction: UNKNOWN.into(),
            proto: UNKNOWN.into(),
            connections: UNKNOWN.into(),
            scope: None,
            since: UNKNOWN.into(),
        }
    }
}
