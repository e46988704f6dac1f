//! The replies and answers of a correct queue. The model knows no time: any job that was taken may
//! be ready again. `main.rs` checks when that happens.
//!
//! The linearizability checker, porcupine, searches for an order of the recorded calls in which
//! this model allows every reply. A *receipt* is the number that a worker gets with a job, and with
//! which it acknowledges that job.

use std::collections::BTreeMap;

use jobs::machine::{Job, Query, Reply, Request};
use porcupine::modelling::Outlook;
use porcupine::{Model, Step};

/// What a client has sent. A request may change the queue, whereas a query only reads it.
#[derive(Clone, PartialEq, Debug)]
pub enum Input {
    Request(Request),
    Query(Query),
}

/// What the client got back: the reply to a request, or the answer to a query.
#[derive(Clone, PartialEq, Debug)]
pub enum Output {
    Reply(Reply),
    Answer(Option<usize>),
}

/// What the replies so far reveal about the queue.
#[derive(Clone, Default, PartialEq, Eq, Hash, Debug)]
pub struct Queue {
    /// The number of jobs that were added, which is also the last id.
    puts: u64,
    /// The number of successful takes, which is also the last receipt.
    takes: u64,
    /// The jobs that are not done, by id.
    jobs: BTreeMap<u64, QueuedJob>,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct QueuedJob {
    body: String,
    /// The receipt of its last take, or `None` if the job is known to be ready.
    receipt: Option<u64>,
}

impl Queue {
    /// The ids of the jobs that are known to be ready.
    fn ready(&self) -> impl Iterator<Item = u64> {
        self.jobs.iter().filter(|(_, job)| job.receipt.is_none()).map(|(id, _)| *id)
    }

    fn id_with_receipt(&self, receipt: u64) -> Option<u64> {
        self.jobs.iter().find(|(_, job)| job.receipt == Some(receipt)).map(|(id, _)| *id)
    }

    /// The state after the request, or `None` if a correct queue could not give this reply.
    fn after(mut self, request: &Request, reply: &Reply) -> Option<Queue> {
        match (request, reply) {
            (Request::Put { body }, Reply::Added(id)) => self.after_put(*id, body),
            (Request::Take { .. }, Reply::Job(job)) => self.after_take(job),
            (Request::Take { .. }, Reply::NoJob) if self.ready().count() == 0 => Some(self),
            (Request::Ack { receipt }, Reply::Done) => {
                let id = self.id_with_receipt(*receipt)?;
                self.jobs.remove(&id);
                Some(self)
            }
            (Request::Ack { receipt }, Reply::TooLate) => {
                // Any job may have returned by now, and this reply shows that this one has.
                if let Some(id) = self.id_with_receipt(*receipt) {
                    self.jobs.get_mut(&id)?.receipt = None;
                }
                Some(self)
            }
            _ => None,
        }
    }

    /// A new job must get the next id.
    fn after_put(mut self, id: u64, body: &str) -> Option<Queue> {
        if id != self.puts + 1 {
            return None;
        }
        self.puts += 1;
        self.jobs.insert(id, QueuedJob { body: body.to_owned(), receipt: None });
        Some(self)
    }

    /// A worker must get the oldest job that is ready, unchanged and with the next receipt.
    fn after_take(mut self, taken: &Job) -> Option<Queue> {
        let skips_older_job = self.ready().any(|id| id < taken.id);
        let queued = self.jobs.get_mut(&taken.id)?;
        if skips_older_job || taken.body != queued.body || taken.receipt != self.takes + 1 {
            return None;
        }
        self.takes += 1;
        queued.receipt = Some(taken.receipt);
        Some(self)
    }

    /// Whether a correct queue could give this answer, if any of the taken jobs may be ready again.
    fn may_answer(&self, query: Query, answer: Option<usize>) -> bool {
        match (query, answer) {
            (Query::Count, answer) => answer == Some(self.jobs.len()),
            (Query::Empty, answer) => answer == self.jobs.is_empty().then_some(0),
            (Query::Ready, None) => self.ready().count() == 0,
            (Query::Ready, Some(ready)) => {
                (self.ready().count().max(1)..=self.jobs.len()).contains(&ready)
            }
        }
    }
}

pub struct JobsModel;

impl Model for JobsModel {
    type State = Queue;
    type Input = Input;
    type Output = Output;

    fn init(&self) -> Queue {
        Queue::default()
    }

    /// The clients of the tests wait for the reply to each request, but may give up a query.
    fn step(&self, queue: &Queue, input: &Input, output: Option<&Output>) -> Step<Queue> {
        let after = match (input, output) {
            (Input::Request(request), Some(Output::Reply(reply))) => {
                queue.clone().after(request, reply)
            }
            (Input::Query(query), Some(Output::Answer(answer))) => {
                queue.may_answer(*query, *answer).then(|| queue.clone())
            }
            (Input::Query(_), None) => Some(queue.clone()),
            _ => None,
        };
        after.map_or(Step::Illegal, Step::To)
    }

    /// Without this, the search would try every order of a hundred concurrent queries.
    fn read_only(&self, input: &Input, output: Option<&Output>) -> bool {
        matches!((input, output), (Input::Query(_), _) | (_, Some(Output::Reply(Reply::NoJob))))
    }

    /// Without this, it would try every subset of the concurrent acknowledgements that are late.
    /// One changes nothing unless a job has its receipt, and no receipt is given out twice.
    fn outlook(&self, queue: &Queue, input: &Input, output: Option<&Output>) -> Outlook {
        let (Input::Request(Request::Ack { receipt }), Some(Output::Reply(Reply::TooLate))) =
            (input, output)
        else {
            return Outlook::Unsure;
        };
        match queue.id_with_receipt(*receipt) {
            Some(_) => Outlook::Moves,
            None if *receipt <= queue.takes => Outlook::Spent,
            None => Outlook::Idle,
        }
    }
}
