//! Tests that need neither root nor a server.

mod binary;
mod corpus;
mod help;
mod layers;
mod manual;
mod plain_cargo_test;
mod protocol;
mod suggestions;
