//! Lets another process run `docker` and `podman` for this one. A root session leaves them to its unprivileged caller.

use std::io;
use std::process::{Command, Output};
use std::sync::OnceLock;

type Proxy = Box<dyn Fn(&Command) -> io::Result<Output> + Send + Sync>;

static PROXY: OnceLock<Proxy> = OnceLock::new();

/// From now on, this process starts no container engine. Only the first call has an effect.
pub(crate) fn set(proxy: impl Fn(&Command) -> io::Result<Output> + Send + Sync + 'static) {
    let _ = PROXY.set(Box::new(proxy));
}

pub(super) fn is_set() -> bool {
    PROXY.get().is_some()
}

/// Like [`Command::output`], but through the proxy if there is one.
pub(in crate::linux) fn output(engine: &mut Command) -> io::Result<Output> {
    match PROXY.get() {
        Some(proxy) => proxy(engine),
        None => engine.output(),
    }
}
