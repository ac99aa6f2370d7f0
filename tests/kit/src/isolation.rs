//! Keeps privileged tests away from the host. They heal every fault that they see, and add namespaces, labs and users.

use std::{env, process};

/// Set by `scripts/isolate`.
const MARKER: &str = "ISOLATE_CGROUPS";

/// Makes a test binary exit before `main`, unless it runs under `scripts/isolate`. libtest has no hook for a set-up.
#[macro_export]
macro_rules! require_isolation {
    () => {
        #[expect(unsafe_code, reason = "the loader calls the functions of this section")]
        #[unsafe(link_section = ".init_array")]
        #[used]
        static REQUIRE_ISOLATION: extern "C" fn() = $crate::isolation::exit_unless_isolated;
    };
}

pub extern "C" fn exit_unless_isolated() {
    if env::var_os(MARKER).is_none() && !env::args_os().any(|argument| argument == "--list") {
        eprintln!("these tests change the firewall and need their own namespaces; run them with scripts/test");
        process::exit(2);
    }
}
