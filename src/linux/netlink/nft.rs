//! The socket to `nf_tables` of one namespace: sends transactions, reads dumps.

use std::os::fd::{AsFd, AsRawFd};
use std::sync::Mutex;
use std::time::Instant;

use anyhow::{Context, Result, anyhow, bail};
use derive_more::Display;
use nix::errno::Errno;
use nix::sys::socket::{NetlinkAddr, SockProtocol, getsockname};
use nix::sys::stat::fstat;

use super::close::close_in_background;
use super::table_cache::TableCache;
use super::{DATAGRAM, Message, NetlinkSocket, status};
use crate::error::Missing;
use crate::linux::netns::NetNs;
use crate::linux::process::netfilter_socket;
use crate::linux::remedy;
use crate::linux::rights::Capability;
use crate::linux::thread::lock;
use crate::nft::encode::netlink::u32_at;
use crate::nft::encode::{Finalized, Sent, parse_generation, request_generation};
use crate::nft::index::TableIndex;

/// An open connection to `nf_tables`. When it is closed, the kernel deletes the tables that it created with the owner
/// flag.
#[derive(Debug)]
pub struct Nft {
    socket: NetlinkSocket,
    tables: Mutex<TableCache>,
}

/// The kernel's reply to a transaction was lost, e.g. to a full socket buffer (`ENOBUFS`). The transaction may have
/// been committed or refused.
#[derive(Debug, Display)]
#[display("lost the kernel's reply to an nftables transaction ({_0:?}); check `playdead status`")]
pub struct Unanswered(Errno);

impl std::error::Error for Unanswered {}

/// The kernel refused a transaction, and applied none of it.
#[derive(Debug, Display)]
#[display("{}", self.explain())]
pub struct Refused {
    /// The kernel's reason.
    pub errno: Errno,
    /// What it refused, as nft text.
    pub what: String,
}

impl std::error::Error for Refused {}

impl Refused {
    /// Returns the refusal that the kernel sends for a missing table.
    pub fn missing_table(table: &str) -> Self {
        Self { errno: Errno::ENOENT, what: format!("table {table}") }
    }

    /// Whether a concurrent process caused the refusal: a new table already exists, an object to delete or fill is
    /// missing, or another process now owns the table. EPERM for a table means the last, because a process without
    /// privileges cannot even begin a batch.
    pub fn is_race(&self) -> bool {
        let about = |kinds: &[&str]| kinds.iter().any(|kind| self.what.starts_with(kind));
        match self.errno {
            Errno::EEXIST | Errno::EPERM => about(&["table ", "delete table ", "flush table "]),
            Errno::ENOENT => about(&["table ", "delete table ", "flush table ", "flush set ", "elements of set "]),
            // The ruleset has changed since the transaction was prepared.
            Errno::ERESTART => true,
            _ => false,
        }
    }

    /// Whether privileges or kernel support are missing.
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

    /// Converts the refusal to an error, which is [`Missing`] if privileges or kernel support are missing.
    pub fn into_error(self) -> anyhow::Error {
        if self.is_missing() && !self.is_race() { self.explain().into() } else { self.into() }
    }

    fn explain(&self) -> Missing {
        let refusal = format!("the kernel refused {}: {} ({:?})", self.what, self.errno.desc(), self.errno);
        let wants = |part: &str| self.what.contains(part);
        let module = match self.errno {
            Errno::EPERM => {
                let problem = format!("{refusal}; changing nftables rules needs CAP_NET_ADMIN");
                let alternative = ", or `unshare -rn` and `ip link set lo up` for a private network";
                return remedy::denied_with(problem, Capability::NetAdmin, alternative);
            }
            Errno::ENOENT | Errno::EOPNOTSUPP | Errno::EAFNOSUPPORT => {
                if wants("reject") {
                    "the nft_reject module for this table's family"
                } else if wants("dup to") {
                    "the modules nft_dup_ipv4 and nft_dup_ipv6 (CONFIG_NFT_DUP_IPV4 and _IPV6)"
                } else if wants("fib ") {
                    "the module nft_fib_inet (CONFIG_NFT_FIB_INET)"
                } else if wants("numgen") {
                    "the module nft_numgen (CONFIG_NFT_NUMGEN)"
                } else if wants("jhash") {
                    "the module nft_hash (CONFIG_NFT_HASH)"
                } else if wants("counter") {
                    "named counters (CONFIG_NFT_OBJREF, built in from Linux 5.0 on)"
                } else {
                    "an nf_tables feature (CONFIG_NF_TABLES and its families, Linux 5.10 or later)"
                }
            }
            _ => return Missing::new(refusal),
        };
        Missing::new(format!(
            "{refusal}; the kernel may lack {module}; load the module with modprobe on the host; if it is missing, \
             install the distribution's extra kernel modules, or reboot after a kernel upgrade"
        ))
    }
}

/// Whether a concurrent process caused the error. See [`Refused::is_race`].
pub fn is_race(error: &anyhow::Error) -> bool {
    error.chain().any(|cause| cause.downcast_ref::<Refused>().is_some_and(Refused::is_race))
}

