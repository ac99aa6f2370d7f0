//! etcd's auth tokens. Logging in costs a bcrypt hash and needs a quorum, so it is not repeated for each request.

use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard};

use crate::linux::thread::lock;

type ByServer = BTreeMap<SocketAddr, String>;

static OF_PROCESS: Mutex<ByServer> = Mutex::new(BTreeMap::new());

#[derive(Clone, Default)]
pub(crate) enum TokenCache {
    /// For nodes that do not outlive a check, as in a remote session or behind an `etcd://` URL.
    #[default]
    Process,
    /// All private clusters have the same addresses, so each has its own tokens. Clones share them.
    Lab(Arc<Mutex<ByServer>>),
}

impl TokenCache {
    pub(super) fn lock(&self) -> MutexGuard<'_, ByServer> {
        match self {
            Self::Process => lock(&OF_PROCESS),
            Self::Lab(tokens) => lock(tokens),
        }
    }

    /// A lab may have been restored from a snapshot. A token contains its Raft index, and etcd waits for that index
    /// instead of refusing the token.
    pub(super) fn handle_timeout(&self, server: SocketAddr) {
        if let Self::Lab(tokens) = self {
            lock(tokens).remove(&server);
        }
    }
}

/// A cache is not part of a node's identity.
impl PartialEq for TokenCache {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for TokenCache {}

impl fmt::Debug for TokenCache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TokenCache").finish_non_exhaustive()
    }
}
