//! How the members of a cluster are found and changed.
//!
//! A server finds the others with [`join`] before it starts. The operator's [`member_command`]
//! requests [`changes`] from the leader. Both learn what a server knows from its [`report`].

pub mod changes;
pub mod join;
pub mod member_command;
pub(crate) mod report;
