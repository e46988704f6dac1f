//! The machines that several files of tests share.
//!
//! The compiler generates rsm's server anew for each type of machine, which takes up to a second.
//! So use one of these if you can, and express what your test needs as a request or a setting. A
//! type of its own is for a test about types or associated constants.
//!
//! | module | machine |
//! |---|---|
//! | [`tickets`] | hands out consecutive numbers, quickly or slowly |
//! | [`journal`] | records its requests, and answers queries |
//! | [`counters`] | counts for each client, and restores snapshots slowly or not at all |
//! | [`scripted`] | runs a test's code inside its methods |
//! | [`sums`] | the builds of a machine without sessions |
//! | [`offices`] | the builds of a service with sessions |
//! | [`timed_offices`] | the builds of a service with a clock |

pub mod counters;
pub mod journal;
pub mod offices;
pub mod scripted;
pub mod sums;
pub mod tickets;
pub mod timed_offices;