impl Nft {
    /// Opens a socket, which stays in that namespace.
    pub fn open(ns: &NetNs) -> Result<Self> {
        let socket = NetlinkSocket::open(ns, SockProtocol::NetlinkNetFilter)?;
        Ok(Self { socket, tables: Mutex::default() })
    }

    /// Like [`open`](Self::open), with a deadline for dumps.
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

    /// Sets or removes the deadline for dumps. After a timeout, the socket is unusable.
    pub fn read_until(&self, deadline: Option<Instant>) {
        *self.socket.take_turn() = deadline;
    }

    /// The socket's netlink port, which the kernel reports as the owner of its tables.
    pub fn port(&self) -> Result<u32> {
        let name: NetlinkAddr =
            getsockname(self.socket.fd.as_raw_fd()).context("cannot read the netlink socket's address")?;
        Ok(name.pid())
    }

    /// Its port and inode.
    pub fn socket_id(&self) -> Result<(u32, u32)> {
        Ok((self.port()?, u32::try_from(fstat(&self.socket.fd)?.st_ino)?))
    }

    /// The socket's namespace. Needs `CAP_NET_ADMIN`.
    pub(crate) fn namespace(&self) -> Result<NetNs> {
        NetNs::of_socket(self.socket.fd.as_fd())
    }

    /// Whether a socket with this [`socket_id`](Self::socket_id) is open in the same namespace.
    pub fn has_sibling(&self, (port, inode): (u32, u32)) -> Result<bool> {
        Ok(netfilter_socket(&self.namespace()?, port)? == Some(inode))
    }

    /// Commits a transaction atomically.
    pub fn commit(&self, batch: &Finalized) -> Result<()> {
        // Another thread must not fill the cache between the commit and its record.
        let mut tables = lock(&self.tables);
        if let Some(refused) = self.transact(batch)?.into_iter().next() {
            return Err(refused.into_error());
        }
        tables.record_commit(&batch.changed_tables);
        Ok(())
    }

    /// Queries the index of the namespace's tables. They are listed again only if [`TableCache`] cannot account for
    /// every commit since the last query.
    pub(crate) fn query_index<T>(&self, query: impl FnOnce(&TableIndex) -> T) -> Result<T> {
        let mut tables = lock(&self.tables);
        tables.refresh(self.generation()?, |request| self.dump(request)).map(query)
    }

    /// Whether [`query_index`](Self::query_index) would not have to list the tables.
    pub(crate) fn has_current_index(&self) -> Result<bool> {
        let generation = self.generation()?;
        Ok(lock(&self.tables).is_current(generation))
    }

    /// Sends a transaction from [`finalize_dry`](crate::nft::encode::Builder::finalize_dry), which the kernel validates
    /// without applying it. Returns the first real refusal.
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
        self.grow_buffers(batch.bytes.len());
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

    /// The kernel needs the whole batch in one send. Exceeding the system's buffer limits needs `CAP_NET_ADMIN` in the
    /// initial user namespace.
    fn grow_buffers(&self, length: usize) {
        let fd = &self.socket.fd;
        let size = length * 2 + DATAGRAM;
        let _ = crate::linux::set_send_buffer(fd, size);
        let _ = crate::linux::set_receive_buffer(fd, size);
    }

    /// Reads until the last message is acknowledged. An error about the whole batch has the sequence number of its
    /// begin message. If there are several errors, the first is the cause.
    fn read_refusals(&self, sent: &Sent) -> Result<Vec<Refused>> {
        let mut refusals = Vec::new();
        let record = |message: &[u8]| {
            let status = status(message)?;
            let sequence = u32_at(message, 8)?;
            if let Err(errno) = status {
                refusals.push(Refused { errno, what: sent.meaning(sequence).into() });
            }
            let is_last = sequence == sent.last || (status.is_err() && sequence == 0);
            is_last.then_some(())
        };
        self.socket.receive_until(None, record).map_err(Unanswered)?;
        Ok(refusals)
    }

    /// Returns the current generation of the ruleset.
    pub fn generation(&self) -> Result<u32> {
        let answer = self.dump(&request_generation())?;
        answer.iter().find_map(|message| parse_generation(message)).context("nf_tables returned no ruleset generation")
    }

    /// Returns the messages of the kernel's reply. Empty if the table or set has just been deleted.
    pub fn dump(&self, request: &[u8]) -> Result<Vec<Message>> {
        self.list(request, |message| Some(message.to_vec()))
    }

    /// Like [`dump`](Self::dump), but keeps only what `parse` returns for each message.
    pub(crate) fn list<T>(&self, request: &[u8], parse: fn(&[u8]) -> Option<T>) -> Result<Vec<T>> {
        match self.socket.request_parsed(request, parse) {
            Ok(answer) => Ok(answer),
            Err(Errno::ENOENT) => Ok(Vec::new()),
            Err(Errno::EINTR) => bail!("cannot read the nftables ruleset: other processes keep changing it"),
            Err(Errno::ETIMEDOUT) => {
                bail!("timed out reading the nftables ruleset: it is too large or keeps changing")
            }
            Err(Errno::EPERM) => {
                bail!(remedy::denied("reading nftables rules needs CAP_NET_ADMIN", Capability::NetAdmin))
            }
            Err(errno) => Err(errno).context("cannot read the nftables ruleset"),
        }
    }
}
