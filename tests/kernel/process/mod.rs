//! Which sockets a process fault affects.

mod all_sockets;
mod bystanders;

testkit::shell_modules!(escapes, own_port, shared_ports);
