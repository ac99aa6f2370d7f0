//! Which addresses and devices a host fault affects.

mod all_addresses;
mod devices;
mod gateway;

testkit::shell_modules!(machine_name);
