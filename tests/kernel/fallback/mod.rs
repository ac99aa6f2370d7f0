//! Kernels that lack optional features.

testkit::shell_modules!(faults);
