//! The user's own server of `--server`, on its host in a private lab.
//!
//! drill knows nothing about its protocol, and never connects to it. The server is up while the sockets on which it has
//! listened are open, so a daemon may leave its start script, and a restart by its own supervisor counts as a death.
//! Only a socket without clients may close, and only while another one stays.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use anyhow::{Error, Result, anyhow, ensure};
use derive_more::Display;

use super::container::SHARED_VARIABLE;
use super::departed::{freeze, kill_departed};
use super::log::Log;
use super::process::Launcher;
use super::repeat::RepeatedCommand;
use super::running::RunningService;
use super::setup::{JOB_VARIABLE, Launch, Setup};
use crate::cleanup::guard::Guard;
use crate::cleanup::service::ServiceId;
use crate::cleanup::work::WorkDirectory;
use crate::cluster::{Cluster, OtherNames, lab_nodes};
use crate::drill::lab::{Forward, LabHost, PrivateLab, Relay, no_proxy_variables};
use crate::drill::options::{Options, scope_of_current_thread};
use crate::fault::{PeerSpec, joined};
use crate::id::Inode;
use crate::linux::netlink::sockets::Protocol;
use crate::linux::netns::NetNs;
use crate::linux::process::child::poll_until;
use crate::linux::snapshot::Snapshot;
use crate::linux::thread::{lock, on_own_thread};
use crate::ops::{Executor, ObserveRequest, TargetSelector};

const READY_INTERVAL: Duration = Duration::from_millis(250);
/// `--timeout` has room for this many runs of `--server-ready` that hang.
const MIN_READY_RUNS: u32 = 3;
const SLOW_START_ADVICE: &str = "if it is only slow, increase --timeout, or use fewer --jobs";
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) struct ServerOptions {
    /// Shell text.
    pub(crate) command: String,
    pub(crate) ready: Option<String>,
    pub(crate) launch: Launch,
    pub(crate) forwards: Vec<Forward>,
}

/// Dropping it removes its processes, its container and its files.
pub(crate) struct Server {
    ready: Option<RepeatedCommand>,
    /// Why the last run of `--server-ready` has failed.
    ready_failure: Option<String>,
    state: State,
    /// The ports of the sockets on which it listened at the last poll, if it is up.
    listeners: BTreeMap<Inode, u16>,
    /// The ports on which a poll has seen a connection from another host.
    used_ports: BTreeSet<u16>,
    /// Those of an earlier run. A new run is up only with one of them, because a JVM first opens a random port for JMX.
    earlier_ports: BTreeSet<u16>,
    /// Dropped after the check, because it removes the check's containers too.
    service: RunningService,
    id: ServiceId,
    /// Dropped after the processes, which are in its observer's cgroup.
    launcher: Launcher,
    log: Arc<Mutex<Log>>,
    host: LabHost,
    ns: NetNs,
    /// Dropped last, because it keeps the lab.
    files: Files,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Down,
    Starting { deadline: Instant, is_listening: bool },
    Up,
}

/// The server's own setup, whose work directory ends with it.
struct Files {
    setup: Setup,
    guard: Guard,
}

/// The server has died unasked, or has not come back after a kill. The round then proves nothing.
#[derive(Debug, Display)]
pub(crate) struct ServerDown(pub(crate) String);

impl std::error::Error for ServerDown {}

