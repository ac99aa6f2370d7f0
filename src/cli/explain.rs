//! `playdead explain`: what a kind does, the rules it would write, and what each probe then sees.

use std::fmt::Write;
use std::process::ExitCode;

use anyhow::{Context, Result};
use clap::CommandFactory;
use serde_json::{Value, json};

use super::out;
use crate::cli::args::Cli;
use crate::fault::observation::Probe;
use crate::fault::signature::{Expect, allowed};
use crate::fault::{BridgeReject, Device, Direction, Fault, Kind, Lifetime, NetnsFacts, PeerSpec, Target};
use crate::nft::compile;

pub(super) fn run(kind: &str, json: bool) -> Result<ExitCode> {
    let kind = Kind::plain(kind).context("no such kind of fault")?;
    if json {
        out::print_json(&document(kind))?;
    } else {
        out::print(&page(kind))?;
    }
    Ok(ExitCode::SUCCESS)
}

/// The fields are listed in `docs/json.md`. A kind without a signature has no probes.
fn document(kind: Kind) -> Value {
    let (fault, verb) = (example(kind), kind.verb());
    let probes =
        verb.parse().map_or_else(|_| Vec::new(), |expect| Probe::ALL.map(|probe| outcomes(expect, probe)).into());
    json!({
        "format": out::FORMAT,
        "kind": verb,
        "text": text(kind).replace("\n\n", " "),
        "probes": probes,
        "example": fault.peers.iter().map(ToString::to_string).collect::<Vec<_>>(),
        "rules": compile(&fault, &facts()).to_string(),
    })
}

fn outcomes(expect: Expect, probe: Probe) -> Value {
    json!({ "probe": probe, "v4": allowed(expect, probe, false), "v6": allowed(expect, probe, true) })
}

fn page(kind: Kind) -> String {
    let (mut page, verb) = (String::new(), kind.verb());
    let _ = writeln!(page, "{verb}\n\n{}\n", text(kind));
    let _ = writeln!(page, "What each probe then sees (where several outcomes stand, place and time decide):");
    match verb.parse::<Expect>() {
        Ok(expect) => write_signature(&mut page, expect),
        Err(_) => page.push_str("  a share of lost packets has no single signature: compare rates\n"),
    }
    let fault = example(kind);
    let _ = writeln!(page, "\nThe rules, for {} in a namespace with one device, eth0:\n", shown_peers(&fault));
    let _ = write!(page, "{}", compile(&fault, &facts()));
    page
}

fn shown_peers(fault: &Fault) -> String {
    fault.peers.iter().map(ToString::to_string).collect::<Vec<_>>().join(" and ")
}

fn write_signature(page: &mut String, expect: Expect) {
    for probe in Probe::ALL {
        let [v4, v6] = [false, true]
            .map(|v6| allowed(expect, probe, v6).iter().map(ToString::to_string).collect::<Vec<_>>().join(", or "));
        let _ = writeln!(page, "  {:<12} {v4}", probe.to_string());
        if v4 != v6 {
            let _ = writeln!(page, "  {:<12} {v6} (IPv6)", "");
        }
    }
}

/// What it does, as `--help` of the kind says.
fn text(kind: Kind) -> String {
    let command = Cli::command();
    let kind = command.find_subcommand(kind.verb());
    kind.and_then(|kind| kind.get_long_about().or(kind.get_about())).map(ToString::to_string).unwrap_or_default()
}

/// A fault of this kind about addresses that nobody has.
pub(super) fn example(kind: Kind) -> Fault {
    let texts = if kind.needs_port() { ["192.0.2.1:2379", "[2001:db8::1]:2379"] } else { ["192.0.2.1", "2001:db8::1"] };
    let peers = texts.iter().filter_map(|text| text.parse::<PeerSpec>().ok()).filter_map(|spec| match spec.host {
        crate::fault::Host::Net(net) => Some(Target { net, ports: spec.ports, label: None }),
        _ => None,
    });
    let share = crate::inject::block_inbound(peers.collect(), Lifetime::Open);
    let mut fault = Fault { kind, direction: Direction::Both, since: "2026-01-01T00:00:00Z".into(), ..share };
    fault.name = crate::fault::Name::made_up(kind, "example", fault.digest());
    fault
}

fn facts() -> NetnsFacts {
    NetnsFacts {
        devices: vec![Device { index: 2, name: "eth0".into() }],
        bridge_reject: BridgeReject::Bridge,
        accept_queue: crate::inject::DEFAULT_QUEUE,
        ..NetnsFacts::default()
    }
}
