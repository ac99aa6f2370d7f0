//! The drop counts of a slow fault as JSON.

use serde::{Deserialize, Serialize};

use crate::inject::Dropped;

/// The total is called `packets`, because older Go clients decode every member of a `counters` reply as a counter.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct DropReport {
    packets: u64,
    #[serde(flatten)]
    pub(super) causes: Dropped,
}

impl From<Dropped> for DropReport {
    fn from(causes: Dropped) -> Self {
        Self { packets: causes.total(), causes }
    }
}
