//! Decides which server each container of a Compose project runs.
//!
//! Running processes decide. A container without a running server takes the role of one that was started the same way,
//! or else the role that its image and command suggest.

use std::collections::{BTreeSet, HashSet};
use std::slice;

use super::detect::{detect_server, is_usable, runs_server};
use crate::cluster::check::Check;
use crate::cluster::server::Server;
use crate::linux::container::Details;
use crate::linux::process::settings;
use crate::linux::process::table::ProcessTable;

pub(super) struct DetectedServers {
    pub(super) check: Option<Check>,
    pub(super) servers: Vec<Server>,
    /// Whether it counts as a client although it has the image or ports of a server.
    pub(super) is_treated_as_client: bool,
}

struct Container<'a> {
    details: &'a Details,
    /// The servers among its processes.
    running: Vec<Server>,
    guess: Option<Server>,
}

/// One result for each container.
pub(super) fn detect_servers(containers: &[Details]) -> Vec<DetectedServers> {
    let processes = ProcessTable::default();
    let all: Vec<_> = containers.iter().map(|details| Container::new(details, &processes)).collect();
    let mut roles: Vec<_> = all.iter().map(|container| container.role(&all)).collect();
    let patroni = all.iter().zip(&roles).filter(|(_, role)| role.check == Some(Check::Patroni));
    let patroni_images: Vec<_> = patroni.map(|(container, _)| container.details.image()).collect();
    // Patroni's store is the default system only if it is deployed on its own.
    for (container, role) in all.iter().zip(&mut roles).filter(|_| !patroni_images.is_empty()) {
        let is_bundled = container.guess.is_none() || patroni_images.contains(&container.details.image());
        role.check.take_if(|check| is_bundled && Server::Of(check.clone()).supports(&Check::Patroni));
    }
    // A server that only a process shows may be an agent beside an application, so a declared system comes first.
    let declared = all.iter().zip(&roles).filter(|(container, _)| container.guess.is_some());
    let declared: Vec<_> = declared.filter_map(|(_, role)| role.check.clone()).collect();
    for role in &mut roles {
        role.check.take_if(|check| !declared.is_empty() && !declared.contains(check));
    }
    roles
}

impl<'a> Container<'a> {
    fn new(details: &'a Details, processes: &ProcessTable) -> Self {
        let server = |pid| {
            let arguments = settings::arguments(pid);
            Server::run_by(&arguments).filter(|server| is_usable(server, slice::from_ref(&arguments)))
        };
        let running =
            processes.with_descendants(details.pid().as_slice(), |_| false).into_iter().filter_map(server).collect();
        Self { details, running, guess: detect_server(details.image(), &details.command(), &details.ports()) }
    }

    fn role(&self, all: &[Self]) -> DetectedServers {
        let mut servers = self.similar_container(all).unwrap_or(self).running.clone();
        let mut is_treated_as_client = false;
        match &self.guess {
            Some(guess) if runs_server(&self.details.command()) => servers.insert(0, guess.clone()),
            // Many clients use the image of Redis.
            Some(Server::Redis) if self.details.is_running() => {}
            Some(guess) if servers.is_empty() => {
                is_treated_as_client = guess.check().is_some_and(|check| self.is_client(check, all));
                if !is_treated_as_client {
                    servers.push(guess.clone());
                }
            }
            _ => {}
        }
        // Patroni may have its store or an agent of it in the same container.
        let checks = || servers.iter().filter_map(Server::check);
        let guessed = self.guess.as_ref().and_then(Server::check);
        let check = checks().min_by_key(|check| (Some(*check) != guessed, **check != Check::Patroni)).cloned();
        DetectedServers { check, servers, is_treated_as_client }
    }

    fn runs_member(&self) -> bool {
        self.running.iter().any(|server| server.check().is_some())
    }

