//! The names that playdead derives from the name of another fault.

mod companion;
mod twin;
