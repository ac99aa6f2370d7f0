//! Running through sudo, as another user or in a user namespace.

mod rootless;

testkit::shell_modules!(inside, root, through_sudo, without_prefix);
