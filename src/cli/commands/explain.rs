//! `playdead explain`: what a kind does, the rules it would write, and what each probe then sees.

use std::fmt::Write;

use anyhow::{Context, Result};
use clap::CommandFactory;
use serde_json::{Value, json};

use crate::cli::args::Cli;
use crate::cli::{logging, out};
use crate::drill::DrillKind;
use crate::error::Exit;
use crate::fault::symptoms::observation::Probe;
use crate::fault::symptoms::signature::{Expect, allowed};
use crate::fault::{
    BridgeReject, Connections, DelayLine, Device, Fault, Kind, Link, LinkKind, NetnsFacts, Proto, joined,
};
use crate::nft::compile;
use crate::ops::example_fault;
use crate::render;

const FORGOTTEN: &str = "\
A NAT or firewall has lost its state: open TCP connections go silent for good, and new ones work.

This failure of `playdead drill` is `playdead dead-host --connections open`. drill never heals it, so recovery counts \
from the injection. A client recovers only if it gives up its old connections, through a request timeout, \
TCP_USER_TIMEOUT, keepalive or heartbeats.";

const POWER_CYCLE: &str = "\
The peer's host loses power and boots again without its connections.

This failure of `playdead drill` is three faults in a row. hung-process lasts for --down, so the peer acknowledges \
requests and handshakes without answering them. dead-host follows for 1 s, or half of --down if that is shorter. Then \
rebooted resets each old connection when the client next sends on it.

A client that waits for the reply to an acknowledged request or handshake sends nothing, so it never gets that reset. \
It recovers only through a timeout, keepalive or heartbeats.

TCP cannot detect a hung process. If the client gets no replies, or all its connections in use have a keepalive timer \
below --notice-within (without that option, --down), the hang therefore ends as soon as its requests are \
acknowledged. The host is then dead for the rest of --down.";

/// A fault kind, or a failure of a drill.
struct Topic {
    name: &'static str,
    text: String,
    /// In the order of their injection.
    examples: Vec<Fault>,
    /// The symptoms, or what to say if they are not fixed.
    symptoms: Result<Expect, &'static str>,
}

pub(in crate::cli) fn run(name: &str, json: bool) -> Result<Exit> {
    let topic =
        Kind::plain(name).map(Topic::of_kind).or_else(|| Topic::of_drill(name)).context("unknown fault kind")?;
    if json {
        out::print_json(&topic.document())?;
    } else {
        let rules = if logging::is_verbose() { topic.rules() } else { "\nAdd -v to see example rules.\n".into() };
        out::print(&(topic.page() + &rules))?;
    }
    Ok(Exit::Success)
}

impl Topic {
    fn of_kind(kind: Kind) -> Self {
        let symptoms = kind.verb().parse().map_err(|_| match kind {
            Kind::Slow(_) => "the same as without the fault, but later",
            _ => "no fixed results, because loss is random; compare loss rates instead",
        });
        Self { name: kind.verb(), text: text(kind), examples: vec![example_fault(kind)], symptoms }
    }

    fn of_drill(name: &str) -> Option<Self> {
        let kind = DrillKind::COMPOSED.into_iter().find(|kind| kind.name() == name)?;
        let (text, examples, symptoms) = if kind == DrillKind::Forgotten {
            let fault = Fault { connections: Connections::Open, proto: Proto::Tcp, ..example_fault(Kind::DeadHost) };
            (FORGOTTEN, vec![fault], "those of dead-host on open connections, and no change for new ones")
        } else {
            let faults = [Kind::HungProcess(None), Kind::DeadHost, Kind::Rebooted].map(example_fault);
            (POWER_CYCLE, faults.into(), "those of hung-process, dead-host and rebooted in turn")
        };
        Some(Self { name: kind.name(), text: text.into(), examples, symptoms: Err(symptoms) })
    }

