//! When a clerk stops asking a busy leader.
//!
//! A leader that accepted a request shortly before its deadline would work for a caller who has
//! gone. So the clerk asks again only if there is still time for the reply.

use std::time::Duration;

/// How long a busy leader may need for a request, if it has just refused one after `in_queue`.
/// `attempt_timeout` is the clerk's timeout for one attempt.
pub(super) fn time_for_reply(in_queue: Duration, attempt_timeout: Duration) -> Duration {
    // The clerk does not know the server's timeout, but has two upper bounds: an attempt should
    // last two of them, and rsm queues a request for at least a tenth of one.
    let server_timeout = (attempt_timeout / 2).min(10 * in_queue);

    // Expect the same wait in the queue again, and then the server's timeout with a margin of half.
    let in_log = server_timeout * 3 / 2;
    in_queue + in_log
}
