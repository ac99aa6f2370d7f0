//! `playdead probe`.

use std::ffi::OsString;
use std::time::Duration;

use anyhow::{Result, bail};
use clap::Parser;

use super::common::{PlaceArgs, TlsArgs};
use crate::fault::observation::Probe;
use crate::fault::signature::Expect;
use crate::fault::time::{duration, pause};
use crate::fault::{Name, PeerSpec};
use crate::ops::ProbeRequest;
use crate::probe::{Keepalive, Request};

/// Look at peers as a client does: TCP connect and request, UDP, ping, and open connections.
#[derive(Debug, Clone, Parser)]
pub(crate) struct ProbeArgs {
    /// The peers, each with a port [default: those of the active faults].
    #[arg(value_name = "PEER:PORT")]
    pub(crate) peers: Vec<PeerSpec>,

    /// Check this active fault, by name; with PEER, only those of its peers [repeatable].
    #[arg(long, value_name = "NAME")]
    pub(crate) fault: Vec<Name>,

    /// Look at active faults from here: a lab node, or a network namespace by name or absolute path [repeatable;
    /// default: where the fault is].
    #[arg(long, value_name = "NAME|PATH")]
    pub(crate) from: Vec<String>,

    /// Also watch two connections that are opened first: one idle, one that sends.
    #[arg(long, requires = "peers", conflicts_with = "fault")]
    pub(crate) established: bool,

    /// How long each probe waits.
    #[arg(long, value_name = "D", default_value = "2s", value_parser = duration)]
    pub(crate) timeout: Duration,

    /// Exit with 3 unless the peer looks like this kind of failure, `unreachable:CODE`, or `alive`.
    #[arg(long, value_name = "KIND|alive", requires = "peers", conflicts_with = "fault")]
    pub(crate) expect: Option<Expect>,

    /// Send this on a TCP connection, instead of an HTTP GET of /health. \r, \n, \t, \0 and \\ are understood; empty:
    /// nothing.
    #[arg(long, value_name = "TEXT", value_parser = request)]
    pub(crate) request: Option<Request>,

    /// Make only these probes: connect, idle, writing, udp, udp-recverr, ping, which are the usual ones, and
    /// poll-connect (a connect that does not block, and what poll says of it), user-timeout (an open connection with
    /// `TCP_USER_TIMEOUT` that sends once), keepalive (an idle one with `SO_KEEPALIVE`), raw-ping (from a raw socket that
    /// nobody tells of errors).
    #[arg(long, value_name = "PROBE", value_delimiter = ',')]
    pub(crate) only: Vec<Probe>,

    /// `TCP_USER_TIMEOUT` of the probe user-timeout, which watches at least twice so long.
    #[arg(long, value_name = "D", default_value = "1s", value_parser = duration)]
    pub(crate) user_timeout: Duration,

    /// `TCP_KEEPIDLE`, `TCP_KEEPINTVL` (both in whole seconds) and `TCP_KEEPCNT` of the probe keepalive, which watches
    /// at least IDLE + INTERVAL x COUNT.
    #[arg(long, value_name = "IDLE,INTERVAL,COUNT", default_value = "1,1,1", value_parser = keepalive)]
    pub(crate) keepalive: Keepalive,

    /// Print one line for each peer, for scripts: its address, then `PROBE: OUTCOME TIME` of each probe, separated by
    /// tabs.
    #[arg(long)]
    pub(crate) brief: bool,

    /// How long to wait between the end of COMMAND and the probes: `kill` returns before a process is gone.
    #[arg(long, value_name = "D", default_value = "50ms", value_parser = pause, requires = "command")]
    pub(crate) settle: Duration,

    /// The command that makes the failure. Connections are opened first; the probes begin when it has ended.
    #[arg(last = true, value_name = "COMMAND", requires = "peers", conflicts_with = "fault")]
    pub(crate) command: Vec<OsString>,
    #[command(flatten)]
    pub(crate) tls: TlsArgs,
    #[command(flatten)]
    pub(crate) place: PlaceArgs,
}

impl ProbeArgs {
    pub(crate) fn request(&self) -> ProbeRequest {
        ProbeRequest {
            peers: self.peers.clone(),
            fault: self.fault.clone(),
            established: self.established || !self.command.is_empty(),
            timeout: self.timeout,
            expect: self.expect,
            request: self.request.clone(),
            only: self.only.clone(),
            user_timeout: self.user_timeout,
            keepalive: self.keepalive,
            brief: self.brief,
        }
    }
}

/// The kernel's own limits (`MAX_TCP_KEEPIDLE`, `MAX_TCP_KEEPINTVL`, `MAX_TCP_KEEPCNT`).
fn keepalive(text: &str) -> Result<Keepalive, String> {
    let numbers: Vec<_> = text.split(',').map(|number| number.trim_end_matches('s').parse::<u16>()).collect();
    match numbers.as_slice() {
        [Ok(idle @ 1..=32767), Ok(interval @ 1..=32767), Ok(count @ 1..=127)] => {
            #[expect(clippy::cast_possible_truncation, reason = "at most 127")]
            let count = *count as u8;
            Ok(Keepalive { idle: *idle, interval: *interval, count })
        }
        _ => Err(format!("{text:?} is not IDLE,INTERVAL,COUNT: 1 to 32767 seconds, twice, and 1 to 127 times")),
    }
}

pub(crate) fn request(text: &str) -> Result<Request> {
    let mut bytes = Vec::new();
    let mut chars = text.chars();
    while let Some(char) = chars.next() {
        let plain = if char == '\\' { unescape(chars.next())? } else { char };
        bytes.extend(plain.encode_utf8(&mut [0; 4]).as_bytes());
    }
    Ok(if bytes.is_empty() { Request::Nothing } else { Request::Bytes(bytes) })
}

fn unescape(char: Option<char>) -> Result<char> {
    Ok(match char {
        Some('r') => '\r',
        Some('n') => '\n',
        Some('t') => '\t',
        Some('0') => '\0',
        Some('\\') => '\\',
        Some(other) => bail!("\\{other} means nothing here; \\\\ is a backslash"),
        None => bail!("a backslash at the end means nothing; \\\\ is one"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<ProbeArgs, clap::Error> {
        ProbeArgs::try_parse_from(line.split(' '))
    }

    #[test]
    fn a_session_request_has_the_defaults_of_the_command_line() {
        assert_eq!(parse("probe").unwrap().request(), ProbeRequest::default());
    }

    #[test]
    fn open_connections_are_made_on_request_and_before_a_command() {
        let probes = |line| parse(line).unwrap().request().options().probes;
        assert!(!probes("probe a:1").contains(&Probe::Idle));
        assert!(probes("probe a:1 --established").contains(&Probe::Idle));
        assert!(probes("probe a:1 -- kill -9 1").contains(&Probe::Writing));
        assert_eq!(probes("probe a:1 --only ping,udp"), [Probe::Ping, Probe::Udp]);
    }

    #[test]
    fn what_cannot_be_meant_is_refused() {
        for line in
            ["probe --expect alive", "probe a:1 --timeout 0s", "probe a:1 --timeout x", "probe a:1 --expect lossy"]
        {
            assert!(parse(line).is_err(), "{line}");
        }
    }

    #[test]
    fn a_request_is_written_with_escapes() {
        assert_eq!(request(r"PING\r\n").unwrap(), Request::Bytes(b"PING\r\n".to_vec()));
        assert_eq!(request("").unwrap(), Request::Nothing);
        assert!(request(r"\x").is_err());
    }
}
