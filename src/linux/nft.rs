//! The socket to `nf_tables` of one namespace: sends transactions, reads dumps.

use std::fmt;
use std::os::fd::{AsFd, AsRawFd};
use std::time::Instant;

use anyhow::{Context, Result, anyhow, bail};
use nix::errno::Errno;
use nix::sys::socket::{NetlinkAddr, SockProtocol, getsockname};
use nix::sys::stat::fstat;

use super::close::close_in_background;
use super::netlink::{DATAGRAM, Message, NetlinkSocket, status};
use super::netns::NetNs;
use super::process::netfilter_socket;
use crate::error::Missing;
use crate::nft::encode::netlink::u32_at;
use crate::nft::encode::{Finalized, Sent, parse_generation, request_generation};

/// An open connection to `nf_tables`. Tables made with the owner flag are the kernel's to delete when it is closed.
#[derive(Debug)]
pub struct Nft {
    socket: NetlinkSocket,
}

/// The kernel's answer to a transaction was lost, as when its socket has no more room (`ENOBUFS`): it was done, or refused.
#[derive(Debug)]
pub struct Unanswered(Errno);

impl fmt::Display for Unanswered {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "lost the kernel's reply to an nftables transaction ({:?}); check `playdead status`", self.0)
    }
}

impl std::error::Error for Unanswered {}

/// The kernel refused a transaction: nothing of it was done.
#[derive(Debug)]
pub struct Refused {
    /// The kernel's reason.
    pub errno: Errno,
    /// What it refused, as nft text.
    pub what: String,
}

impl fmt::Display for Refused {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the kernel refused {}: {} ({:?}){}", self.what, self.errno.desc(), self.errno, self.hint())
    }
}

impl std::error::Error for Refused {}

impl Refused {
    /// What the kernel says when a table is missing.
    pub fn missing_table(table: &str) -> Self {
        Self { errno: Errno::ENOENT, what: format!("table {table}") }
    }

    /// Whether another process was faster: what was to be made is there, what was to be deleted or filled is missing, or
    /// it belongs to another process by now (EPERM for a table; who has no rights at all cannot begin a batch).
    pub fn is_race(&self) -> bool {
        let about = |kinds: &[&str]| kinds.iter().any(|kind| self.what.starts_with(kind));
        match self.errno {
            Errno::EEXIST | Errno::EPERM => about(&["table ", "delete table ", "flush table "]),
            Errno::ENOENT => about(&["table ", "delete table ", "flush table ", "flush set ", "elements of set "]),
            // Something has changed since what the transaction builds on was read.
            Errno::ERESTART => true,
            _ => false,
        }
    }

    /// Whether rights or a part of the kernel are missing.
    fn is_missing(&self) -> bool {
        matches!(
            self.errno,
            Errno::EPERM | Errno::EACCES | Errno::EOPNOTSUPP | Errno::EAFNOSUPPORT | Errno::EPROTONOSUPPORT
        ) || (self.errno == Errno::ENOENT && !self.what.starts_with("delete"))
    }

    /// Whether the kernel does not know a family, hook, expression or flag.
    pub fn is_unsupported(&self) -> bool {
        matches!(self.errno, Errno::EOPNOTSUPP | Errno::EAFNOSUPPORT | Errno::ENOENT | Errno::EINVAL)
    }

    /// As an error: [`Missing`] where rights or a part of the kernel are, itself otherwise.
    pub fn into_error(self) -> anyhow::Error {
        if self.is_missing() && !self.is_race() { Missing(self.to_string()).into() } else { self.into() }
    }

    fn hint(&self) -> String {
        let wants = |part: &str| self.what.contains(part);
        let module = match self.errno {
            Errno::EPERM => {
                return "; changing nftables rules needs CAP_NET_ADMIN; use sudo, or `unshare -rn` and \
                        `ip link set lo up` for a private network"
                    .into();
            }
            Errno::ENOENT | Errno::EOPNOTSUPP | Errno::EAFNOSUPPORT => match () {
                () if wants("reject") => "the nft_reject module for this table's family",
                () if wants("dup to") => "the modules nft_dup_ipv4 and nft_dup_ipv6 (CONFIG_NFT_DUP_IPV4 and _IPV6)",
                () if wants("fib ") => "the module nft_fib_inet (CONFIG_NFT_FIB_INET)",
                () if wants("numgen") => "the module nft_numgen (CONFIG_NFT_NUMGEN)",
                () if wants("jhash") => "the module nft_hash (CONFIG_NFT_HASH)",
                () if wants("counter") => "named counters (CONFIG_NFT_OBJREF, built in from Linux 5.0 on)",
                () => "an nf_tables feature (CONFIG_NF_TABLES and its families)",
            },
            _ => return String::new(),
        };
        format!("; the kernel may lack {module}")
    }
}

/// Whether the cause of an error is that another process was faster: [`Refused::is_race`].
pub fn is_race(error: &anyhow::Error) -> bool {
    error.chain().any(|cause| cause.downcast_ref::<Refused>().is_some_and(Refused::is_race))
}

impl Nft {
    /// Opens it in that namespace, where it stays.
    pub fn open(ns: &NetNs) -> Result<Self> {
        let socket = NetlinkSocket::open(ns, SockProtocol::NetlinkNetFilter)?;
        Ok(Self { socket })
    }

