//! Formats a target's label for use in a sentence.

/// Returns "on this host" for the label `here`, and "in LABEL" for any other.
#[must_use]
pub fn in_place(label: &str) -> String {
    if label == "here" { "on this host".to_owned() } else { format!("in {label}") }
}

#[cfg(test)]
mod tests {
    use super::in_place;

    #[test]
    fn only_the_local_label_becomes_this_host() {
        assert_eq!(in_place("here"), "on this host");
        assert_eq!(in_place("netns here"), "in netns here");
    }
}
