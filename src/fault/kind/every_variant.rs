//! Lists of enum variants that the compiler checks for completeness.

/// Builds an array with one value of each variant of an enum. Does not compile if a variant is missing.
macro_rules! every_variant {
    ($name:ident: $($variant:ident $(($value:expr))?),+ $(,)?) => {{
        const _: fn($name) = |value| match value {
            $($name::$variant { .. } => {})+
        };
        [$($name::$variant $(($value))?),+]
    }};
}

pub(in crate::fault) use every_variant;