    /// The same, but lists have to be read by then.
    pub fn open_until(ns: &NetNs, deadline: Instant) -> Result<Self> {
        let nft = Self::open(ns)?;
        nft.read_until(Some(deadline));
        Ok(nft)
    }

    /// Closes the socket without waiting until the kernel has freed deleted rules. The socket must not own any tables.
    ///
    /// Use this only just before exiting: the kernel deletes the tables of whichever socket has the same port ID by
    /// then. Use it for only one namespace: background closes run one after another, and each blocks commits in its
    /// namespace, so a late one could delay one share of the next partition.
    pub fn close_in_background(self) {
        close_in_background(self.socket.fd);
    }

    /// Lists have to be read by then from now on; `None`: they may take any time. After a failure the socket is of no use.
    pub fn read_until(&self, deadline: Option<Instant>) {
        *self.socket.take_turn() = deadline;
    }

    /// Its netlink port: the owner of the tables that it makes with the owner flag.
    pub fn port(&self) -> Result<u32> {
        let name: NetlinkAddr =
            getsockname(self.socket.fd.as_raw_fd()).context("cannot read the netlink socket's address")?;
        Ok(name.pid())
    }

    /// Its port and inode.
    pub fn socket_id(&self) -> Result<(u32, u32)> {
        Ok((self.port()?, u32::try_from(fstat(&self.socket.fd)?.st_ino)?))
    }

    /// Whether a socket with this [`socket_id`](Self::socket_id) is open in the same namespace.
    pub fn has_sibling(&self, (port, inode): (u32, u32)) -> Result<bool> {
        Ok(netfilter_socket(&NetNs::of_socket(self.socket.fd.as_fd())?, port)? == Some(inode))
    }

    /// Sends a transaction: all of it is done, or nothing.
    pub fn commit(&self, batch: &Finalized) -> Result<()> {
        match self.transact(batch)?.into_iter().next() {
            None => Ok(()),
            Some(refused) => Err(refused.into_error()),
        }
    }

    /// Sends a transaction made by [`finalize_dry`](crate::nft::encode::Builder::finalize_dry): the kernel checks all
    /// of it and changes nothing. Gives the first real refusal.
    pub fn check(&self, batch: &Finalized) -> Result<Option<Refused>> {
        Ok(self.check_all(batch)?.into_iter().next())
    }

    /// Like [`check`](Self::check), but returns every refusal.
    pub fn check_all(&self, batch: &Finalized) -> Result<Vec<Refused>> {
        let mut refusals = self.transact(batch)?;
        refusals.retain(|refused| refused.what != batch.sent.meaning(batch.sent.last));
        Ok(refusals)
    }

    fn transact(&self, batch: &Finalized) -> Result<Vec<Refused>> {
        self.make_room(batch.bytes.len());
        let _turn = self.socket.take_turn();
        self.socket.send(&batch.bytes).map_err(|errno| match errno {
            Errno::EMSGSIZE => anyhow!(
                "nftables transaction of {} KiB exceeds net.core.wmem_max; raise that sysctl or use fewer peers",
                batch.bytes.len() / 1024
            ),
            errno => anyhow::Error::new(errno).context("cannot send to nf_tables"),
        })?;
        self.read_refusals(&batch.sent).inspect_err(|_| self.socket.discard_answers())
    }

    /// The kernel takes a batch in one piece. Forcing needs `CAP_NET_ADMIN` in the first user namespace.
    fn make_room(&self, length: usize) {
        let (fd, room) = (&self.socket.fd, length * 2 + DATAGRAM);
        let _ = super::set_send_buffer(fd, room);
        let _ = super::set_receive_buffer(fd, room);
    }

    /// Reads until the last message is answered. An error for the batch as a whole carries the number of its
    /// begin; of several errors the first is the cause.
    fn read_refusals(&self, sent: &Sent) -> Result<Vec<Refused>> {
        let mut refusals = Vec::new();
        let record = |message: &[u8]| {
            let (status, sequence) = (status(message)?, u32_at(message, 8)?);
            if let Err(errno) = status {
                refusals.push(Refused { errno, what: sent.meaning(sequence).into() });
            }
            (sequence == sent.last || (status.is_err() && sequence == 0)).then_some(())
        };
        self.socket.receive_until(None, record).map_err(Unanswered)?;
        Ok(refusals)
    }

    /// The generation of the ruleset now.
    pub fn generation(&self) -> Result<u32> {
        let answer = self.dump(&request_generation())?;
        answer.iter().find_map(|message| parse_generation(message)).context("nf_tables returned no ruleset generation")
    }

    /// The messages that the kernel answers a request with; none if its table or set has just been deleted.
    pub fn dump(&self, request: &[u8]) -> Result<Vec<Message>> {
        match self.socket.request(request) {
            Ok(answer) => Ok(answer),
            Err(Errno::ENOENT) => Ok(Vec::new()),
            Err(Errno::EINTR) => bail!("cannot read the nftables ruleset: other processes keep changing it"),
            Err(Errno::ETIMEDOUT) => {
                bail!("timed out reading the nftables ruleset: it is too large or keeps changing")
            }
            Err(Errno::EPERM) => Err(Missing("reading nftables rules needs CAP_NET_ADMIN; use sudo".into()).into()),
            Err(errno) => Err(errno).context("cannot read the nftables ruleset"),
        }
    }
}
