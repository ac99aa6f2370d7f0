//! Where to check the members of an etcd cluster whose advertised URLs do not work from here.
//!
//! A container may be reachable only through a published port. With `--listen-client-http-urls`, the advertised port
//! speaks only gRPC. An address counts only after the member has responded there with its id.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use anyhow::Result;

use super::{EtcdCluster, Url};
use crate::cluster::check::{Access, QueryError};
use crate::cluster::node::Node;
use crate::linux::thread::at_once;

const HINT: &str = "add an endpoint of this member to the etcd:// URL";

enum Route {
    Advertised,
    Other(Vec<SocketAddr>),
}

/// A route is kept once it is found, so that a later failure of the member gives "no".
#[derive(Default)]
pub(crate) struct EtcdRoutes {
    /// The endpoints that the user gave.
    endpoints: Vec<Url>,
    /// The URLs at which a member has responded.
    identified: Vec<Url>,
    by_id: BTreeMap<String, Route>,
    /// The ports that serve HTTP for a member whose advertised port does not.
    http_ports: Vec<u16>,
    /// Whether a running member was unreachable at its advertised URL. Then a failure at another member's URL is no
    /// evidence about that member.
    distrusts_advertised: bool,
}

impl EtcdRoutes {
    pub(crate) fn new(endpoints: &[&str]) -> Self {
        Self { endpoints: endpoints.iter().filter_map(|url| Url::parse(url).ok()).collect(), ..Self::default() }
    }

    /// The members with these ids, each with the client address at which to check it.
    pub(crate) fn nodes(&mut self, cluster: &EtcdCluster, ids: &[String]) -> Vec<Node> {
        let (mut selected, others) = cluster.nodes(ids);
        let nodes: Vec<_> = selected.iter().chain(&others).collect();
        self.identify_endpoints(cluster, &nodes);
        if self.distrusts_advertised || !self.http_ports.is_empty() {
            self.find_remaining(cluster, &selected);
        }
        for node in &mut selected {
            self.apply(node);
        }
        selected
    }

    /// Finds the member behind each URL that no node uses. Its advertised URL is preferred if that works too, because
    /// the endpoint may be a load balancer.
    fn identify_endpoints(&mut self, cluster: &EtcdCluster, nodes: &[&Node]) {
        let mut urls = self.endpoints.clone();
        // A member may advertise a published client port, although its peer URL does not resolve.
        for member in &cluster.members {
            if nodes.iter().any(|node| id_of(node) == member.id && node.client_addresses().is_empty()) {
                urls.extend(member.client_urls.iter().filter_map(|url| Url::parse(url).ok()));
            }
        }
        urls.retain(|url| !self.identified.contains(url));
        let identify = |url: Url| {
            let addresses = url.resolve(&cluster.ns)?;
            if nodes.iter().flat_map(|node| node.client_addresses()).any(|used| addresses.contains(&used)) {
                return Ok(None);
            }
            let id = self.id_at(cluster, nodes, &addresses)?;
            let Some(node) = nodes.iter().find(|node| id_of(node) == id) else { return Ok(None) };
            Ok(Some((url, addresses, id, self.id_at(cluster, nodes, &node.client_addresses()))))
        };
        let found = at_once(urls.into_iter().map(|url| || identify(url)).collect());
        for (url, addresses, id, id_at_advertised) in found.into_iter().flatten().flatten() {
            let route = match id_at_advertised.map_err(anyhow::Error::downcast) {
                Ok(same) if same == id => Route::Advertised,
                Err(Ok(QueryError::Closed(_) | QueryError::Unexpected(_))) => {
                    self.http_ports.push(url.port);
                    Route::Other(addresses)
                }
                _ => {
                    self.distrusts_advertised = true;
                    Route::Other(addresses)
                }
            };
            self.by_id.entry(id).or_insert(route);
            self.identified.push(url);
        }
    }

    /// Tries the advertised URL of each member without a route, and the known HTTP ports on the same host.
    fn find_remaining(&mut self, cluster: &EtcdCluster, nodes: &[Node]) {
        let find = |node: &Node| {
            let responds =
                |addresses: &[SocketAddr]| self.id_at(cluster, &[node], addresses).is_ok_and(|id| id == id_of(node));
            let advertised = node.client_addresses();
            let at = |port: &u16| advertised.iter().map(|address| SocketAddr::new(address.ip(), *port)).collect();
            let other = || self.http_ports.iter().map(at).find(|addresses: &Vec<_>| responds(addresses));
            let route = if responds(&advertised) { Some(Route::Advertised) } else { other().map(Route::Other) };
            Ok(route.map(|route| (id_of(node).to_owned(), route)))
        };
        let remaining = nodes.iter().filter(|node| !self.by_id.contains_key(id_of(node)));
        let found = at_once(remaining.map(|node| || find(node)).collect());
        self.by_id.extend(found.into_iter().flatten().flatten());
    }

    /// Sends no password, because the server is not yet known to be a member.
    fn id_at(&self, cluster: &EtcdCluster, nodes: &[&Node], addresses: &[SocketAddr]) -> Result<String> {
        let server_names = nodes.iter().flat_map(|node| node.access.server_names.clone()).chain(self.hosts()).collect();
        let access = Access { server_names, credentials: None, ..cluster.access.clone() };
        Ok(cluster.status_at(addresses, &access)?.id)
    }

    fn hosts(&self) -> impl Iterator<Item = String> {
        self.endpoints.iter().map(|url| url.host.clone())
    }

    fn apply(&self, node: &mut Node) {
        let Some(listing) = &mut node.listing else { return };
        match (self.by_id.get(&listing.id), &mut listing.error, listing.client_addresses.first()) {
            (Some(Route::Other(addresses)), ..) => {
                node.client_port = addresses.first().map(SocketAddr::port);
                node.access.server_names.extend(self.hosts());
                listing.client_addresses = addresses.clone();
                listing.is_guessed = false;
                listing.error = None;
            }
            (_, Some(error), _) => *error = format!("{error}; {HINT}"),
            (None, None, Some(address)) if self.distrusts_advertised => {
                listing.error = Some(format!("the advertised address {address} may be unreachable from here; {HINT}"));
            }
            _ => {}
        }
    }
}

fn id_of(node: &Node) -> &str {
    node.listing.as_ref().map_or("", |listing| &listing.id)
}