    /// The fields are listed in `docs/json.md`. Without fixed symptoms, there are no probes.
    fn document(&self) -> Value {
        let probes = self.symptoms.iter().flat_map(|expect| Probe::ALL.map(|probe| outcomes(*expect, probe)));
        let peers = self.examples.iter().take(1).flat_map(|fault| &fault.peers);
        json!({
            "format": render::FORMAT,
            "kind": self.name,
            "text": self.text.replace("\n\n", " "),
            "probes": probes.collect::<Vec<_>>(),
            "example": peers.map(ToString::to_string).collect::<Vec<_>>(),
            "rules": self.examples.iter().map(|fault| compile(fault, &facts()).to_string()).collect::<String>(),
        })
    }

    fn page(&self) -> String {
        let mut page = format!("{}\n\n{}\n\n", self.name, self.text);
        page.push_str("Expected probe results (alternatives depend on topology and timing):\n");
        match self.symptoms {
            Ok(expect) => write_signature(&mut page, expect),
            Err(text) => page.extend(["  ", text, "\n"]),
        }
        page
    }

    fn rules(&self) -> String {
        let mut page = String::new();
        for fault in &self.examples {
            let of = if self.examples.len() > 1 { format!(" of {}", fault.kind.verb()) } else { String::new() };
            let _ = writeln!(
                page,
                "\nExample rules{of} for {} in a namespace with one device, eth0:\n",
                shown_peers(fault)
            );
            let _ = write!(page, "{}", compile(fault, &facts()));
        }
        page
    }
}

fn outcomes(expect: Expect, probe: Probe) -> Value {
    json!({ "probe": probe, "v4": allowed(expect, probe, false), "v6": allowed(expect, probe, true) })
}

fn shown_peers(fault: &Fault) -> String {
    joined(&fault.peers, " and ")
}

fn write_signature(page: &mut String, expect: Expect) {
    for probe in Probe::ALL {
        let [v4, v6] = [false, true].map(|v6| joined(allowed(expect, probe, v6), ", or "));
        let _ = writeln!(page, "  {:<12} {v4}", probe.to_string());
        if v4 != v6 {
            let _ = writeln!(page, "  {:<12} {v6} (IPv6)", "");
        }
    }
}

/// The kind's `--help` description, followed by its caveats.
fn text(kind: Kind) -> String {
    let command = Cli::command();
    let subcommand = command.find_subcommand(kind.verb());
    let about = subcommand.and_then(|found| found.get_long_about().or(found.get_about())).map(ToString::to_string);
    about.as_deref().into_iter().chain(caveats(kind).iter().copied()).collect::<Vec<_>>().join("\n\n")
}

/// Differences from the real failure that apply to every run, and so are not printed at injection.
fn caveats(kind: Kind) -> &'static [&'static str] {
    match kind {
        Kind::HungProcess(_) => &[
            "The peer still executes requests, so a write that times out may have been applied. Only SIGSTOP \
             prevents requests from taking effect.",
            "The peer keeps reading, so clients can send more data than a hung process's TCP receive window allows.",
            "If a dropped reply carried the ACK, the request is acknowledged only after the client retransmits it.",
        ],
        Kind::Slow(_) => &["The rules redirect packets to a TAP device, which exists only while playdead runs."],
        _ => &[],
    }
}

fn facts() -> NetnsFacts {
    let eth0 = Device { index: 2, name: "eth0".into() };
    let links = vec![Link { device: eth0.clone(), kind: LinkKind::Ethernet }];
    NetnsFacts {
        devices: vec![eth0],
        delay_line: DelayLine { links, ..DelayLine::default() },
        bridge_reject: BridgeReject::Bridge,
        accept_queue: crate::inject::DEFAULT_QUEUE,
        ..NetnsFacts::default()
    }
}

#[cfg(test)]
mod tests {
    use super::{Kind, Topic};

    #[test]
    fn hung_process_caveats_appear_in_text_and_json() {
        let topic = Topic::of_kind(Kind::HungProcess(None));
        for caveat in ["still executes requests", "TCP receive window", "retransmits"] {
            assert!(topic.page().contains(caveat), "{caveat}");
            assert!(topic.document()["text"].as_str().unwrap().contains(caveat), "{caveat}");
        }
    }
}
