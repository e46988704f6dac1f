//! A replicated job queue. [`machine`] has its requests and its state; [`take`] is a worker's
//! blocking call.

pub mod machine;

use labrt::Instant;
use machine::{Job, Jobs, Query, Reply, Request};
use rsm::exactly_once::CallError;

/// One of the servers.
pub type Server = rsm::timed::Server<Jobs>;

/// A client. Each of its requests is executed exactly once.
pub type Clerk = rsm::exactly_once::Clerk<Jobs>;

/// Waits until a job is ready, and takes it for `hide_ms` milliseconds.
///
/// # Errors
/// [`CallError::TimedOut`] after the deadline. After any error, a job may have been taken: it
/// returns to the queue when its time is over.
pub fn take(clerk: &Clerk, hide_ms: u64, deadline: Instant) -> Result<Job, CallError> {
    loop {
        clerk.wait_until(deadline, Query::Ready)?;
        // Another worker may have been faster.
        if let Reply::Job(job) = clerk.call_until(deadline, Request::Take { hide_ms })? {
            return Ok(job);
        }
    }
}
