//! A host is its devices: they stay silent at any address, including one that they get during the fault.

/// The devices of a target that is itself a dead host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DeadDevices {
    /// By index. Empty if the target is not dead.
    Listed(Vec<u32>),
    /// All but the loopback device, including later ones.
    All,
}

impl Default for DeadDevices {
    fn default() -> Self {
        Self::Listed(Vec::new())
    }
}

impl DeadDevices {
    /// Whether the whole host is dead.
    pub fn are_all(&self) -> bool {
        *self == Self::All
    }

    /// Whether the device with this index is dead. It must not be the loopback device.
    pub fn contains(&self, index: u32) -> bool {
        match self {
            Self::Listed(indexes) => indexes.contains(&index),
            Self::All => true,
        }
    }
}
