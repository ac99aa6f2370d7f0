//! The members of a running etcd cluster, for `etcd://HOST:PORT`.

mod routes;

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::OnceLock;
use std::time::Duration;

use anyhow::{Context, Error, Result, bail, ensure};

pub(crate) use self::routes::EtcdRoutes;
use super::lab::look_up_host;
use crate::cluster::check::etcd::{Client, Member, Status};
use crate::cluster::check::{Access, Check, Endpoint, Evidence, TlsFiles, first_to_accept};
use crate::cluster::node::{Listing, Node};
use crate::error::all_of;
use crate::fault::{Members, parse_endpoint};
use crate::inject::node_facts;
use crate::linux::netns::NetNs;
use crate::linux::thread::at_once;

const LIST_TIMEOUT: Duration = Duration::from_secs(5);
/// For the members other than the one in the URL, which may be down.
const STATUS_TIMEOUT: Duration = Duration::from_secs(1);

static CALLERS_ACCESS: OnceLock<Access> = OnceLock::new();

/// A member list, and the namespace from which it was read.
pub(crate) struct EtcdCluster {
    ns: NetNs,
    own_addresses: Vec<IpAddr>,
    access: Access,
    /// The `HOST:PORT` in the URL, and the status of the member there.
    contact: Url,
    contact_status: Status,
    members: Vec<Member>,
}

#[derive(Clone, PartialEq, Eq)]
struct Url {
    host: String,
    port: u16,
}

impl Url {
    fn parse(url: &str) -> Result<Self> {
        let (host, port) = parse_endpoint(url).with_context(|| format!("invalid URL {url:?}: expected HOST:PORT"))?;
        Ok(Self { host: host.to_owned(), port })
    }

    fn is_wildcard(&self) -> bool {
        self.host.parse().is_ok_and(|ip: IpAddr| ip.is_unspecified())
    }

    /// Whether the URL means something else on every host.
    fn is_host_local(&self) -> bool {
        self.is_wildcard() || self.host == "localhost" || self.host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
    }

    fn resolve(&self, ns: &NetNs) -> Result<Vec<SocketAddr>> {
        if self.is_wildcard() {
            return Ok(vec![(Ipv4Addr::LOCALHOST, self.port).into()]);
        }
        let targets = look_up_host(ns, &self.host.parse().map_err(Error::msg)?)?;
        Ok(targets.iter().map(|target| SocketAddr::new(target.net.addr(), self.port)).collect())
    }
}

impl EtcdCluster {
    /// The certificates and credentials for all `etcd://` URLs of this process.
    pub(crate) fn access() -> Result<Access> {
        if let Some(access) = CALLERS_ACCESS.get() {
            return Ok(access.clone());
        }
        let tls = TlsFiles::for_etcd_urls().read()?;
        let credentials = Check::Etcd.driver().credentials_from_env();
        Ok(Access { tls, credentials, ..Access::default() })
    }

    /// Makes a session use the [`access`](Self::access) of its caller. Only the first call has an effect.
    pub(crate) fn use_access(access: Access) {
        let _ = CALLERS_ACCESS.set(access);
    }

    /// Reads the member list from the member at `contact`.
    pub(crate) fn discover(ns: &NetNs, contact: &str) -> Result<Self> {
        let url = Url::parse(contact)?;
        let access = Access { server_names: vec![url.host.clone()], ..Self::access()? };
        let (members, contact_status) = list_members(ns, &url, &access, LIST_TIMEOUT)
            .with_context(|| format!("cannot list the etcd members at {contact}"))?;
        let own_addresses = node_facts("", ns)?.detected();
        Ok(Self { ns: ns.try_clone()?, own_addresses, access, contact: url, contact_status, members })
    }

