//! The names of auxiliary faults. A name is their only link to the original fault, so its format must not change.
//!
//! A *companion* repeats a fault in a neighbouring namespace, such as a Kubernetes node, for the connections that this
//! namespace NATs. A *successor* stands in for a fault while it replaces one that another process holds.

use crate::fault::spec::{Name, fnv1a};

const COMPANION: &str = ".nat-";
const SUCCESSOR: &str = ".new-";
const HASH_DIGITS: usize = 8;
/// Leaves room for the marker and the hash within the 100 characters of a name.
const MAX_PREFIX: usize = 87;

impl Name {
    /// The name of the companion of this fault in the network namespace with that inode.
    pub(crate) fn companion(&self, namespace: u64) -> Self {
        self.with_hash(COMPANION, fnv1a(&format!("{self} {namespace}")))
    }

    pub(crate) fn is_companion(&self) -> bool {
        self.has_hash(COMPANION)
    }

    pub(crate) fn successor(&self) -> Self {
        self.with_hash(SUCCESSOR, fnv1a(&self.to_string()))
    }

    pub(crate) fn is_successor(&self) -> bool {
        self.has_hash(SUCCESSOR)
    }

    fn with_hash(&self, marker: &str, hash: u32) -> Self {
        let name = format!("{:.MAX_PREFIX$}{marker}{hash:0HASH_DIGITS$x}", self.to_string());
        name.parse().expect("the suffix keeps a name valid")
    }

    fn has_hash(&self, marker: &str) -> bool {
        let is_hash = |text: &str| text.len() == HASH_DIGITS && text.bytes().all(|byte| byte.is_ascii_hexdigit());
        self.to_string().rsplit_once(marker).is_some_and(|(_, suffix)| is_hash(suffix))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_companion_name_depends_on_the_whole_name_and_the_namespace() {
        let [a, b] = ["a", "b"].map(|last| format!("{}{last}", "x".repeat(99)).parse::<Name>().unwrap());
        assert_ne!(a.companion(1), b.companion(1));
        assert_ne!(a.companion(1), a.companion(2));
        assert!(a.companion(1).is_companion());
        assert!(!"db.nat-gateway".parse::<Name>().unwrap().is_companion());
    }
}
