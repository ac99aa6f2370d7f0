//! `playdead probe`.

use std::ffi::OsString;
use std::time::Duration;

use anyhow::{Result, bail};
use clap::Parser;

use super::common::{ADVANCED, PlaceArgs, TlsArgs};
use crate::fault::observation::Probe;
use crate::fault::signature::Expect;
use crate::fault::time::{duration, pause};
use crate::fault::{Name, PeerSpec};
use crate::ops::ProbeRequest;
use crate::probe::{Keepalive, Request};

const ONLY_HELP: &str = "Run only these probes, separated by commas.

  connect       new TCP connection with a request (default)
  udp           connected UDP socket (default)
  udp-recverr   UDP socket with IP_RECVERR (default)
  ping          ICMP echo (default)
  idle          idle TCP connection (default with --established or COMMAND)
  writing       sending TCP connection (default with --established or COMMAND)
  poll-connect  non-blocking connect, reporting the poll events
  user-timeout  TCP connection with TCP_USER_TIMEOUT that sends once
  keepalive     idle TCP connection with SO_KEEPALIVE
  raw-ping      ICMP echo from a raw socket without an error queue";

/// Arguments of `playdead probe`.
#[derive(Debug, Clone, Parser)]
pub(crate) struct ProbeArgs {
    /// Peers to probe [default: the peers of all active faults].
    #[arg(value_name = "PEER:PORT")]
    pub(crate) peers: Vec<PeerSpec>,
    /// Command that causes the failure (after --).
    ///
    /// playdead opens connections to the peers, runs COMMAND, and starts probing when it exits.
    #[arg(last = true, value_name = "COMMAND", requires = "peers", conflicts_with = "fault")]
    pub(crate) command: Vec<OsString>,
    /// Exit with 3 unless the peer behaves like this fault kind.
    ///
    /// Use `alive` for a healthy peer, or `unreachable:CODE` for a specific ICMP error.
    #[arg(long, value_name = "KIND|alive", requires = "peers", conflicts_with = "fault")]
    pub(crate) expect: Option<Expect>,
    /// Timeout for each probe.
    #[arg(long, value_name = "DURATION", default_value = "2s", value_parser = duration)]
    pub(crate) timeout: Duration,
    /// Run only these probes, e.g. connect,udp,ping.
    #[arg(long, value_name = "PROBE", value_delimiter = ',', long_help = ONLY_HELP)]
    pub(crate) only: Vec<Probe>,
    /// Also test two established connections, one idle and one sending.
    #[arg(long, requires = "peers", conflicts_with = "fault")]
    pub(crate) established: bool,
    /// Print one tab-separated line per peer.
    ///
    /// Each line has the address, followed by `PROBE: OUTCOME TIME` for each probe.
    #[arg(long)]
    pub(crate) brief: bool,
    /// Verify only this active fault.
    ///
    /// If peers are also given, only those peers of the fault are probed. Can be repeated.
    #[arg(long, value_name = "NAME")]
    pub(crate) fault: Vec<Name>,
    /// Verifies this peer of the selected faults, as `verify --peer` did in release 08086de.
    #[arg(long, hide = true, conflicts_with = "peers")]
    pub(crate) peer: Vec<PeerSpec>,
    /// Probe from this lab node or network namespace.
    ///
    /// By default, each fault is verified from the namespace that contains its rules. Can be repeated.
    #[arg(long, value_name = "NAME|PATH")]
    pub(crate) from: Vec<String>,
    #[command(flatten)]
    pub(crate) place: PlaceArgs,
    /// Data to send over TCP [default: an HTTP GET for /health].
    ///
    /// Supports the escapes \r, \n, \t, \0 and \\. An empty string sends no data.
    #[arg(long, value_name = "TEXT", value_parser = request, help_heading = ADVANCED, hide_short_help = true)]
    pub(crate) request: Option<Request>,
    /// `TCP_USER_TIMEOUT` for the user-timeout probe.
    ///
    /// The probe's timeout is at least twice this value.
    #[arg(long, value_name = "DURATION", default_value = "1s", value_parser = duration)]
    #[arg(help_heading = ADVANCED, hide_short_help = true)]
    pub(crate) user_timeout: Duration,
    /// `TCP_KEEPIDLE`, `TCP_KEEPINTVL` and `TCP_KEEPCNT` for the keepalive probe.
    ///
    /// IDLE and INTERVAL are whole seconds. The probe's timeout is at least IDLE + INTERVAL x COUNT.
    #[arg(long, value_name = "IDLE,INTERVAL,COUNT", default_value = "1,1,1", value_parser = keepalive)]
    #[arg(help_heading = ADVANCED, hide_short_help = true)]
    pub(crate) keepalive: Keepalive,
    /// Delay between the exit of COMMAND and the probes.
    ///
    /// Commands such as `kill` return before the process has exited.
    #[arg(long, value_name = "DURATION", default_value = "50ms", value_parser = pause, requires = "command")]
    #[arg(help_heading = ADVANCED, hide_short_help = true)]
    pub(crate) settle: Duration,
    #[command(flatten)]
    pub(crate) tls: TlsArgs,
}

impl ProbeArgs {
    pub(crate) fn request(&self) -> ProbeRequest {
        ProbeRequest {
            peers: [&self.peers[..], &self.peer].concat(),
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
        _ => Err("expected IDLE and INTERVAL from 1 to 32767 seconds and COUNT from 1 to 127, e.g. 1,1,3".into()),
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
        Some(other) => bail!("unknown escape \\{other}; use \\\\ for a literal backslash"),
        None => bail!("trailing backslash; use \\\\ for a literal backslash"),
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