    /// Reads the member list from the first of `contacts` that responds. All that respond must be in the same cluster.
    pub(crate) fn discover_any(ns: &NetNs, contacts: &[&str]) -> Result<Self> {
        let results = at_once(contacts.iter().map(|contact| || Self::discover(ns, contact)).collect());
        let mut found = Vec::new();
        let mut errors = Vec::new();
        for (contact, result) in contacts.iter().zip(results) {
            match result {
                Ok(cluster) => found.push((contact, cluster)),
                Err(error) => errors.push(error),
            }
        }
        let mut found = found.into_iter();
        let Some((first_contact, first)) = found.next() else {
            return Err(all_of(errors).err().context("no etcd endpoint was given")?);
        };
        for (contact, other) in found {
            ensure!(
                first.is_same_cluster(&other.members, &other.contact_status),
                "{first_contact} and {contact} belong to different etcd clusters; check one cluster at a time"
            );
        }
        Ok(first)
    }

    /// Reads the member list again. Keeps the last list if the contact is down, since the other members may be up.
    pub(crate) fn refresh(&mut self, timeout: Duration) {
        match list_members(&self.ns, &self.contact, &self.access, timeout) {
            Ok((members, status)) if self.is_same_cluster(&members, &status) => {
                self.members = members;
                self.contact_status = status;
            }
            Ok(_) => log::debug!("ignoring the member list of a different etcd cluster"),
            Err(error) => log::debug!("cannot refresh the etcd member list: {error:#}"),
        }
    }

    /// Without cluster ids, a member other than the contact must match, because a wiped contact keeps its member id.
    fn is_same_cluster(&self, listed: &[Member], status: &Status) -> bool {
        if let (Some(known), Some(reported)) = (&self.contact_status.cluster_id, &status.cluster_id) {
            return known == reported;
        }
        let mut others = self.members.iter().filter(|member| member.id != self.contact_status.id);
        self.members.len() == 1 || others.any(|other| listed.iter().any(|member| member.id == other.id))
    }

    /// The ids of the selected members.
    pub(crate) fn select(&self, which: Members) -> Result<Vec<String>> {
        let mut ids: Vec<_> = self.members.iter().map(|member| member.id.clone()).collect();
        match which {
            Members::All => {}
            Members::Leader | Members::Followers => {
                let leader = self.leader()?;
                ids.retain(|id| (*id == leader) == (which == Members::Leader));
            }
            Members::Others => ids.retain(|id| *id != self.contact_status.id),
        }
        ensure!(!ids.is_empty(), "no etcd member matches");
        Ok(ids)
    }

    /// Resolves the advertised URLs. Returns the members with these ids, and the others.
    pub(crate) fn nodes(&self, ids: &[String]) -> (Vec<Node>, Vec<Node>) {
        let (selected, others): (Vec<_>, Vec<_>) = self.members.iter().partition(|member| ids.contains(&member.id));
        [selected, others].map(|members| members.into_iter().map(|member| self.node(member)).collect()).into()
    }

    /// If the contact does not name the leader, exactly one member must claim the role.
    fn leader(&self) -> Result<String> {
        if let Some(leader) = &self.contact_status.leader {
            return Ok(leader.clone());
        }
        let claim = |member: &Member| -> Result<Option<String>> {
            let node = self.node(member);
            Ok(self.status_at(&node.client_addresses(), &node.access)?.leader.filter(|leader| *leader == member.id))
        };
        let claims = at_once(self.members.iter().map(|member| || claim(member)).collect());
        match &claims.into_iter().flatten().flatten().collect::<Vec<_>>()[..] {
            [leader] => Ok(leader.clone()),
            _ => bail!("the etcd cluster has no leader"),
        }
    }

    fn status_at(&self, addresses: &[SocketAddr], access: &Access) -> Result<Status> {
        let query = || {
            let address = first_to_accept(addresses, STATUS_TIMEOUT)?;
            Client::new(&Endpoint {
                name: "",
                address,
                access,
                timeout: STATUS_TIMEOUT,
                server_ns: None,
                evidence: Evidence::Active,
            })
            .status()
        };
        Ok(self.ns.run(query)??)
    }

