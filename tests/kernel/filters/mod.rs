//! The options that limit a fault to some traffic.

mod connections;
mod packets;
mod ports_and_exceptions;
