//! Starts, watches, freezes and ends the user's commands and containers. It knows neither rounds nor verdicts.

mod checks;
mod client;
mod container;
mod container_options;
mod departed;
mod exec;
mod footprint;
mod http;
mod links;
mod log;
mod messages;
mod output;
mod process;
mod repeat;
mod requests;
mod resources;
mod running;
mod server;
mod setup;
mod tls_variables;
mod transcript;
mod watched;

pub(super) use self::checks::Check;
pub(super) use self::client::Client;
pub(crate) use self::container::{
    Containers, EngineCall, EngineCalls, EngineChoice, EngineName, Placement, run_as_engine,
};
pub(super) use self::container::{Escape, OPTIONS_VARIABLE};
pub(super) use self::container_options::ContainerOptions;
pub(super) use self::departed::{MissedFreeze, freeze, kill_departed};
pub(super) use self::footprint::Footprint;
pub(super) use self::log::Log;
pub(super) use self::messages::Messages;
pub(super) use self::process::{CheckRun, Launcher};
pub(super) use self::repeat::RepeatedCommand;
pub(super) use self::requests::Overlap;
pub(super) use self::resources::ResourceUse;
pub(super) use self::running::{NotStopped, RunningService};
pub(crate) use self::server::ServerOptions;
pub(super) use self::server::{Server, ServerDown};
pub(super) use self::setup::SHARED_SUBDIRECTORY;
pub(crate) use self::setup::{Launch, Setup};
pub(super) use self::watched::WatchedService;
