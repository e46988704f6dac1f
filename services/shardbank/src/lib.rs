//! A bank whose accounts are divided into shards, which move between groups of servers.

pub mod client;
pub mod machine;
pub mod store;
