//! `--scope`: a fault affects one program, while others keep using the same server.

mod entry_points;

testkit::shell_modules!(cgroups, evidence, kinds, sockets);
