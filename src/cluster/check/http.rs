//! The HTTP check, with separate requests for liveness, quorum and leadership.

use serde::{Deserialize, Serialize};

use super::answer::{Answer, Live, Quorum};
use super::driver::{DefaultPorts, Driver, Question};
use super::endpoint::{Endpoint, QueryError};
use super::http_client::{Response, get};

/// Adds the contents of a response to the answer.
type Reader = fn(&Response, &mut Answer) -> Result<(), QueryError>;

/// The HTTP check of a known system.
pub(super) struct Preset {
    pub(super) ports: DefaultPorts,
    pub(super) questions: &'static [Question],
    /// Paths with their readers, in the order of the requests. Any response to the first shows that the process is
    /// live.
    pub(super) requests: &'static [(&'static str, Reader)],
}

impl Driver for Preset {
    fn can_answer(&self, question: Question) -> bool {
        self.questions.contains(&question)
    }

    fn query(&self, endpoint: &Endpoint) -> Result<Answer, QueryError> {
        query(endpoint, self.requests)
    }

    fn default_ports(&self) -> DefaultPorts {
        self.ports
    }
}

/// The paths of `check = { http = ... }`. The status of each response is its answer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged, deny_unknown_fields)]
#[serde(expecting = "expected a path, or a table of paths: { live, quorum, leader }, { live, quorum } or { live }")]
pub(crate) enum Paths {
    Quorum(String),
    Separate { live: Option<String>, quorum: String, leader: Option<String> },
    Live { live: String },
}

impl Driver for Paths {
    fn can_answer(&self, question: Question) -> bool {
        match question {
            Question::Quorum => !matches!(self, Self::Live { .. }),
            Question::Leader => matches!(self, Self::Separate { leader: Some(_), .. }),
            Question::Voter => false,
        }
    }

    fn query(&self, endpoint: &Endpoint) -> Result<Answer, QueryError> {
        let paths = match self {
            Self::Quorum(quorum) => [None, Some(quorum), None],
            Self::Separate { live, quorum, leader } => [live.as_ref(), Some(quorum), leader.as_ref()],
            Self::Live { live } => [Some(live), None, None],
        };
        let readers: [Reader; 3] = [live_by_status, quorum_by_status, leader_by_status];
        let requests = paths.into_iter().zip(readers).filter_map(|(path, read)| Some((path?.as_str(), read)));
        query(endpoint, &requests.collect::<Vec<_>>())
    }
}

/// Stops at the first failure, or once there is no quorum: a leader is only trusted from a member with a quorum.
fn query(endpoint: &Endpoint, requests: &[(&str, Reader)]) -> Result<Answer, QueryError> {
    let mut first = requests.first().map(|(path, _)| get(endpoint, path)).transpose()?;
    live_answer(endpoint, |answer| {
        for (path, read) in requests {
            read(&first.take().map_or_else(|| get(endpoint, path), Ok)?, answer)?;
            if matches!(answer.quorum, Quorum::No(_)) {
                break;
            }
        }
        Ok(())
    })
}

/// The answer of a member that has responded once. If `complete` fails, the error decides the quorum.
pub(super) fn live_answer(
    endpoint: &Endpoint,
    complete: impl FnOnce(&mut Answer) -> Result<(), QueryError>,
) -> Result<Answer, QueryError> {
    let mut answer = Answer::new(Live::Yes, Quorum::Unknown("the check has no quorum path".into()));
    answer.id = Some(endpoint.name.to_owned());
    if let Err(error) = complete(&mut answer) {
        answer.quorum = match answer.quorum {
            Quorum::Yes => Quorum::Unknown(error.to_string()),
            _ => Quorum::from_error(error)?,
        };
    }
    Ok(answer)
}

pub(super) fn live_by_status(response: &Response, answer: &mut Answer) -> Result<(), QueryError> {
    answer.live = Live::Unknown(response.summary());
    answer.live = if response.verdict()? { Live::Yes } else { Live::No(response.summary()) };
    Ok(())
}

pub(super) fn quorum_by_status(response: &Response, answer: &mut Answer) -> Result<(), QueryError> {
    answer.quorum = if response.verdict()? { Quorum::Yes } else { Quorum::No(response.summary()) };
    Ok(())
}

/// Followers often redirect to the leader, so a redirect means "not the leader".
pub(super) fn leader_by_status(response: &Response, answer: &mut Answer) -> Result<(), QueryError> {
    let is_leader = !(300..400).contains(&response.status) && response.verdict()?;
    answer.leader = answer.id.clone().filter(|_| is_leader);
    Ok(())
}
