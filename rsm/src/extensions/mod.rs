//! The four optional extensions. Lab 4 needs none of them, and handouts do not contain them.
//!
//! | extension | what it adds | builds on |
//! |---|---|---|
//! | [`sessions`] | a retried request is executed only once | the core |
//! | [`queries`] | a clerk reads without a log entry, or waits for a state | sessions |
//! | [`timed`] | a replicated clock, and deadlines | sessions and queries |
//! | [`upgrade`] | rolling upgrades | the core, which calls it through [`hooks`](crate::hooks) |

// First, because the API reference lists the methods of a clerk in the order of these modules.
pub mod sessions;

pub mod queries;
pub mod timed;
pub(crate) mod upgrade;
