//! Explains why a service does not work without a fault, if the cause is the way in which drill runs it.

use std::collections::HashSet;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Error, anyhow};

use super::context::RoundContext;
use super::execution::Execution;
use crate::drill::service::{Log, OPTIONS_VARIABLE, Setup};
use crate::error::{Missing, Usage, is_of};
use crate::fault::Proto;
use crate::linux::netns::NetNs;
use crate::linux::process::environment;
use crate::linux::process::privilege::sudo_user;
use crate::linux::snapshot::Snapshot;

// The signs are in lower case.
const MISSING_IMAGE_SIGNS: [&str; 2] = ["no such image", "image not known"];
const OPTION_CONFLICT_SIGNS: [&str; 4] =
    ["conflicting options", "option conflicts with", "--no-healthcheck conflicts", "cannot specify both"];
/// The engines exit with this code if they reject their arguments.
const ENGINE_ERROR_SIGNS: [&str; 2] = ["exit 125", "code 125"];
const LOW_PORT_SIGNS: [&str; 1] = ["bind: permission denied"];
const NO_ROUTE_SIGNS: [&str; 4] =
    ["network is unreachable", "failure in name resolution", "could not resolve host", "eai_again"];
const ROOT_SIGNS: [&str; 2] = ["run as root", "\"root\" execution"];
/// How shells and runtimes report a missing program, library or variable.
const LOST_ENVIRONMENT_SIGNS: [&str; 10] = [
    ": not found",
    "command not found",
    "no such file",
    "no module named",
    "cannot find module",
    "keyerror",
    "not set",
    "unbound variable",
    "environment variable",
    "exit 127",
];

/// What drill has seen of the service.
pub(crate) struct Symptoms<'a> {
    pub(crate) log: &'a Log,
    /// Describes a container that it has started outside the drill.
    pub(crate) escape: Option<String>,
}

impl Execution<'_> {
    /// Explains an error of the round without a fault.
    pub(crate) fn explain(&self, error: Error) -> Error {
        if self.context.cancel.is_cancelled() || is_of::<Missing>(&error) || is_of::<Usage>(&error) {
            return error;
        }
        let symptoms = Symptoms { log: &self.client.log(), escape: self.client.escape() };
        symptoms.explain(self.context, format!("{error:#}"))
    }
}

impl Symptoms<'_> {
    /// Adds the service's last line and the likely cause to `problem`.
    pub(crate) fn explain(&self, context: &RoundContext, problem: String) -> Error {
        let mut text = problem;
        if let Some(line) = self.log.last_messages().pop()
            && !text.contains(&line)
        {
            text = format!("{text}; the service's last line: {line}");
        }
        if let Some(cause) = self.diagnose(context.setup, &text) {
            text = format!("{text}; {cause}");
        }
        if !context.record.is_saved() {
            text.push_str("; --out DIR saves all output");
        }
        anyhow!(text)
    }

    /// `error` has the last output of the service and its request.
    pub(super) fn diagnose(&self, setup: &Setup, error: &str) -> Option<String> {
        let messages = self.log.last_messages().join("\n");
        let output = format!("{error}\n{messages}").to_lowercase();
        let shows = |signs: &[&str]| signs.iter().any(|sign| output.contains(sign));

        if let Some(escape) = &self.escape {
            return Some(escape.clone());
        }
        if shows(&MISSING_IMAGE_SIGNS) {
            return Some("drill pulls nothing, so build or pull the image first".into());
        }
        if setup.container.is_some() && shows(&OPTION_CONFLICT_SIGNS) {
            return Some(format!(
                "an option in the script conflicts with ${OPTIONS_VARIABLE}, which has --rm, --pull=never, --network \
                 and --no-healthcheck; remove the script's option"
            ));
        }
        if setup.container.is_none() && shows(&ENGINE_ERROR_SIGNS) {
            return Some(format!("if a script passes ${OPTIONS_VARIABLE}, add --engine docker or --engine podman"));
        }
        if setup.container.is_some() && setup.lab.is_none() && shows(&LOW_PORT_SIGNS) {
            return Some("the container uses this host's network, so it needs a port from 1024 up, or root".into());
        }
        if setup.lab.is_some() {
            if let Some(advice) = self.advise_on_host_port(setup) {
                return Some(advice);
            }
            if shows(&NO_ROUTE_SIGNS) {
                return Some(
                    "the private cluster has no route to other hosts; add --forward LOCAL:HOST:PORT, and connect to \
                     127.0.0.1:LOCAL"
                        .into(),
                );
            }
        }
        if shows(&ROOT_SIGNS) && setup.privilege.user().is_none() {
            return Some("to run the commands as another user, add --user nobody".into());
        }
        if shows(&LOST_ENVIRONMENT_SIGNS) && has_lost_environment(setup) {
            return Some("sudo has reset your PATH and variables; to keep them, run playdead without sudo".into());
        }
        None
    }

    fn advise_on_host_port(&self, setup: &Setup) -> Option<String> {
        let lab_ports = Snapshot::of(&NetNs::named(&setup.service_network()?.netns).ok()?).listening_ports().ok()?;
        let host_ports = Snapshot::of(&NetNs::current().ok()?).listening_ports().ok()?;
        let server_ports = server_ports(setup).unwrap_or_default();
        for endpoint in self.unanswered_endpoints() {
            let port = endpoint.port();
            if lab_ports.contains(&port) {
                continue;
            }
            if server_ports.contains(&port) {
                return Some(format!(
                    "the service dialled {endpoint}, but the server is at server:{port} ($PLAYDEAD_SERVER)"
                ));
            }
            if setup.etcd.as_ref().is_some_and(|etcd| etcd.client_ports().contains(&port)) {
                return Some(format!("the service dialled {endpoint}, but the members are in $ETCD_ENDPOINTS"));
            }
            if host_ports.contains(&port) {
                return Some(format!(
                    "the service dialled {endpoint}, but that port is open only on this host, not in the private \
                     cluster; add --forward {port}"
                ));
            }
        }
        None
    }

    fn unanswered_endpoints(&self) -> Vec<SocketAddr> {
        let sockets = &self.log.sockets;
        let mut contacts = sockets.other_contacts(Duration::ZERO);
        contacts.retain(|contact| contact.proto == Proto::Tcp && !sockets.has_accepted(contact.endpoint));
        contacts.into_iter().map(|contact| contact.endpoint).collect()
    }
}

/// `None` without `--server`.
fn server_ports(setup: &Setup) -> Option<HashSet<u16>> {
    Snapshot::of(&setup.lab.as_ref()?.server_host().namespace().ok()?).listening_ports().ok()
}

/// Whether the commands run as a user who has typed sudo.
fn has_lost_environment(setup: &Setup) -> bool {
    let Ok(Some(caller)) = sudo_user() else { return false };
    setup.privilege.user() == Some(&caller) && environment::kept_for(&caller).is_none()
}
