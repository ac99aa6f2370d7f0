//! Finds where clients reach an etcd member, which can be more than where playdead checks it.
//!
//! kubeadm's members also listen on loopback. With `--listen-client-http-urls`, as in k3s, the checked port has no gRPC.
//! An address counts only if the member responds there with its id, except for an advertised port that has only gRPC.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use anyhow::Result;

use super::check::etcd::Client;
use super::check::{Access, Endpoint, Evidence, QueryError};
use super::health::EtcdMember;
use super::source::look_up_host;
use crate::fault::parse_endpoint;
use crate::inject::node_facts;
use crate::linux::netns::NetNs;
use crate::linux::thread::at_once;

const TIMEOUT: Duration = Duration::from_secs(2);
/// A load balancer gives different ids within this many connections, unless it sticks to one member.
const ATTEMPTS: usize = 8;
/// A Kubernetes node can have an address for each Service.
const MAX_OWN_ADDRESSES: usize = 16;
/// Debian resolves the host's own name to 127.0.1.1.
const LOOPBACK: [IpAddr; 3] =
    [IpAddr::V4(Ipv4Addr::LOCALHOST), IpAddr::V4(Ipv4Addr::new(127, 0, 1, 1)), IpAddr::V6(Ipv6Addr::LOCALHOST)];

pub(crate) struct EndpointFinder<'a> {
    ns: &'a NetNs,
    /// The addresses of this namespace, and those in the user's URL.
    hosts: BTreeSet<IpAddr>,
    /// The port in the user's URL.
    port: Option<u16>,
}

pub(crate) struct ClientEndpoints {
    pub(crate) all: BTreeSet<SocketAddr>,
    /// The one to give to a client.
    pub(crate) preferred: SocketAddr,
    /// The name to use for it, if the member's certificate lacks its address.
    pub(crate) host_name: Option<String>,
}

#[derive(PartialEq)]
enum Server {
    Member,
    WithoutHttp,
    OtherOrNone,
}

impl<'a> EndpointFinder<'a> {
    /// `contact` is the `HOST:PORT` in the user's URL.
    pub(crate) fn new(ns: &'a NetNs, contact: Option<&str>) -> Result<Self> {
        let mut finder = Self { ns, hosts: LOOPBACK.into(), port: None };
        finder.hosts.extend(node_facts("", ns)?.detected().into_iter().take(MAX_OWN_ADDRESSES));
        if let Some((host, port)) = contact.and_then(parse_endpoint) {
            finder.hosts.extend(finder.resolve(host));
            finder.port = Some(port);
        }
        Ok(finder)
    }

    /// Adds to the `known` endpoints of the member.
    pub(crate) fn complete(&self, member: &EtcdMember, known: &ClientEndpoints) -> Result<ClientEndpoints> {
        let entry = member.list_entry()?;
        let advertised: Vec<_> = entry.client_urls.iter().filter_map(|url| parse_endpoint(url)).collect();
        // A server that is not yet known to be the member gets no password.
        let mut access = Access { credentials: None, ..member.cluster.access(&member.node.name)? };
        let mut names: Vec<_> = advertised.iter().map(|(host, _)| (*host).to_owned()).collect();
        names.append(&mut access.server_names);
        names.push(known.preferred.ip().to_string());
        names.push(member.node.name.clone());
        access.server_names = names;

        let mut member_hosts: BTreeSet<_> = known.all.iter().map(SocketAddr::ip).collect();
        let advertised_hosts = advertised.iter().flat_map(|(host, _)| self.resolve(host));
        member_hosts.extend(advertised_hosts.filter(|ip| !ip.is_loopback()));
        let mut ports: BTreeSet<_> = known.all.iter().map(SocketAddr::port).chain(self.port).collect();
        ports.extend(advertised.iter().map(|(_, port)| port));
        let servers = self.identify_all(&(&member_hosts | &self.hosts), &ports, &entry.id, &access)?;

        let mut all = known.all.clone();
        for (address, _) in servers.iter().filter(|(_, server)| **server == Server::Member) {
            all.insert(*address);
            member_hosts.insert(address.ip());
        }
        let mut only_grpc = Vec::new();
        for (address, _) in servers.iter().filter(|(_, server)| **server == Server::WithoutHttp) {
            let is_advertised = advertised.iter().any(|(_, port)| *port == address.port());
            if is_advertised && address.port() != known.preferred.port() && member_hosts.contains(&address.ip()) {
                all.insert(*address);
                only_grpc.push(*address);
            }
        }

        let preferred = only_grpc.into_iter().min_by_key(preference).unwrap_or(known.preferred);
        let host_name = self.name_in_certificate(preferred, &all, &access)?;
        Ok(ClientEndpoints { all, preferred, host_name })
    }