    fn node(&self, member: &Member) -> Node {
        let urls = member.client_urls.iter().chain(&member.peer_urls).filter_map(|url| Url::parse(url).ok());
        let server_names = urls.chain([self.contact.clone()]).map(|url| url.host).collect();
        let access = Access { server_names, ..self.access.clone() };
        let listing = self.listing(member, &access).unwrap_or_else(|error| Listing {
            id: member.id.clone(),
            error: Some(format!("{error:#}")),
            ..Listing::default()
        });
        let mut addresses: Vec<_> =
            listing.client_addresses.iter().chain(&listing.peer_addresses).map(SocketAddr::ip).collect();
        addresses.sort();
        addresses.dedup();
        // Loopback belongs to the caller, unless the whole cluster runs on it.
        if !addresses.iter().all(IpAddr::is_loopback) {
            addresses.retain(|address| !address.is_loopback());
        }
        Node {
            addresses,
            access,
            client_port: listing.client_addresses.first().map(SocketAddr::port),
            peer_port: listing.peer_addresses.first().map(SocketAddr::port),
            voter: Some(!member.is_learner),
            listing: Some(listing),
            ..Node::new(sanitize(&member.name), None, Some(Check::Etcd))
        }
    }

    fn listing(&self, member: &Member, access: &Access) -> Result<Listing> {
        let parse = |urls: &[String]| urls.iter().map(|url| Url::parse(url)).collect::<Result<Vec<_>>>();
        let client_urls = parse(&member.client_urls)?;
        let peer_urls = parse(&member.peer_urls)?;
        // Members that advertise only local URLs are all on the contact's host.
        let public = peer_urls.iter().chain(&client_urls).find(|url| !url.is_host_local()).unwrap_or(&self.contact);
        let host: Vec<_> = public.resolve(&self.ns)?.iter().map(SocketAddr::ip).collect();
        let is_here = host.iter().any(|ip| ip.is_loopback() || self.own_addresses.contains(ip));

        let resolve = |urls: &[Url], leads_to_member: &dyn Fn(&[SocketAddr]) -> bool| -> Result<Vec<SocketAddr>> {
            let mut addresses = Vec::new();
            for url in urls {
                let advertised = url.resolve(&self.ns)?;
                if !url.is_host_local() || leads_to_member(&advertised) {
                    addresses.extend(advertised);
                }
                if urls.iter().all(Url::is_host_local) {
                    addresses
                        .extend(host.iter().filter(|ip| !ip.is_loopback()).map(|ip| SocketAddr::new(*ip, url.port)));
                }
            }
            Ok(addresses)
        };
        // A container may publish its client port on our loopback.
        let has_id =
            |addresses: &[SocketAddr]| self.status_at(addresses, access).is_ok_and(|status| status.id == member.id);
        Ok(Listing {
            id: member.id.clone(),
            cluster_id: self.contact_status.cluster_id.clone(),
            client_addresses: resolve(&client_urls, &|addresses| is_here || has_id(addresses))?,
            peer_addresses: resolve(&peer_urls, &|_| is_here)?,
            is_guessed: client_urls.iter().all(Url::is_host_local),
            error: None,
        })
    }
}

/// Returns the member list and the status of the member at `contact`.
fn list_members(ns: &NetNs, contact: &Url, access: &Access, timeout: Duration) -> Result<(Vec<Member>, Status)> {
    ns.run(|| {
        let address = first_to_accept(&contact.resolve(ns)?, timeout)?;
        let endpoint =
            Endpoint { name: &contact.host, address, access, timeout, server_ns: None, evidence: Evidence::Active };
        let mut client = Client::new(&endpoint);
        let status = client.status()?;
        Ok((client.members(&status.id)?, status))
    })?
}

/// Makes a name from the server safe for nftables comments and terminals.
fn sanitize(name: &str) -> String {
    let plain = |c: char| if c.is_ascii_alphanumeric() || "-_.".contains(c) { c } else { '_' };
    let name = if name.is_empty() { "unnamed" } else { name };
    name.chars().take(60).map(plain).collect()
}
