//! The tier of a test that is generated at run time. Other tests use an attribute or a line `# tier: NAME`.

#[derive(Clone, Copy)]
pub enum Tier {
    Quick,
    Slow,
}

impl Tier {
    /// The name by which `.config/nextest.toml` recognizes the tier.
    pub fn test_name(self, name: &str) -> String {
        match self {
            Self::Quick => name.to_owned(),
            Self::Slow => format!("{name}::slow_tier"),
        }
    }
}
