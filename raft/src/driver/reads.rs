//! Reads that wait for the confirmation of a majority, and their completion.

use std::sync::Arc;
use std::time::Duration;

use crate::consensus::{ConfirmedReads, ReadError, ReadId};
use crate::timing::{TICK, Time};
use crate::types::{Index, Term};

type Verdict = Result<Index, ReadError>;
pub(super) type Reader = Box<dyn FnOnce(Verdict) + Send>;
pub(super) type OnNewTerm = Arc<dyn Fn(Term) + Send + Sync>;

/// This leader's unconfirmed reads, in the order of their ids.
#[derive(Default)]
pub(super) struct Reads {
    waiting: Vec<Waiting>,
    /// A lower bound on their earliest deadline.
    next_deadline: Time,
}

struct Waiting {
    id: ReadId,
    until: Time,
    reader: Reader,
}

impl Reads {
    pub(super) fn add(&mut self, id: ReadId, until: Time, reader: Reader) {
        self.next_deadline =
            if self.waiting.is_empty() { until } else { self.next_deadline.min(until) };
        self.waiting.push(Waiting { id, until, reader });
    }

    /// Removes the reads that a step has confirmed or failed. All reads fail when the leader steps
    /// down. A read whose deadline has passed is removed by the next step, and a leader takes at
    /// least one step per heartbeat.
    pub(super) fn end(
        &mut self,
        confirmed: Option<ConfirmedReads>,
        is_leader: bool,
        now: Time,
    ) -> Ended {
        let mut ended = Ended::default();
        if self.waiting.is_empty() {
            return ended;
        }
        if let Some(ConfirmedReads { up_to, index }) = confirmed {
            let confirmed = self.waiting.partition_point(|read| read.id <= up_to);
            ended.add(self.waiting.drain(..confirmed), Ok(index));
        }
        if !is_leader {
            ended.add(self.waiting.drain(..), Err(ReadError::NotLeader));
        } else if self.next_deadline <= now {
            let late = self.waiting.extract_if(.., |read| read.until <= now);
            ended.add(late, Err(ReadError::TimedOut));
            self.next_deadline =
                self.waiting.iter().map(|read| read.until).min().unwrap_or(Time::NEVER);
        }
        ended
    }

    /// Removes all reads: the server was killed.
    pub(super) fn end_all(&mut self) -> Ended {
        let mut ended = Ended::default();
        ended.add(self.waiting.drain(..), Err(ReadError::ShutDown));
        ended
    }
}

/// Converts a waiting time to ticks. Rounds up, and adds one for the current tick.
pub(super) fn ticks(patience: Duration) -> u64 {
    let ticks = patience.as_nanos().div_ceil(TICK.as_nanos());
    u64::try_from(ticks).unwrap_or(u64::MAX).saturating_add(1)
}

/// The callbacks that are due: those of ended reads, and one for a new term. They are user code, so
/// they are called without a lock.
#[must_use = "callers of reads wait until they are called"]
#[derive(Default)]
pub(super) struct Ended {
    reads: Vec<(Reader, Verdict)>,
    new_term: Option<(OnNewTerm, Term)>,
}

impl Ended {
    fn add(&mut self, reads: impl Iterator<Item = Waiting>, verdict: Verdict) {
        self.reads.extend(reads.map(|read| (read.reader, verdict)));
    }

    /// Adds the callback for the new `term`.
    pub(super) fn add_term(&mut self, then: OnNewTerm, term: Term) {
        self.new_term = Some((then, term));
    }

    /// Adds the callbacks of a later step.
    pub(super) fn append(&mut self, later: Ended) {
        self.reads.extend(later.reads);
        self.new_term = later.new_term.or(self.new_term.take());
    }

    pub(super) fn is_empty(&self) -> bool {
        self.reads.is_empty() && self.new_term.is_none()
    }

    pub(super) fn call(self) {
        for (reader, verdict) in self.reads {
            reader(verdict);
        }
        if let Some((then, term)) = self.new_term {
            then(term);
        }
    }
}
