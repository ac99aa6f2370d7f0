//! Runs `kubectl` with a fixed context.

use std::fs::File;
use std::io::{self, ErrorKind};
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::objects::List;
use crate::cluster::via::Via;
use crate::error::{Missing, Usage, last_line};
use crate::linux::process::privilege::{Privilege, as_caller, in_own_session, sudo_user};
use crate::linux::process::tool::{Tool, ToolError};

/// `--request-timeout` cannot set this, because it turns off the in-cluster configuration.
const TIMEOUT: Duration = Duration::from_secs(20);
/// Turns off the user's preferences, which add flags to subcommands. With `--interactive`, `delete` cancels and exits
/// with 0.
const NO_PREFERENCES: (&str, &str) = ("KUBERC", "off");
const SERVICE_ACCOUNT_NAMESPACE: &str = "/var/run/secrets/kubernetes.io/serviceaccount/namespace";

/// Overrides for kubectl's configuration.
#[derive(Debug, Clone, Default)]
pub(crate) struct KubeOptions {
    pub(crate) kubeconfig: Option<PathBuf>,
    pub(crate) context: Option<String>,
    pub(crate) namespace: Option<String>,
    /// The namespace of playdead's DaemonSet.
    pub(crate) agent_namespace: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::cluster) struct Kubectl {
    /// The options that select the cluster.
    options: Vec<String>,
    /// The default namespace.
    pub(in crate::cluster) namespace: String,
    pub(super) agent_namespace: Option<String>,
    /// The base of relative paths in `$KUBECONFIG`.
    pub(in crate::cluster) directory: PathBuf,
    /// Whether kubectl runs as the user who called sudo.
    pub(in crate::cluster) as_caller: bool,
}

impl Kubectl {
    /// Pins the context, so that `kubectl config use-context` cannot redirect a running scenario to another cluster.
    pub(in crate::cluster) fn new(given: &KubeOptions) -> Result<Self> {
        let kubeconfig = given.kubeconfig.as_deref().map(std::path::absolute).transpose()?;
        let mut kubectl = Self {
            options: kubeconfig.iter().map(|path| format!("--kubeconfig={}", path.display())).collect(),
            namespace: String::new(),
            agent_namespace: given.agent_namespace.clone(),
            directory: std::env::current_dir().unwrap_or_else(|_| "/".into()),
            as_caller: caller_has_kubeconfig(kubeconfig)?,
        };
        let config: Value = kubectl.query(&["config", "view"])?.unwrap_or_default();
        let name = given.context.as_deref().or(config["current-context"].as_str()).filter(|name| !name.is_empty());
        let context = name.map(|name| find_context(&config, name)).transpose()?;
        kubectl.options.extend(name.map(|name| format!("--context={name}")));
        let configured = match context {
            Some(context) => context["namespace"].as_str().map(str::to_owned),
            None => std::fs::read_to_string(SERVICE_ACCOUNT_NAMESPACE).ok(),
        };
        kubectl.namespace = given.namespace.clone().or(configured).unwrap_or_else(|| "default".into());
        Ok(kubectl)
    }

    /// Runs programs in a pod's default container.
    pub(super) fn exec(&self, namespace: &str, pod: &str) -> Via {
        let arguments = [&format!("--namespace={namespace}"), "exec", "-i", pod, "--"].map(str::to_owned);
        let mut via = Via::of_words([&["kubectl".to_owned()], &self.options[..], &arguments].concat());
        via.env.insert(NO_PREFERENCES.0.into(), NO_PREFERENCES.1.into());
        via.relative_to(&self.directory);
        via
    }

    /// Returns `None` if there is no such object. `resource` is `TYPE/NAME`.
    pub(in crate::cluster) fn get<T: DeserializeOwned>(&self, namespace: &str, resource: &str) -> Result<Option<T>> {
        self.query(&["get", &format!("--namespace={namespace}"), "--ignore-not-found", "--", resource])
    }

    /// `labels` is a label selector, which may be empty.
    pub(in crate::cluster) fn list<T: DeserializeOwned>(
        &self,
        namespace: &str,
        kind: &str,
        labels: &str,
    ) -> Result<Vec<T>> {
        let list = self.query(&["get", &format!("--namespace={namespace}"), &format!("--selector={labels}"), kind])?;
        Ok(list.map_or_default(|List { items }| items))
    }

    /// Returns `None` if kubectl prints nothing.
    fn query<T: DeserializeOwned>(&self, arguments: &[&str]) -> Result<Option<T>> {
        let text = self.run(&[&["--output=json"], arguments].concat())?;
        if text.trim().is_empty() {
            return Ok(None);
        }
        serde_json::from_str(&text).map(Some).context("unexpected output from kubectl")
    }

    /// Returns what kubectl prints.
    pub(super) fn run(&self, arguments: &[&str]) -> Result<String> {
        log::debug!("running kubectl {}", arguments.join(" "));
        let mut command = Command::new("kubectl");
        command.args(&self.options).args(arguments).envs([NO_PREFERENCES]);
        // Without a terminal, a credential plugin fails instead of prompting.
        Privilege::of_caller_if(self.as_caller)?.apply(in_own_session(&mut command));

        let output = match Tool::new(&mut command, TIMEOUT).run() {
            Err(ToolError::Io(error)) => bail!(cannot_run(&error)),
            result => result?,
        };
        if !output.status.success() {
            bail!("kubectl: {}", last_line(&String::from_utf8_lossy(&output.stderr)).trim_start_matches("error: "));
        }
        String::from_utf8(output.stdout).context("unexpected output from kubectl")
    }
}

fn cannot_run(error: &io::Error) -> Missing {
    let is_absent = error.kind() == ErrorKind::NotFound;
    Missing::new(match sudo_user() {
        _ if !is_absent => format!("cannot run kubectl: {error}"),
        Ok(Some(_)) => "kubectl is not on sudo's PATH; install it, or use `sudo env PATH=\"$PATH\" playdead`".into(),
        _ => "kubectl not found; --kube needs it on the PATH".into(),
    })
}

/// Otherwise kubectl runs as root, because on a node the configuration is often readable only by root.
fn caller_has_kubeconfig(given: Option<PathBuf>) -> Result<bool> {
    let Some(caller) = sudo_user()? else { return Ok(false) };
    let paths = match (given, std::env::var_os("KUBECONFIG").filter(|paths| !paths.is_empty())) {
        (Some(path), _) => vec![path],
        (None, Some(paths)) => std::env::split_paths(&paths).collect(),
        (None, None) => vec![caller.dir.join(".kube/config")],
    };
    as_caller(|| paths.iter().any(|path| File::open(path).is_ok()))
}

fn find_context<'a>(config: &'a Value, name: &str) -> Result<&'a Value, Usage> {
    let entries = config["contexts"].as_array().map_or_default(Vec::as_slice);
    entries.iter().find(|entry| entry["name"] == name).map(|entry| &entry["context"]).ok_or_else(|| {
        let names: Vec<_> = entries.iter().filter_map(|entry| entry["name"].as_str()).collect();
        let names = if names.is_empty() { "none".to_owned() } else { names.join(", ") };
        Usage(format!("unknown kubectl context {name:?}; contexts: {names}"))
    })
}
