//! `slow` and `lossy`.

mod entry_points;
mod lossy;

testkit::shell_modules!(paths, slow);
