//! What turns a machine into a service for clients. Lab 4 needs none of it, because its servers
//! handle their RPCs themselves.
//!
//! The first four modules are layers around a machine, each built on those before it:
//!
//! | module | what it adds |
//! |---|---|
//! | [`sessions`] | a table that recognises a repeated request |
//! | [`exactly_once`] | a complete server and clerk, which execute each request once |
//! | [`queries`] | a clerk reads without a log entry, or waits for a state |
//! | [`timed`] | a replicated clock, and deadlines |
//! | [`request`], [`serve`] | a type of reply and an RPC handler for each kind of request |
//! | [`wrapper`] | what a server needs from these layers |
//! | [`panics`] | a panic in a query or in a reply fails only its call |

pub mod exactly_once;
pub(crate) mod panics;
pub mod queries;
pub(crate) mod request;
pub(crate) mod serve;
pub mod sessions;
pub mod timed;
pub(crate) mod wrapper;
