//! `--check`: the user's choice of health checks for the nodes of any source.

use std::num::NonZeroU16;
use std::str::FromStr;

use serde::Deserialize;
use serde::de::IntoDeserializer;
use serde::de::value::{Error, StrDeserializer};

use crate::cluster::check::{Check, HttpPaths};
use crate::cluster::node::{Node, by_name};
use crate::cluster::server::{Server, known_checks};
use crate::fault::joined;

/// `[SERVICE=]CHECK[:PORT][/PATH]`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct CheckChoice {
    /// A node or a group.
    service: Option<String>,
    check: Option<Check>,
    port: Option<u16>,
}

impl FromStr for CheckChoice {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (head, path) = text.split_at(text.find('/').unwrap_or(text.len()));
        let (service, head) = head.split_once('=').map_or((None, head), |(service, rest)| (Some(service), rest));
        let (name, port) = head.split_once(':').map_or((head, None), |(name, port)| (name, Some(port)));
        let port = port.map(|port| port.parse().map(NonZeroU16::get).map_err(|_| format!("invalid port {port:?}")));
        let port = port.transpose()?;
        let check = match name {
            "tcp" if port.is_none() => return Err("tcp needs a port, e.g. tcp:6379".into()),
            "http" if port.is_none() => return Err("http needs a port, e.g. http:8080/health".into()),
            "http" => Some(Check::Http(HttpPaths::Quorum(if path.is_empty() { "/" } else { path }.to_owned()))),
            "none" if port.is_some() => return Err("none takes no port".into()),
            "none" => None,
            _ => Some(Check::deserialize::<StrDeserializer<Error>>(name.into_deserializer()).map_err(|_| {
                let known = joined(known_checks().map(name_of_check), ", ");
                format!("expected tcp:PORT, http:PORT/PATH, none, {known}")
            })?),
        };
        if !path.is_empty() && name != "http" {
            return Err("only http takes a path".into());
        }
        Ok(Self { service: service.map(str::to_owned), check, port })
    }
}

/// Applies the choices, and returns notes.
pub(crate) fn choose_checks(nodes: &mut [Node], choices: &[CheckChoice]) -> Result<Vec<String>, String> {
    let mut warnings = Vec::new();
    // A node that loses its check may still be the store of the members.
    for node in nodes.iter_mut() {
        node.servers.extend(node.check.clone().map(Server::Of).filter(|server| !node.servers.contains(server)));
    }
    match choices.iter().filter(|choice| choice.service.is_none()).collect::<Vec<_>>()[..] {
        [] => warnings.extend(keep_one_system(nodes, choices)),
        [choice] => {
            let is_recognized = nodes.iter().any(|node| runs(node, choice.check.as_ref()));
            for node in nodes.iter_mut().filter(|node| node.location.is_some() || node.is_member()) {
                let is_chosen = !is_recognized || runs(node, choice.check.as_ref());
                node.set_check(choice.check.clone().filter(|_| is_chosen), choice.port.filter(|_| is_chosen));
            }
        }
        _ => return Err("only one --check can apply to all nodes; write the others as SERVICE=CHECK".into()),
    }
    for choice in choices {
        let Some(service) = &choice.service else { continue };
        if !nodes.iter().any(|node| node.group.as_ref() == Some(service)) {
            by_name(nodes, service).map_err(|error| format!("--check: {error}"))?;
        }
        for node in nodes.iter_mut().filter(|node| choice.names(node)) {
            node.set_check(choice.check.clone(), choice.port);
        }
    }
    Ok(warnings)
}

fn runs(node: &Node, check: Option<&Check>) -> bool {
    check.is_some() && node.servers.iter().any(|server| server.check() == check)
}

impl CheckChoice {
    fn names(&self, node: &Node) -> bool {
        self.service.as_ref().is_some_and(|service| node.name == *service || node.group.as_ref() == Some(service))
    }
}

