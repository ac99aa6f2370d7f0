//! Faults on NATed traffic.

mod dnat;
mod masquerade;

testkit::shell_modules!(published, twins, upstream);
