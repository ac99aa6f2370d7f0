//! Hands drill's options for `docker run` and `podman run` to the commands of one service.
//!
//! The options only name drill's variables, and the engine takes the values from its environment. A script may pass
//! [`OPTIONS_VARIABLE`] through sudo, which resets the environment, so that variable has the values too.

use std::collections::BTreeMap;

use anyhow::{Result, bail};

use super::container::{OPTIONS_VARIABLE, OPTIONS_WITHOUT_ENGINE, SETTINGS_VARIABLE, SHARED_VARIABLE, Settings};
use super::setup::Setup;
use crate::cleanup::guard::Guard;
use crate::cleanup::work::WorkDirectory;
use crate::error::Usage;
use crate::linux::container::launch::RunOptions;
use crate::linux::process::environment;

const TLS_FILE_VARIABLES: [&str; 3] = ["ETCDCTL_CACERT", "ETCDCTL_CERT", "ETCDCTL_KEY"];
const LOGIN_VARIABLES: [&str; 2] = ["ETCDCTL_USER", "ETCDCTL_PASSWORD"];

/// Whose traffic a command causes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Party {
    Client,
    /// With `--etcd`, a check is outside the client's scope, so that it neither meets a scoped fault nor counts as its
    /// hit. The exception is `Launcher::observes_checks`.
    Check,
}

/// The default is for a drill of a peer, whose commands get nothing.
#[derive(Clone, Default)]
pub(crate) struct ContainerOptions {
    /// The options in [`OPTIONS_VARIABLE`], without the values of the variables.
    in_variable: BTreeMap<Party, Vec<String>>,
    /// The options for a call that drill or a shim completes.
    pub(super) for_service: Vec<String>,
    /// The variables that put the shims in front of the engines.
    shims: BTreeMap<String, String>,
}

impl ContainerOptions {
    pub(super) fn without_engine(setup: &Setup, guard: &Guard) -> Result<Self> {
        let placeholder = vec![OPTIONS_WITHOUT_ENGINE.to_owned()];
        Ok(Self {
            in_variable: [(Party::Client, placeholder.clone()), (Party::Check, placeholder)].into(),
            for_service: Vec::new(),
            shims: shim_variables(setup, guard, &[])?,
        })
    }

    /// The containers of `group` also get drill's `variables`, and the files that those name.
    pub(super) fn new(
        setup: &Setup,
        guard: &Guard,
        group: &str,
        options: RunOptions,
        mut variables: BTreeMap<String, String>,
    ) -> Result<Self> {
        let volumes = volumes(setup, &variables);
        for name in TLS_FILE_VARIABLES.into_iter().chain(LOGIN_VARIABLES) {
            if let Some(inherited) = environment::original(name) {
                variables.entry(name.into()).or_insert(inherited);
            }
        }

        let mut for_service = [&options.common[..], &volumes, &options.service].concat();
        let mut for_checks = [options.common, volumes].concat();
        let mut file = String::new();
        for (name, value) in &variables {
            for_service.push(format!("--env={name}"));
            // Other users can read a command line, and a shell would split the value.
            if LOGIN_VARIABLES.contains(&name.as_str()) || value.contains(char::is_whitespace) {
                file.extend([name, "=", value, "\n"]);
            } else {
                for_checks.push(format!("--env={name}"));
            }
        }
        if !file.is_empty() {
            let path = setup.engine_calls.write(group, &file, guard, &setup.privilege)?;
            for_checks.push(format!("--env-file={}", path.display()));
        }

        let for_script = [for_checks.clone(), options.service].concat();
        if setup.engine_calls.placement.is_some()
            && let Some(option) = for_script.iter().find(|option| option.contains(char::is_whitespace))
        {
            bail!(Usage(format!("${OPTIONS_VARIABLE} cannot hold {option:?}; use a path without spaces")));
        }
        Ok(Self {
            in_variable: [(Party::Client, for_script), (Party::Check, for_checks)].into(),
            shims: shim_variables(setup, guard, &for_service)?,
            for_service,
        })
    }

    /// Call this when `variables` have their final values for the command.
    pub(super) fn add_to(&self, variables: &mut BTreeMap<String, String>, party: Party) {
        let Some(mut options) = self.in_variable.get(&party).cloned() else { return };
        for option in &mut options {
            let Some(name) = option.strip_prefix("--env=") else { continue };
            if let Some(value) = variables.get(name).cloned().or_else(|| environment::original(name)) {
                *option = format!("{option}={value}");
            }
        }
        variables.insert(OPTIONS_VARIABLE.into(), options.join(" "));

        // A check may run a container that has nothing to do with the lab.
        if party == Party::Client {
            variables.extend(self.shims.clone());
        }
    }
}

/// `z` gives the files a security label that containers may use, so the user's files must not get it.
fn volumes(setup: &Setup, variables: &BTreeMap<String, String>) -> Vec<String> {
    let mut volumes = Vec::new();
    for name in [WorkDirectory::VARIABLE, SHARED_VARIABLE] {
        if let Some(path) = variables.get(name) {
            volumes.push(format!("--volume={path}:{path}:z"));
        }
    }
    for name in TLS_FILE_VARIABLES {
        let own = variables.get(name);
        let mode = if own.is_some() && setup.lab.is_some() { "ro,z" } else { "ro" };
        if let Some(path) = own.cloned().or_else(|| environment::original(name))
            && path.starts_with('/')
        {
            volumes.push(format!("--volume={path}:{path}:{mode}"));
        }
    }
    // One file can hold both the certificate and its key.
    volumes.sort();
    volumes.dedup();
    volumes
}

fn shim_variables(setup: &Setup, guard: &Guard, options: &[String]) -> Result<BTreeMap<String, String>> {
    let has_callers_path = setup.privilege.user().and_then(environment::kept_for).is_some();
    let path = if has_callers_path { environment::original("PATH") } else { std::env::var("PATH").ok() };
    let (Some(path), Some(placement)) = (path, setup.engine_calls.placement) else { return Ok(BTreeMap::new()) };
    let Some(shims) = setup.engine_calls.install_shims(&path, guard, &setup.privilege)? else {
        return Ok(BTreeMap::new());
    };

    let engine = setup.container.as_ref().map(|container| container.command.call());
    let settings = Settings { placement, engine, options: options.to_vec(), reports: shims.reports };
    Ok([("PATH".into(), shims.path), (SETTINGS_VARIABLE.into(), serde_json::to_string(&settings)?)].into())
}