/// A project may run several systems, such as Patroni and its etcd. Their servers do not form one quorum.
fn keep_one_system(nodes: &mut [Node], choices: &[CheckChoice]) -> Option<String> {
    let is_detected =
        |node: &Node| node.group.is_some() && node.is_member() && !choices.iter().any(|one| one.names(node));
    let is_in_use = |check: &Check| nodes.iter().any(|node| is_detected(node) && node.check.as_ref() == Some(check));
    let is_chosen = |check: &Check| choices.iter().any(|choice| choice.check.as_ref() == Some(check));
    let kept =
        known_checks().find(|check| is_chosen(check)).or_else(|| known_checks().find(|check| is_in_use(check)))?;
    let is_left_out = |node: &Node, check| {
        node.group.is_some() && runs(node, Some(check)) && !choices.iter().any(|one| one.names(node))
    };
    let other = known_checks().find(|check| *check != kept && nodes.iter().any(|node| is_left_out(node, check)))?;
    for node in nodes.iter_mut().filter(|node| is_detected(node) && node.check.as_ref() != Some(kept)) {
        node.set_check(None, None);
    }
    let kept = name_of_check(kept);
    let other = name_of_check(other);
    Some(format!("only the {kept} servers count as members; to choose the {other} servers, use --check {other}"))
}

/// The name of a check that has no options.
fn name_of_check(check: &Check) -> String {
    serde_json::to_value(check).ok().and_then(|name| Some(name.as_str()?.to_owned())).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::node::NodeLocation;
    use crate::inject::NetnsSelector;

    /// The members after these choices, each with its client port, and the number of notes.
    fn members(choices: &str) -> Result<(String, usize), String> {
        let node = |name: &str, check| Node {
            group: name.split('-').next().map(str::to_owned),
            ..Node::new(name.into(), Some(NodeLocation::Local(NetnsSelector::Here)), check)
        };
        let mut nodes = [
            node("dcs", Some(Check::Etcd)),
            node("pg-1", Some(Check::Patroni)),
            node("pg-2", Some(Check::Patroni)),
            node("web", None),
        ];
        let choices = choices.split_whitespace().map(str::parse).collect::<Result<Vec<_>, _>>()?;
        let warnings = choose_checks(&mut nodes, &choices)?;
        let members = nodes.iter().filter(|node| node.is_member());
        let members: Vec<_> = members.map(|node| format!("{}:{}", node.name, node.client_port.unwrap())).collect();
        Ok((members.join(" "), warnings.len()))
    }

    #[test]
    fn choices_select_the_members_and_their_ports() {
        for (choices, expected, warnings) in [
            ("", "dcs:2379", 1),
            ("patroni", "pg-1:8008 pg-2:8008", 0),
            ("pg-2=none patroni:80", "pg-1:80", 0),
            ("dcs=none", "pg-1:8008 pg-2:8008", 0),
            ("pg=patroni", "pg-1:8008 pg-2:8008", 1),
            ("tcp:1", "dcs:1 pg-1:1 pg-2:1 web:1", 0),
            ("none web=http:8080/health?a=b", "web:8080", 0),
        ] {
            assert_eq!(members(choices), Ok((expected.into(), warnings)), "{choices}");
        }
    }

    #[test]
    fn another_client_port_keeps_the_peer_port() {
        let mut nodes = [Node { peer_port: Some(12380), ..Node::new("a".into(), None, Some(Check::Etcd)) }];
        choose_checks(&mut nodes, &["etcd:12379".parse().unwrap()]).unwrap();
        assert_eq!(nodes[0].ports(), [12379, 12380]);
    }

    #[test]
    fn a_wrong_choice_says_what_is_expected() {
        for (choices, expected) in [
            ("etdc", "none, etcd, zookeeper"),
            ("command", "expected tcp:PORT"),
            ("web=tcp", "needs a port"),
            ("http/health", "needs a port"),
            ("tcp:0", "invalid port"),
            ("etcd/health", "only http"),
            ("wbe=etcd", "unknown node \"wbe\""),
            ("etcd nats", "only one --check"),
        ] {
            assert!(members(choices).unwrap_err().contains(expected), "{choices}");
        }
    }
}
