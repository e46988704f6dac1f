//! Who the members of a cluster are, and how that changes.
//!
//! [`peer`] describes one member. A server finds the others with [`join`] before it starts, and
//! tracks them in a [`group`] while it runs. The operator's [`member_command`] requests [`changes`]
//! from the leader. All of them learn what another server knows from its [`report`].

pub mod changes;
pub mod group;
pub mod join;
pub mod member_command;
pub(crate) mod peer;
pub(crate) mod report;
