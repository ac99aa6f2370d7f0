//! The fields that select where a request acts.

use anyhow::{Result, anyhow, bail};
use serde_json::{Map, Value};

use crate::cluster::NamedSelector;
use crate::error::Usage;
use crate::id::{NetnsId, ProcessId};
use crate::inject::{NetnsSelector, NetnsTarget};
use crate::linux::netns::NetNs;

const FIELDS: [&str; 4] = ["netns", "container", "pod", "pid"];

/// The target of a request. Its faults can be counted and healed even if it cannot be opened any more.
pub(super) struct RequestTarget {
    /// The target field of the request, if it has one.
    pub(super) named: Option<NetnsSelector>,
    pub(super) opened: Result<NetnsTarget>,
}

impl RequestTarget {
    pub(super) fn open(selector: NetnsSelector) -> Result<Self> {
        let opened = selector.open();
        match selector {
            NetnsSelector::Here => opened.map(Self::from),
            NetnsSelector::NetNs(_) => Ok(Self { named: Some(selector), opened: Ok(opened?) }),
            NetnsSelector::Container(_) | NetnsSelector::Pod(_) | NetnsSelector::Pid(_) => {
                Ok(Self { named: Some(selector), opened })
            }
        }
    }

    /// Whether the request's target field is the one that selected `other`, possibly before a restart.
    pub(super) fn names(&self, other: &NetnsTarget) -> bool {
        self.named.as_ref() == Some(&other.origin)
    }

    pub(super) fn namespace(&self) -> Option<NetnsId> {
        self.opened.as_ref().ok()?.ns.id().ok()
    }
}

impl From<NetnsTarget> for RequestTarget {
    fn from(target: NetnsTarget) -> Self {
        Self { named: None, opened: Ok(target) }
    }
}

/// Removes the target field from a request. Never returns a path.
pub(super) fn take_selector(request: &mut Map<String, Value>) -> Result<Option<NetnsSelector>> {
    let mut fields = FIELDS.into_iter().filter_map(|field| Some((field, request.remove(field)?)));
    let Some((field, value)) = fields.next() else { return Ok(None) };
    if fields.next().is_some() {
        bail!(Usage("set only one of netns, container, pod and pid".into()));
    }
    let wrong = |expected: &str| anyhow!(Usage(format!("{field} must be {expected}, got {value}")));
    let name = value.as_str().filter(|name| !name.is_empty()).map(str::to_owned);
    Ok(Some(match field {
        "netns" => {
            let name = value.as_str().ok_or_else(|| wrong("the name of a network namespace"))?;
            NetNs::path_of_name(name)?;
            NetnsSelector::NetNs(name.to_owned())
        }
        "container" => NetnsSelector::Container(name.ok_or_else(|| wrong("the name or ID of a container"))?),
        "pod" => NetnsSelector::Pod(name.ok_or_else(|| wrong("NAMESPACE/NAME"))?),
        _ => {
            let pid = value.as_u64().and_then(|pid| u32::try_from(pid).ok()).filter(|pid| *pid > 0);
            NetnsSelector::Pid(ProcessId(pid.ok_or_else(|| wrong("a process ID"))?))
        }
    }))
}

/// Parses a node of a partition or a member of a cluster: a namespace name, or an object with one target field.
pub(super) fn parse_node(node: Value) -> Result<NamedSelector> {
    let mut fields = match node {
        Value::Object(fields) => fields,
        name => Map::from_iter([("netns".to_owned(), name)]),
    };
    match take_selector(&mut fields)? {
        Some(selector) if fields.is_empty() => Ok(selector.into()),
        _ => bail!(Usage("a node must have exactly one field: netns, container, pod or pid".into())),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn fields(request: Value) -> Map<String, Value> {
        serde_json::from_value(request).unwrap()
    }

    #[test]
    fn the_target_field_is_taken_out_of_the_request() {
        for (target, expected) in [
            (json!({}), None),
            (json!({ "netns": "n1" }), Some(NetnsSelector::NetNs("n1".into()))),
            (json!({ "container": "db" }), Some(NetnsSelector::Container("db".into()))),
            (json!({ "pod": "default/db" }), Some(NetnsSelector::Pod("default/db".into()))),
            (json!({ "pid": 7 }), Some(NetnsSelector::Pid(ProcessId(7)))),
        ] {
            let mut request = fields(target);
            request.insert("do".into(), "status".into());
            assert_eq!(take_selector(&mut request).unwrap(), expected);
            assert_eq!(request, fields(json!({ "do": "status" })));
        }
    }

    #[test]
    fn a_path_an_invalid_value_or_a_second_target_is_rejected() {
        for target in [
            json!({ "netns": "/run/netns/n1" }),
            json!({ "netns": "../n1" }),
            json!({ "netns": 1 }),
            json!({ "container": "" }),
            json!({ "pid": 0 }),
            json!({ "pid": 4_294_967_297_u64 }),
            json!({ "pid": "7" }),
            json!({ "netns": "n1", "pid": 7 }),
        ] {
            assert!(take_selector(&mut fields(target.clone())).is_err(), "{target}");
        }
    }

    #[test]
    fn a_node_is_a_name_or_exactly_one_target_field() {
        assert!(parse_node(json!("n1")).is_ok());
        assert!(parse_node(json!({ "container": "db" })).is_ok());
        assert!(parse_node(json!({})).is_err());
        assert!(parse_node(json!({ "netns": "n1", "via": "ssh n1" })).is_err());
    }
}
