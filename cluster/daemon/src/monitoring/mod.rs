//! What an operator can see of a running server.
//!
//! [`health`] computes its readiness and metrics, which [`probes`] serves over HTTP. [`logs`] are
//! for people to read, and a [`recording`] is for drawing a timeline.

pub mod health;
pub mod logs;
pub(crate) mod probes;
pub(crate) mod recording;
pub mod web_pages;