impl ServerOptions {
    /// Creates a lab, and returns the setup of the service in it. Its work directory does not exist yet.
    pub(crate) fn create_lab(&self, mut options: Options, launch: &Launch, copies: u8, job: usize) -> Result<Setup> {
        let lab = Arc::new(PrivateLab::for_server(copies, &self.forwards)?);
        let cluster = Arc::new(Cluster::new(lab_nodes(Some(lab.name()))?, OtherNames::Rejected));
        let host = lab.server_host();
        options.request.connects_to = Some(Vec::new());

        let mut setup = Setup::new(options, Executor::direct(cluster), launch.clone())?;
        // The server's container must be able to use the shared directory.
        setup.work.is_for_containers |= self.launch.container.is_some();
        let work = setup.work.value();
        let env = &mut setup.template.env;
        env.insert(WorkDirectory::VARIABLE.into(), work.clone());
        env.insert(SHARED_VARIABLE.into(), work);
        env.insert("PLAYDEAD_SERVER".into(), host.address.to_string());
        env.insert(JOB_VARIABLE.into(), job.to_string());
        env.extend(no_proxy_variables(&lab.addresses_and_names()));
        Ok(setup.in_lab(lab))
    }
}

impl Server {
    /// Does not start it. `shared` is the value of `$PLAYDEAD_SHARED`.
    pub(crate) fn prepare(
        options: &ServerOptions,
        of_service: &Setup,
        shared: String,
        guard: &Guard,
        log: Log,
    ) -> Result<Self> {
        let lab = of_service.lab.clone().ok_or_else(|| anyhow!("a server needs a private lab"))?;
        let host = lab.server_host();
        let executor = Executor::direct(Arc::clone(&of_service.executor.cluster));
        let mut setup =
            Setup { lab: Some(lab), ..Setup::new(of_service.options.clone(), executor, options.launch.clone())? };
        setup.footprint = Arc::clone(&of_service.footprint);
        let own = std::mem::replace(&mut setup.template.env, of_service.template.env.clone());
        setup.template.env.extend(own);
        setup.template.env.extend([(SHARED_VARIABLE.into(), shared), ("HOSTNAME".into(), host.name.clone())]);
        setup.work.create(guard, &setup.privilege)?;
        let files = Files { setup, guard: guard.clone() };

        // A thread's ID and start time name the cgroup, so each cgroup needs a new thread. It need not stay.
        on_own_thread("server", || {
            let setup = &files.setup;
            let mut service = RunningService::of_script(options.command.clone(), guard);
            let id = service.create_cgroups(setup, Some(&host.network), setup.template.env.clone())?;
            let ready_timeout = setup.options.limits.timeout / MIN_READY_RUNS;
            let selectors = vec![TargetSelector::Node(host.name.clone())];
            let request = ObserveRequest { commands: scope_of_current_thread(), faults: Vec::new(), selectors };
            let (observer, _) = setup.executor.observe(request)?;
            Ok(Self {
                ready: options.ready.as_ref().map(|ready| RepeatedCommand::new(ready, READY_INTERVAL, ready_timeout)),
                ready_failure: None,
                state: State::Down,
                listeners: BTreeMap::new(),
                used_ports: BTreeSet::new(),
                earlier_ports: BTreeSet::new(),
                launcher: Launcher {
                    namespace: Some(Arc::new(host.namespace()?)),
                    container_options: service.container_options.clone(),
                    ..Launcher::new(setup, guard, observer)
                },
                service,
                id,
                log: Arc::new(Mutex::new(log)),
                ns: host.namespace()?,
                host,
                files,
            })
        })
    }

