//! Whether a fault lasted and was tested.

mod endings;
mod hits;

testkit::shell_modules!(
    closes,
    evidence,
    health_check_hits,
    leftovers,
    strict,
    heal_verdicts,
    verifying_probes,
    waiting,
    witnesses
);
