//! Reads the NAT configuration of a namespace, from nftables and from iptables-legacy. The same listings show whether
//! other programs filter packets before routing.

mod destinations;

use std::collections::HashSet;
use std::io;
use std::os::fd::AsRawFd;

use anyhow::{Context, Result};
use socket2::{Domain, Socket, Type};

use super::nft::Nft;
use crate::linux::netns::NetNs;
use crate::linux::xtables::legacy_tables;
use crate::nft::Family;
use crate::nft::encode::{ChainInfo, parse_chain, request_chains_in, request_rules};

/// `IPT_SO_GET_INFO` and `IPT_SO_GET_ENTRIES`. IPv6 uses the same numbers and layouts.
const GET_INFO: i32 = 64;
const GET_ENTRIES: i32 = 65;
/// The size of `struct ipt_getinfo`, whose last field is the size of the table.
const INFO_SIZE: usize = 84;
/// The size of `struct ipt_get_entries`, in which the size of the table follows the name.
const ENTRIES_HEADER: usize = 40;
const NAME_SIZE: usize = 32;
/// `NF_INET_PRE_ROUTING`.
const PREROUTING_HOOK: u32 = 0;
const OWN_TABLE_PREFIX: &str = "playdead-";

/// The rules of every table that has a NAT chain, in the kernel's binary formats.
#[derive(Default)]
pub struct NatRules {
    has_tables: bool,
    has_prerouting_filter: bool,
    rules: Vec<Vec<u8>>,
}

impl NatRules {
    /// Reads the nftables tables of these families, and the `nat` tables of iptables-legacy.
    ///
    /// # Errors
    /// Fails if the namespace cannot be entered or the rules cannot be listed.
    pub fn read(ns: &NetNs, nft: &Nft, families: &[Family]) -> Result<Self> {
        let mut found = Self::default();
        for family in families {
            let chains = nft.list(&request_chains_in(*family), parse_chain)?;
            found.has_prerouting_filter |= chains.iter().any(|chain| is_foreign_prerouting_filter(*family, chain));
            let nat_chains =
                chains.into_iter().filter(|chain| chain.hook.as_ref().is_some_and(|hook| hook.chain_type == "nat"));
            for table in nat_chains.map(|chain| chain.table).collect::<HashSet<_>>() {
                found.has_tables = true;
                found.rules.extend(nft.dump(&request_rules(*family, &table))?);
            }
        }
        let legacy = legacy_tables(ns)?.unwrap_or_default();
        found.has_prerouting_filter |= legacy.iter().any(|name| name.ends_with(":raw") || name.ends_with(":mangle"));
        for (table, domain, level) in
            [("ip:nat", Domain::IPV4, libc::SOL_IP), ("ip6:nat", Domain::IPV6, libc::SOL_IPV6)]
        {
            if legacy.iter().any(|name| name == table) {
                found.has_tables = true;
                let entries = ns.run(|| legacy_entries(domain, level))?;
                found.rules.push(entries.context("cannot read the nat table of iptables-legacy")?);
            }
        }
        Ok(found)
    }

    /// Whether the namespace has a NAT chain, even an empty one.
    pub fn exist(&self) -> bool {
        self.has_tables
    }

    /// Whether another program's chain can drop IP packets in the prerouting hook.
    pub fn has_prerouting_filter(&self) -> bool {
        self.has_prerouting_filter
    }

    /// Whether a rule has the nftables `redirect` statement or the iptables `REDIRECT` target.
    pub fn redirect(&self) -> bool {
        self.contain(b"redir\0") || self.contain(b"REDIRECT\0")
    }

    fn contain(&self, bytes: &[u8]) -> bool {
        self.rules.iter().any(|rule| rule.windows(bytes.len()).any(|window| window == bytes))
    }
}

fn is_foreign_prerouting_filter(family: Family, chain: &ChainInfo) -> bool {
    let is_ip = matches!(family, Family::Ip | Family::Ip6 | Family::Inet);
    let is_prerouting = chain.hook.as_ref().is_some_and(|hook| hook.number == PREROUTING_HOOK);
    is_ip && is_prerouting && !chain.table.starts_with(OWN_TABLE_PREFIX)
}

/// Reads the `nat` table of the current namespace.
fn legacy_entries(domain: Domain, level: i32) -> io::Result<Vec<u8>> {
    let socket = Socket::new(domain, Type::DGRAM, None)?;
    let request = |size: usize| {
        let mut buffer = b"nat".to_vec();
        buffer.resize(size, 0);
        buffer
    };
    loop {
        let mut info = request(INFO_SIZE);
        get_option(&socket, level, GET_INFO, &mut info)?;
        let size = *info.last_chunk::<4>().unwrap_or(&[0; 4]);
        let mut entries = request(ENTRIES_HEADER + u32::from_ne_bytes(size) as usize);
        entries[NAME_SIZE..NAME_SIZE + size.len()].copy_from_slice(&size);
        match get_option(&socket, level, GET_ENTRIES, &mut entries) {
            // The table changed size between the two requests.
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            result => return result.map(|()| entries),
        }
    }
}

#[expect(unsafe_code, reason = "nix has no getsockopt whose buffer is both request and reply")]
fn get_option(socket: &Socket, level: i32, option: i32, buffer: &mut [u8]) -> io::Result<()> {
    let mut length = libc::socklen_t::try_from(buffer.len()).map_err(io::Error::other)?;
    // SAFETY: the kernel accesses at most `length` bytes, which is the size of `buffer`.
    let result =
        unsafe { libc::getsockopt(socket.as_raw_fd(), level, option, buffer.as_mut_ptr().cast(), &raw mut length) };
    if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}