    pub(crate) fn log(&self) -> MutexGuard<'_, Log> {
        lock(&self.log)
    }

    /// Describes a container that it has started outside the drill, after its first start has failed.
    pub(crate) fn escape(&self) -> Option<String> {
        Some(self.service.escape.as_ref()?.for_server())
    }

    pub(crate) fn setup(&self) -> &Setup {
        &self.files.setup
    }

    /// Returns at once. [`poll`](Self::poll) finds out when it is up.
    pub(crate) fn start(&mut self) -> Result<()> {
        self.log().mark("starting");
        let started = self.service.start(&mut self.launcher, &self.log)?;
        self.state = State::Starting { deadline: started + self.timeout(), is_listening: false };
        Ok(())
    }

    pub(crate) fn is_up(&self) -> bool {
        self.state == State::Up
    }

    pub(crate) fn is_listening(&self) -> bool {
        matches!(self.state, State::Up | State::Starting { is_listening: true, .. })
    }

    /// Its ports, as the peers of a fault.
    pub(crate) fn endpoints(&self) -> Vec<PeerSpec> {
        let ports: BTreeSet<_> = self.listeners.values().collect();
        ports
            .into_iter()
            .filter_map(|port| SocketAddr::new(self.host.address, *port).to_string().parse().ok())
            .collect()
    }

    /// Fails if it was already dead.
    pub(crate) fn kill(&mut self) -> Result<()> {
        self.poll()?;
        kill_departed(&self.id, &mut self.launcher)?;
        self.service.kill()?;
        let is_closed = || self.read_listeners().is_ok_and(|listeners| listeners.is_empty());
        poll_until(Instant::now() + CLOSE_TIMEOUT, is_closed);
        ensure!(
            is_closed(),
            "the server still listens after drill has killed it, so it has left drill's cgroup; start it directly, or \
             begin --server with `docker run` or `podman run`"
        );

        self.log().mark("killed");
        self.state = State::Down;
        self.earlier_ports = std::mem::take(&mut self.listeners).into_values().collect();
        Ok(())
    }

    pub(crate) fn set_frozen(&mut self, is_frozen: bool) -> Result<()> {
        self.log().mark(if is_frozen { "frozen" } else { "resumed" });
        if is_frozen { freeze(&self.id, &mut self.launcher) } else { self.id.cgroups().set_frozen(false) }
    }

    /// Until the result is dropped, the ports of the killed server accept each connection and close it.
    pub(crate) fn leave_only_proxy(&self) -> Result<Relay> {
        let endpoints = self.earlier_ports.iter().map(|port| SocketAddr::new(self.host.address, *port));
        Relay::without_server(endpoints.collect(), &self.ns)
    }

    /// Fails with [`ServerDown`], except during its first start.
    pub(crate) fn poll(&mut self) -> Result<()> {
        match self.state {
            State::Down => Ok(()),
            State::Starting { deadline, is_listening } => self.poll_start(deadline, is_listening),
            State::Up => self.require_listeners(),
        }
    }

    fn poll_start(&mut self, deadline: Instant, was_listening: bool) -> Result<()> {
        let listeners = self.read_listeners()?;
        let is_known = |port| self.earlier_ports.is_empty() || self.earlier_ports.contains(port);
        let is_listening = was_listening || listeners.values().any(is_known);
        self.state = State::Starting { deadline, is_listening };
        if is_listening && !listeners.is_empty() && self.poll_ready(was_listening)? {
            self.listeners = listeners;
            self.state = State::Up;
            self.log().mark(&format!("up at {}", joined(self.endpoints().iter().map(|peer| &peer.text), ", ")));
            return Ok(());
        }

        if let Some(code) = self.service.exit()?
            && (code != 0 || self.id.cgroups().workload()?.is_empty())
        {
            return Err(self.start_error(&format!("exited with code {code}")));
        }
        if Instant::now() > deadline {
            let problem = self.describe_delay(is_listening)?;
            return Err(self.start_error(&problem));
        }
        Ok(())
    }

    /// Whether `--server-ready` has succeeded, or is not given.
    fn poll_ready(&mut self, has_begun: bool) -> Result<bool> {
        let Some(ready) = &mut self.ready else { return Ok(true) };
        if !has_begun {
            ready.start_at(Instant::now());
        }
        if let Some(run) = ready.take_ended_run(&self.launcher)? {
            self.ready_failure = run.failure;
            if self.ready_failure.is_none() {
                ready.stop();
                return Ok(true);
            }
        }
        if ready.is_due() {
            ready.spawn(&mut self.launcher, |_, _, _| {})?;
        }
        Ok(false)
    }

    fn describe_delay(&self, is_listening: bool) -> Result<String> {
        let late = format!("within {:?} (--timeout)", self.timeout());
        if is_listening {
            let failure = self.ready_failure.as_deref().unwrap_or("it has not finished");
            return Ok(format!("did not pass --server-ready {late}: {failure}; {SLOW_START_ADVICE}"));
        }
        Ok(match self.describe_other_listeners()? {
            Some(listeners) => format!("{listeners}; make it listen on 0.0.0.0, or on $PLAYDEAD_SERVER"),
            None if self.earlier_ports.is_empty() => {
                format!("did not listen on a TCP port {late}; {SLOW_START_ADVICE}")
            }
            None => format!("did not listen on port {} {late}", joined(&self.earlier_ports, " or ")),
        })
    }

    /// `None` unless the first run listens only where the service cannot reach it.
    pub(crate) fn describe_other_listeners(&self) -> Result<Option<String>> {
        let snapshot = Snapshot::of(&self.ns);
        let listeners = snapshot.listeners(Protocol::Tcp)?;
        if listeners.is_empty() || self.is_listening() || !self.earlier_ports.is_empty() {
            return Ok(None);
        }
        Ok(Some(format!("listens only on {}", joined(listeners.iter().map(|listener| listener.at), ", "))))
    }

    fn start_error(&mut self, problem: &str) -> Error {
        if self.earlier_ports.is_empty() {
            self.service.look_for_escape();
            if self.service.escape.is_some() {
                // Unlike a kill, this reaches the container. Its error must not replace the cause.
                let _ = self.service.stop();
            }
            return anyhow!("the server {problem}{}", self.end_with_output());
        }
        let output = self.end_with_output();
        ServerDown(format!("after its restart, the server {problem}{output}")).into()
    }

    fn require_listeners(&mut self) -> Result<()> {
        let listeners = self.read_listeners()?;
        self.used_ports.extend(self.read_ports_with_clients()?);

        let mut closed = self.listeners.clone();
        closed.retain(|inode, _| !listeners.contains_key(inode));
        let are_all_closed = closed.len() == self.listeners.len();
        let Some(port) = closed.into_values().find(|port| are_all_closed || self.used_ports.contains(port)) else {
            self.listeners = listeners;
            return Ok(());
        };
        let output = self.end_with_output();
        Err(ServerDown(format!("the server closed its port {port}, although drill had not killed it{output}")).into())
    }

    fn read_listeners(&self) -> Result<BTreeMap<Inode, u16>> {
        let mut endpoints = Snapshot::of(&self.ns).endpoints(&[Protocol::Tcp], |_| true)?;
        endpoints.retain(|endpoint| endpoint.at.ip() == self.host.address);
        Ok(endpoints.into_iter().map(|endpoint| (endpoint.inode, endpoint.at.port())).collect())
    }

    fn read_ports_with_clients(&self) -> Result<Vec<u16>> {
        let snapshot = Snapshot::of(&self.ns);
        let from_other_hosts = snapshot.connections()?.filter(|tcp| tcp.remote.ip() != tcp.local.ip());
        Ok(from_other_hosts.map(|tcp| tcp.local.port()).collect())
    }

    /// Ends it to get the rest of its output. Returns that as a suffix for a message.
    fn end_with_output(&mut self) -> String {
        self.state = State::Down;
        // The cause must not be replaced by this error.
        let _ = self.service.kill();
        match &self.log().last_messages()[..] {
            [] => "; it printed nothing".into(),
            lines => format!("; its last output: {}", lines.join(" | ")),
        }
    }

    fn timeout(&self) -> Duration {
        self.files.setup.options.limits.timeout
    }
}

impl Drop for Server {
    /// Its data is thrown away, so a clean shutdown would only take time.
    fn drop(&mut self) {
        let _ = self.service.kill();
    }
}

impl Drop for Files {
    fn drop(&mut self) {
        self.setup.work.remove(&self.guard);
    }
}
