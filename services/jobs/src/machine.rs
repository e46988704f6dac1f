//! The state of the queue, and the effect of requests and of time on it.
//!
//! ```text
//!            Put            Take             Ack
//!   ───────▶ ready ──────────────────▶ hidden ───────▶ gone
//!              ▲                         │
//!              └──── its time is over ───┘
//! ```
//!
//! A job that a worker takes is only hidden, so that it is not lost if the worker dies. Deadlines
//! are in [`LogTime`], which advances through entries of the log, so all servers let a job return
//! between the same two requests.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use rsm::StateMachine;
use rsm::exactly_once::Service;
use rsm::queries::Queries;
use rsm::timed::{LogTime, Timed};
use serde::{Deserialize, Serialize};

/// The largest number of jobs, ready or hidden.
pub const MAX_JOBS: usize = 100_000;

/// The largest body of a job, in bytes.
pub const MAX_BODY_BYTES: usize = 16 << 10;

/// The requests of clients.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum Request {
    /// Adds a job.
    Put { body: String },
    /// Takes the oldest job that is ready, and hides it from other workers for this time.
    Take { hide_ms: u64 },
    /// Removes a hidden job, because it is done.
    Ack { receipt: u64 },
}

/// The replies to requests.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum Reply {
    /// To `Put`: the id of the new job.
    Added(u64),
    /// To `Put`: the job would exceed [`MAX_JOBS`] or [`MAX_BODY_BYTES`].
    NoRoom,
    /// To `Take`.
    Job(Job),
    /// To `Take`: no job is ready.
    NoJob,
    /// To `Ack`: the job is gone.
    Done,
    /// To `Ack`: no hidden job has this receipt. If its time was over, another worker gets the job.
    TooLate,
}

/// A job in the hands of a worker.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Job {
    /// Counts the jobs from 1.
    pub id: u64,
    /// Counts all takes from 1, so it is a fencing token: a later worker has a higher one.
    pub receipt: u64,
    pub body: String,
}

/// The queries of clients. Each answer is a number of jobs.
#[derive(Clone, Copy, PartialEq, Debug, Serialize, Deserialize)]
pub enum Query {
    /// The number of jobs, ready or hidden.
    Count,
    /// The number of jobs that are ready, once there are any. Only so many waiters are woken.
    Ready,
    /// 0, once all jobs are done.
    Empty,
}

/// The state. Its serde form is the snapshot.
#[derive(Default, PartialEq, Debug, Serialize, Deserialize)]
pub struct Jobs {
    /// The time of the log, as last passed to `advance`.
    now: LogTime,
    last_id: u64,
    last_receipt: u64,
    /// The bodies by id.
    ready: BTreeMap<u64, String>,
    /// The jobs that workers have taken, by receipt, each with the time at which it returns.
    hidden: BTreeMap<u64, (Job, LogTime)>,
    /// The time of return and the receipt of each hidden job, the earliest first.
    deadlines: BTreeSet<(LogTime, u64)>,
}

impl Jobs {
    /// Skips ids and receipts after a restore from a backup, because workers have seen some that
    /// the backup does not know. 2⁴⁰ are as many as 100,000 takes a second use in four months.
    pub fn skip_numbers(&mut self) {
        self.last_id += 1 << 40;
        self.last_receipt += 1 << 40;
    }

    fn count(&self) -> usize {
        self.ready.len() + self.hidden.len()
    }

    fn put(&mut self, body: String) -> Reply {
        if self.count() >= MAX_JOBS || body.len() > MAX_BODY_BYTES {
            return Reply::NoRoom;
        }
        self.last_id += 1;
        self.ready.insert(self.last_id, body);
        Reply::Added(self.last_id)
    }

    fn take(&mut self, hide: Duration) -> Reply {
        let Some((id, body)) = self.ready.pop_first() else { return Reply::NoJob };
        self.last_receipt += 1;
        let job = Job { id, receipt: self.last_receipt, body };

        let until = self.now + hide;
        self.deadlines.insert((until, job.receipt));
        self.hidden.insert(job.receipt, (job.clone(), until));
        Reply::Job(job)
    }

    fn remove_hidden(&mut self, receipt: u64) -> Option<Job> {
        let (job, until) = self.hidden.remove(&receipt)?;
        self.deadlines.remove(&(until, receipt));
        Some(job)
    }
}

impl StateMachine for Jobs {
    type Request = Request;
    type Reply = Reply;

    fn do_op(&mut self, request: Request) -> Reply {
        match request {
            Request::Put { body } => self.put(body),
            Request::Take { hide_ms } => self.take(Duration::from_millis(hide_ms)),
            Request::Ack { receipt } => match self.remove_hidden(receipt) {
                Some(_) => Reply::Done,
                None => Reply::TooLate,
            },
        }
    }
}

/// The name by which servers and clients find each other.
impl Service for Jobs {
    const NAME: &'static str = "Jobs";
}

impl Timed for Jobs {
    fn advance(&mut self, now: LogTime) {
        self.now = now;
        while let Some(&(until, receipt)) = self.deadlines.first()
            && until <= self.now
            && let Some(job) = self.remove_hidden(receipt)
        {
            self.ready.insert(job.id, job.body);
        }
    }

    fn next_deadline(&self) -> Option<LogTime> {
        self.deadlines.first().map(|(until, _)| *until)
    }
}

impl Queries for Jobs {
    type Query = Query;
    type Answer = usize;

    fn query(&self, query: &Query) -> Option<usize> {
        match query {
            Query::Count => Some(self.count()),
            Query::Ready => Some(self.ready.len()).filter(|ready| *ready > 0),
            Query::Empty => Some(self.count()).filter(|count| *count == 0),
        }
    }

    fn waiters_to_wake(query: &Query, jobs: &usize) -> usize {
        if *query == Query::Ready { *jobs } else { usize::MAX }
    }
}
