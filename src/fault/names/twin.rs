//! Names of twins.
//!
//! A *twin* is a fault whose derived name was taken, so that it got a suffix: `-2`, `-3` and so on. Only the name marks
//! a twin, so every host and every recompilation treats it alike.

use crate::fault::kind::Kind;
use crate::fault::spec::Name;

/// A derived name ends in a digest of four digits, which must not look like a suffix.
const NUMBERS: std::ops::RangeInclusive<u32> = 2..=999;

impl Name {
    /// The name to try if this derived name is taken. `None` after the last suffix.
    pub(crate) fn next_twin(&self) -> Option<Self> {
        let name = self.to_string();
        let (base, number) = split_suffix(&name).unwrap_or((&name, 1));
        let next = number + 1;
        if !NUMBERS.contains(&next) {
            return None;
        }
        format!("{base}-{next}").parse().ok()
    }

    /// Whether a fault of this name and kind is a twin, or the companion of one.
    pub(crate) fn is_twin(&self, kind: Kind) -> bool {
        let name = self.to_string();
        let own = name.rsplit_once('.').filter(|_| self.is_companion()).map_or(name.as_str(), |(own, _)| own);
        (self.is_default_of(kind) || own.starts_with("partition-")) && split_suffix(own).is_some()
    }
}

fn split_suffix(name: &str) -> Option<(&str, u32)> {
    let (base, suffix) = name.rsplit_once('-')?;
    let (_, digest) = base.rsplit_once('-')?;
    let is_digest = digest.len() == 4 && digest.bytes().all(|byte| byte.is_ascii_hexdigit());
    let number = suffix.parse().ok().filter(|number| NUMBERS.contains(number) && !suffix.starts_with('0'))?;
    is_digest.then_some((base, number))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_derived_name_is_a_twin_only_with_a_suffix() {
        let kind = Kind::DeadHost;
        // The port looks like a digest, and the digest like a number.
        let plain = [0x0002, 0x0123, 0x1234].map(|digest| Name::made_up(kind, "10.0.0.2:8080", digest));
        for base in plain.into_iter().chain([Name::of_partition(&"a,b".repeat(40), 2)]) {
            assert!(!base.is_twin(kind) && !base.companion(1).is_twin(kind), "{base}");
            let twins: Vec<_> = std::iter::successors(base.next_twin(), Name::next_twin).collect();
            assert_eq!(twins.len(), 998);
            assert_eq!([twins[0].to_string(), twins[1].to_string()], [format!("{base}-2"), format!("{base}-3")]);
            assert!(twins.iter().all(|twin| twin.is_twin(kind) && twin.companion(1).is_twin(kind)), "{base}");
        }
        assert!(!"release-2024-2".parse::<Name>().unwrap().is_twin(kind));
    }
}
