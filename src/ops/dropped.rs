//! The drop counts of a slow fault as JSON.

use serde::{Deserialize, Serialize};

use crate::inject::Dropped;

/// `packets` is the total.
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
