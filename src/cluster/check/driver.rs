//! The interface of a health check.

use super::answer::Answer;
use super::endpoint::{Credentials, Endpoint, QueryError};

/// What a check may be able to answer, besides whether the member is live.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Question {
    Quorum,
    Leader,
    Voter,
}

/// The ports that a system uses by default.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct DefaultPorts {
    pub(crate) client: Option<u16>,
    pub(crate) peer: Option<u16>,
}

pub(crate) trait Driver {
    fn can_answer(&self, question: Question) -> bool;

    /// Queries the client port. An error means that not even the first request got a usable response.
    fn query(&self, endpoint: &Endpoint) -> Result<Answer, QueryError>;

    fn default_ports(&self) -> DefaultPorts {
        DefaultPorts::default()
    }

    /// Whether the process responds on its peer port. An accepted connection is no proof, because the kernel also
    /// accepts for a stopped process.
    fn responds_to_peers(&self, _endpoint: &Endpoint) -> bool {
        false
    }

    /// Reads the environment variables of the system's own command-line client.
    fn credentials_from_env(&self) -> Option<Credentials> {
        None
    }
}