    /// If no member runs in this container, the most similar one that was started in the same way and runs a server.
    fn similar_container<'b>(&self, all: &'b [Self]) -> Option<&'b Self> {
        if self.runs_member() {
            return None;
        }
        let is_similar = |other: &&Self| {
            let own = self.details;
            let theirs = other.details;
            // Flags differ between members.
            let has_same_role = self.guess.is_some()
                && !uses_client(own)
                && role_words(own).len() > 1
                && role_words(own) == role_words(theirs);
            own.image() == theirs.image()
                && (has_same_role || own.command() == theirs.command())
                && self.running.iter().all(|server| other.running.contains(server))
                && !serves_other_ports(own, [theirs].into_iter())
        };
        // A variable may select the role. In doubt the container is a member, also if it still runs Redis.
        let similarity = |other: &&Self| {
            let shared = other.details.environment().iter().filter(|one| self.details.environment().contains(one));
            (other.runs_member() || self.running.is_empty(), shared.count(), other.runs_member())
        };
        all.iter().filter(|other| !other.running.is_empty()).filter(is_similar).max_by_key(similarity)
    }

    /// A client or set-up job often has the server's image and ports, and an unknown command. A member can also be stopped
    /// or still starting. So a client must differ from all servers, and must not appear in their configuration.
    fn is_client(&self, check: &Check, all: &[Self]) -> bool {
        let own = self.details;
        let kind = Server::Of(check.clone());
        let default = check.driver().default_ports();
        let is_idle = |one: &Self| {
            let is_closed =
                |open: BTreeSet<u16>| [default.client, default.peer].iter().flatten().all(|port| !open.contains(port));
            one.details.has_succeeded()
                || (one.running.is_empty()
                    && !runs_server(&one.details.command())
                    && one.details.listening_ports().is_some_and(is_closed))
        };
        if !is_idle(self) {
            return false;
        }
        let is_server = |one: &&Self| {
            one.running.contains(&kind)
                || (one.running.is_empty() && one.guess.as_ref() == Some(&kind) && !is_idle(one))
        };
        let servers: Vec<_> = all.iter().filter(is_server).map(|one| one.details).collect();
        let launchers: HashSet<_> = servers.iter().map(|server| launcher(server)).collect();
        let lists_all = |server: &&Details| servers.len() > 1 && servers.iter().all(|other| mentions(server, other));
        let differs = (launchers.len() == 1 || servers.iter().any(lists_all)) && !launchers.contains(&launcher(own));
        let recognized = all.iter().filter(|one| one.running.contains(&kind)).map(|one| one.details);
        (differs || (uses_client(own) && own.has_succeeded()) || serves_other_ports(own, recognized))
            && !servers.iter().any(|server| mentions(server, own))
    }
}

/// Whether the container listens, but on none of the ports of the servers, as a proxy does.
fn serves_other_ports<'a>(container: &Details, servers: impl Iterator<Item = &'a Details>) -> bool {
    let theirs: BTreeSet<_> = servers.filter_map(Details::listening_ports).flatten().collect();
    let own = container.listening_ports().filter(|_| container.has_own_network()).unwrap_or_default();
    !own.is_empty() && !theirs.is_empty() && own.is_disjoint(&theirs)
}

fn uses_client(container: &Details) -> bool {
    container.command().iter().any(|word| word.contains("etcdctl") || word.contains("zkCli"))
}

/// The command up to its first flag.
fn role_words(container: &Details) -> Vec<String> {
    container.command().into_iter().take_while(|word| !word.starts_with('-')).collect()
}

/// The program and, since that may be a shell or an entry point, its first argument unless that is a flag.
fn launcher(container: &Details) -> Vec<String> {
    role_words(container).into_iter().take(2).collect()
}

/// Whether the arguments or variables of `server` have the service or container name of `other`, as a member list does.
fn mentions(server: &Details, other: &Details) -> bool {
    let texts = [&server.command()[1..], server.environment()].concat();
    let mut words = texts.iter().flat_map(|text| text.split(|c: char| !c.is_ascii_alphanumeric() && !"-_".contains(c)));
    words.any(|word| Some(word) == other.compose_label("service") || word == other.name())
}
