//! `playdead probe`.

use std::ffi::OsString;
use std::time::Duration;

use anyhow::{Result, bail};
use clap::Parser;

use super::common::{ADVANCED, PlaceArgs, TlsArgs};
use super::list::{List, ListParser, entries};
use super::strict;
use crate::fault::symptoms::observation::Probe;
use crate::fault::symptoms::signature::Expect;
use crate::fault::time::{duration, pause};
use crate::fault::{Name, PeerSpec, parse_list, parse_peers};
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

// Arguments of `playdead probe`.
#[derive(Debug, Clone, Parser)]
#[command(mut_args(strict::described(strict::PROBE)))]
pub(crate) struct ProbeArgs {
    /// Peers to probe [default: the peers of all active faults].
    ///
    /// Each peer is HOST:PORT or a URL. Separate peers with spaces or commas.
    #[arg(value_name = "PEER:PORT", value_parser = ListParser(parse_peers))]
    peers: Vec<List<PeerSpec>>,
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
    #[arg(long, value_name = "PROBE", value_parser = ListParser(parse_list::<Probe>), long_help = ONLY_HELP)]
    only: Vec<List<Probe>>,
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
    /// IDLE and INTERVAL are whole seconds, e.g. 30 or 2m. The probe's timeout is at least IDLE + INTERVAL x COUNT.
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
    /// The global `--strict`, or its variable.
    #[arg(skip)]
    pub(crate) strict: bool,
}

impl ProbeArgs {
    pub(crate) fn peers(&self) -> Vec<PeerSpec> {
        entries(&self.peers).into_iter().map(PeerSpec::with_default_port).collect()
    }

    pub(crate) fn request(&self) -> ProbeRequest {
        ProbeRequest {
            peers: self.peers(),
            fault: self.fault.clone(),
            established: self.established || !self.command.is_empty(),
            timeout: self.timeout,
            expect: self.expect,
            request: self.request.clone(),
            only: entries(&self.only),
            user_timeout: self.user_timeout,
            keepalive: self.keepalive,
            brief: self.brief,
        }
    }
}

/// Parses `IDLE,INTERVAL,COUNT` within the kernel's limits (`MAX_TCP_KEEPIDLE`, `MAX_TCP_KEEPINTVL`,
/// `MAX_TCP_KEEPCNT`).
fn keepalive(text: &str) -> Result<Keepalive, String> {
    let expected = || "expected IDLE and INTERVAL from 1 to 32767 whole seconds and COUNT from 1 to 127, e.g. 1,1,3";
    let seconds = |text: &str| -> Result<u16, String> {
        // Unlike other durations, these are documented as seconds without a unit.
        let time = text.trim_end_matches('s').parse().map(Duration::from_secs).or_else(|_| pause(text))?;
        let whole = u16::try_from(time.as_secs()).ok().filter(|_| time.subsec_nanos() == 0);
        Ok(whole.filter(|seconds| (1..=32767).contains(seconds)).ok_or_else(expected)?)
    };
    let [idle, interval, count] = text.split(',').map(str::trim).collect::<Vec<_>>()[..] else {
        return Err(expected().into());
    };
    let count = count.trim_end_matches('s').parse().ok().filter(|count| (1..=127).contains(count));
    Ok(Keepalive { idle: seconds(idle)?, interval: seconds(interval)?, count: count.ok_or_else(expected)? })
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
    fn keepalive_takes_durations_or_bare_seconds() {
        for text in ["120,5,3", "120s,5s,3", "2m, 5000ms, 3"] {
            assert_eq!(keepalive(text), Ok(Keepalive { idle: 120, interval: 5, count: 3 }), "{text}");
        }
        for text in ["0,1,1", "1.5s,1,1", "1,500ms,1", "10h,1,1", "1,1,128", "1,1", "1,1,1,1", "soon,1,1"] {
            assert!(keepalive(text).is_err(), "{text}");
        }
    }

    #[test]
    fn a_request_is_written_with_escapes() {
        assert_eq!(request(r"PING\r\n").unwrap(), Request::Bytes(b"PING\r\n".to_vec()));
        assert_eq!(request("").unwrap(), Request::Nothing);
        assert!(request(r"\x").is_err());
    }
}