    fn identify_all(
        &self,
        hosts: &BTreeSet<IpAddr>,
        ports: &BTreeSet<u16>,
        id: &str,
        access: &Access,
    ) -> Result<BTreeMap<SocketAddr, Server>> {
        let mut tasks = Vec::new();
        for host in hosts {
            for port in ports {
                let address = SocketAddr::new(*host, *port);
                tasks.push(move || Ok((address, self.ns.run(|| identify(address, id, access))?)));
            }
        }
        at_once(tasks).into_iter().collect()
    }

    /// A name counts only if it leads to no other member.
    fn name_in_certificate(
        &self,
        preferred: SocketAddr,
        all: &BTreeSet<SocketAddr>,
        access: &Access,
    ) -> Result<Option<String>> {
        if access.tls.is_none() || self.ns.run(|| is_certified(preferred, None, access))? {
            return Ok(None);
        }
        for name in access.server_names.iter().filter(|name| name.parse::<IpAddr>().is_err()) {
            if !self.ns.run(|| is_certified(preferred, Some(name), access))? {
                continue;
            }
            let mut hosts = self.resolve(name);
            hosts.retain(|ip| ip.is_ipv4() == preferred.is_ipv4());
            if !hosts.is_empty() && hosts.iter().all(|ip| all.contains(&SocketAddr::new(*ip, preferred.port()))) {
                return Ok(Some(name.clone()));
            }
        }
        Ok(None)
    }

    /// Empty for a wildcard, and for a name that does not resolve here.
    fn resolve(&self, host: &str) -> Vec<IpAddr> {
        let Ok(peer) = host.parse() else { return Vec::new() };
        let found = look_up_host(self.ns, &peer).unwrap_or_default();
        found.iter().map(|peer| peer.net.addr()).filter(|ip| !ip.is_unspecified()).collect()
    }
}

impl ClientEndpoints {
    /// `None` if there are no addresses.
    pub(crate) fn new(addresses: &[SocketAddr]) -> Option<Self> {
        let preferred = addresses.iter().copied().min_by_key(preference)?;
        Some(Self { all: addresses.iter().copied().collect(), preferred, host_name: None })
    }

    /// The `HOST:PORT` to give to a client.
    pub(crate) fn authority(&self) -> String {
        match &self.host_name {
            Some(name) => format!("{name}:{}", self.preferred.port()),
            None => self.preferred.to_string(),
        }
    }
}

fn preference(address: &SocketAddr) -> (bool, bool) {
    (address.is_ipv6(), address.ip().is_loopback())
}

fn identify(address: SocketAddr, id: &str, access: &Access) -> Server {
    for _ in 0..ATTEMPTS {
        let mut reply = id_at(address, access);
        if access.tls.is_some() && matches!(reply, Err(QueryError::Tls(_) | QueryError::Closed(_))) {
            // A member may serve plain HTTP on loopback.
            reply = id_at(address, &Access::default()).or(reply);
        }
        match reply {
            Ok(found) if found == id => {}
            Err(QueryError::Closed(_) | QueryError::Unexpected(_)) => return Server::WithoutHttp,
            _ => return Server::OtherOrNone,
        }
    }
    Server::Member
}

/// Whether the certificate at `address` is valid for that address or for `name`.
fn is_certified(address: SocketAddr, name: Option<&String>, access: &Access) -> bool {
    let access = Access { server_names: name.cloned().into_iter().collect(), ..access.clone() };
    !matches!(id_at(address, &access), Err(QueryError::Tls(_)))
}

fn id_at(address: SocketAddr, access: &Access) -> Result<String, QueryError> {
    let endpoint =
        Endpoint { name: "", address, access, timeout: TIMEOUT, server_ns: None, evidence: Evidence::Passive };
    Ok(Client::new(&endpoint).status()?.id)
}
