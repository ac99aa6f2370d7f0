//! `playdead explain`: what a kind does, the rules it would write, and what each probe then sees.

use std::fmt::Write;
use std::process::ExitCode;

use anyhow::{Context, Result};
use clap::CommandFactory;
use serde_json::{Value, json};

use crate::cli::args::Cli;
use crate::cli::out;
use crate::fault::symptoms::observation::Probe;
use crate::fault::symptoms::signature::{Expect, allowed};
use crate::fault::{BridgeReject, DelayLine, Device, Fault, Kind, Link, LinkKind, NetnsFacts};
use crate::nft::compile;
use crate::ops::example_fault;
use crate::render;

pub(in crate::cli) fn run(kind: &str, json: bool) -> Result<ExitCode> {
    let kind = Kind::plain(kind).context("unknown fault kind")?;
    if json {
        out::print_json(&document(kind))?;
    } else {
        out::print(&page(kind))?;
    }
    Ok(ExitCode::SUCCESS)
}

/// The fields are listed in `docs/json.md`. A kind without a signature has no probes.
fn document(kind: Kind) -> Value {
    let (fault, verb) = (example_fault(kind), kind.verb());
    let probes =
        verb.parse().map_or_else(|_| Vec::new(), |expect| Probe::ALL.map(|probe| outcomes(expect, probe)).into());
    json!({
        "format": render::FORMAT,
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
    let _ = writeln!(page, "Expected probe results (alternatives depend on topology and timing):");
    match verb.parse::<Expect>() {
        Ok(expect) => write_signature(&mut page, expect),
        Err(_) if matches!(kind, Kind::Slow(_)) => page.push_str("  the same as without the fault, but later\n"),
        Err(_) => page.push_str("  no fixed results, because loss is random; compare loss rates instead\n"),
    }
    let fault = example_fault(kind);
    let _ = writeln!(page, "\nExample rules for {} in a namespace with one device, eth0:\n", shown_peers(&fault));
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
        Kind::Slow(_) => {
            &["The example rules redirect packets to a TAP device, which exists only while playdead runs."]
        }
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
    use super::{Kind, document, page};

    #[test]
    fn hung_process_caveats_appear_in_text_and_json() {
        let kind = Kind::HungProcess(None);
        for caveat in ["still executes requests", "TCP receive window", "retransmits"] {
            assert!(page(kind).contains(caveat), "{caveat}");
            assert!(document(kind)["text"].as_str().unwrap().contains(caveat), "{caveat}");
        }
    }
}
