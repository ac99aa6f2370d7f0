//! Hands a request to a hidden subcommand that sudo starts.
//!
//! The request travels over a Unix socket, since sudo would filter an environment and log arguments. Any user can
//! connect to an abstract socket, and the request may hold secrets, so each side checks the other's user.

use std::io::{BufRead, BufReader, Write};
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixListener, UnixStream};
use std::process::{Child, Command};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use nix::sys::socket::{getsockopt, sockopt::PeerCredentials};
use nix::unistd::{Pid, Uid, User};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::linux::process::child::poll_until;
use crate::linux::process::credentials::Credentials;
use crate::linux::process::file_limit;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Serialize, Deserialize)]
struct Envelope<T> {
    request: T,
    soft_file_limit: u64,
}

/// The caller's side.
pub(super) struct Sent {
    /// Passes on the exit code.
    pub(super) sudo: Child,
    /// The process that sudo has started.
    pub(super) pid: Pid,
    pub(super) stream: UnixStream,
}

/// Root's side.
pub(super) struct Received<T> {
    pub(super) caller: User,
    pub(super) request: T,
    pub(super) reader: BufReader<UnixStream>,
}

/// Starts `sudo` with the name of the socket as its last argument.
pub(super) fn send(mut sudo: Command, request: &impl Serialize) -> Result<Sent> {
    let name = format!("playdead-sudo-{:016x}", fastrand::u64(..));
    let listener = UnixListener::bind_addr(&SocketAddr::from_abstract_name(&name)?)?;
    listener.set_nonblocking(true)?;
    let mut sudo = sudo.arg(name).spawn().context("cannot run sudo")?;

    let mut connected = None;
    poll_until(Instant::now() + CONNECT_TIMEOUT, || {
        connected = accept_root(&listener);
        connected.is_some() || !matches!(sudo.try_wait(), Ok(None))
    });
    let mut stream = connected.context("sudo did not start playdead")?;

    let pid = Pid::from_raw(getsockopt(&stream, PeerCredentials)?.pid());
    let envelope = Envelope { request, soft_file_limit: file_limit::of_caller()?.soft };
    stream.write_all((serde_json::to_string(&envelope)? + "\n").as_bytes())?;
    Ok(Sent { sudo, pid, stream })
}

fn accept_root(listener: &UnixListener) -> Option<UnixStream> {
    let (stream, _) = listener.accept().ok()?;
    let peer = getsockopt(&stream, PeerCredentials).ok()?;
    (peer.uid() == 0).then_some(stream)
}

/// Afterwards, programs that run as the caller get the groups, umask and limits of the calling process.
pub(super) fn receive<T: DeserializeOwned>(socket: &str, caller: Uid) -> Result<Received<T>> {
    let stream = UnixStream::connect_addr(&SocketAddr::from_abstract_name(socket)?);
    let stream = stream.context("cannot connect to the calling playdead")?;
    let peer = getsockopt(&stream, PeerCredentials)?;
    ensure!(peer.uid() == caller.as_raw(), "the socket does not belong to the user who called sudo");
    let caller = User::from_uid(caller)?.with_context(|| format!("no such user: {caller}"))?;

    let mut reader = BufReader::new(stream);
    let mut line = String::new();
    reader.read_line(&mut line)?;
    let Envelope { request, soft_file_limit } =
        serde_json::from_str(&line).context("invalid request from the calling playdead")?;
    Credentials::keep_those_of(peer, soft_file_limit)?;
    Ok(Received { caller, request, reader })
}
