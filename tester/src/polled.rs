//! Three mistakes that show when a server is polled from outside: blocking while holding the lock,
//! dropping saved entries, and a leader that starts elections. Each check follows one incarnation
//! of a server and fails the run itself. The polling loop is in `checks.rs`.

use std::time::Duration;

use labrt::Instant;
use raft::Role;

/// How often the state of a Raft is polled. No leadership is shorter than this, because a server
/// steps down only after a message from a newer term has reached it.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(4);

/// If `Raft::state` takes this long, a task of the server must be blocking while it holds the lock,
/// because the simulator never delays such a task. It may delay the observer, but for less.
pub(crate) const SLOW: Duration = Duration::from_millis(150);

/// Counts the calls of `Raft::state` that took at least [`SLOW`].
#[derive(Default)]
pub(crate) struct BlockedPolls(usize);

impl BlockedPolls {
    /// The run fails at this count. A few slow calls are tolerated, because the node may have been
    /// paused.
    const LIMIT: usize = 5;

    pub(crate) fn count(&mut self, server: &str, took: Duration) {
        self.0 += 1;
        if self.0 == BlockedPolls::LIMIT {
            let holder = labrt::sim::slow_holder().unwrap_or_else(|| {
                "a task sleeps, calls or sends while it holds the lock".to_owned()
            });
            let detail = format!(
                "{server}: `Raft::state` has waited for a lock {} times, most recently for {} ms, \
                 because {holder}",
                self.0,
                took.as_millis()
            );
            labrt::sim::broken("never block while holding the lock", &detail);
        }
    }
}

/// The size of a server's saved log in its current term.
///
/// A follower appends an entry only if all earlier entries agree with the leader's. So once a log
/// has grown, it loses no entry for the rest of that term (AppendEntries, step 3).
#[derive(Default)]
pub(crate) struct SavedLog {
    term: u64,
    polls: usize,
    /// The smallest size in this term, until the log grows.
    least: usize,
    /// The largest size since the log has grown.
    most: Option<usize>,
}

impl SavedLog {
    /// A change in the saved state of fewer bytes than this may be just a vote, rather than an
    /// entry.
    const ENTRY: usize = 16;

    /// Records a size in bytes that was read just before `term`.
    pub(crate) fn check(&mut self, server: &str, term: u64, bytes: usize) {
        if let Some(most) = self.loses(term, bytes) {
            let detail = format!(
                "{server}: in T{term} the saved state shrinks from {most} to {bytes} bytes, and \
                 there is no snapshot: a log loses only entries that conflict with the leader's \
                 (AppendEntries, 3) or that a saved snapshot includes (§7), and an older state \
                 must not overwrite a newer one"
            );
            let facts = runner::Facts::default().nodes([server]).about(runner::Topic::SavedLog);
            runner::current().fails_with(facts);
            labrt::sim::broken("log matching", &detail);
        }
    }

    /// Returns the largest size so far if the log has lost entries that it must keep.
    fn loses(&mut self, term: u64, bytes: usize) -> Option<usize> {
        if term != self.term {
            *self = SavedLog { term, ..SavedLog::default() };
        }
        self.polls += 1;
        match self.most {
            // The first size may still be from the previous term.
            None if self.polls <= 2 => self.least = bytes,
            None if bytes < self.least + SavedLog::ENTRY => self.least = self.least.min(bytes),
            most => self.most = most.max(Some(bytes)),
        }
        self.most.filter(|most| bytes + SavedLog::ENTRY <= *most)
    }
}

/// Detects a leader whose election timer keeps running, so that it elects itself again and again.
///
/// The sign is a leader of term T that is next seen as a candidate or the leader of T + 1. A server
/// that was deposed skips that term, because it adopts a higher term before it starts an election.
/// With pre-vote it may call itself a candidate earlier, but it is not elected in that term. A
/// correct leader can also lose its majority and regain it by pre-votes between two polls, so one
/// such election is tolerated.
#[derive(Default)]
pub(crate) struct Reelections {
    /// Whether the current election began while the server was the leader.
    began_as_leader: bool,
    /// When it last won such an election, unless it has been a follower since.
    won_at: Option<Instant>,
}

impl Reelections {
    /// A leader with a running election timer re-elects itself again within this time.
    const WITHIN: Duration = Duration::from_secs(2);

    /// Records that the term or the role has changed since the poll at `previous_poll`.
    pub(crate) fn check(
        &mut self,
        server: &str,
        before: Option<(u64, Role)>,
        (term, role): (u64, Role),
        previous_poll: Instant,
    ) {
        self.began_as_leader = match before {
            Some((led, Role::Leader)) => {
                led + 1 == term
                    && role != Role::Follower
                    && previous_poll.elapsed() <= 3 * POLL_INTERVAL
            }
            Some((asked, Role::Candidate)) => self.began_as_leader && asked == term,
            _ => false,
        };
        if role == Role::Follower {
            self.won_at = None;
        } else if role == Role::Leader
            && self.began_as_leader
            && let Some(earlier) = self.won_at.replace(labrt::now())
            && earlier.elapsed() < Reelections::WITHIN
        {
            let detail = format!(
                "{server} is elected in T{term} by an election that it began while it led T{}: \
                 only followers and candidates have an election timer (§5.2)",
                term - 1
            );
            labrt::sim::broken("a leader starts no election", &detail);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::SavedLog;

    #[test]
    fn a_log_that_has_grown_loses_nothing_in_the_same_term() {
        let mut log = SavedLog::default();
        let mut looks = |term, sizes: &[usize]| -> Vec<bool> {
            sizes.iter().map(|&bytes| log.loses(term, bytes).is_some()).collect()
        };
        let conflicts_then_grows = [500, 400, 300, 308, 200, 350, 350, 700];
        assert!(!looks(1, &conflicts_then_grows).contains(&true));
        assert_eq!(looks(1, &[695, 600]), [false, true]);
        assert_eq!(looks(2, &[700, 600, 500, 600, 500]), [false, false, false, false, true]);
    }
}
