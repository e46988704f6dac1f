//! Limits the reads that wait for the machine, and the tasks that they occupy.
//!
//! A read normally runs on the task that has confirmed it, or that has executed the entry which it
//! needs. On threads, a task that waits occupies a thread, so a machine that is stuck would collect
//! a new one with every query. Beyond [`MAX_READING_TASKS`], reads therefore wait in a queue, which
//! one further task works through.

use std::collections::VecDeque;
use std::mem::DropGuard;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use labrt::Mutex;
use labrt::fine::AtomicUsize;
use labrt::panics::contain;
use raft::Index;

use super::ReadError;
use super::early::EarlyReads;
use crate::StateMachine;
use crate::shared::Shared;

/// The most tasks that run reads of one server, or wait to do so, apart from that of the queue.
const MAX_READING_TASKS: usize = 32;

/// The most reads that wait without a task, for an entry or in the queue, and the most that wait
/// for a new leader's first entry. Further ones are refused.
pub(super) const MAX_WAITING: usize = 100_000;

/// Locks the machine, reads it and answers the caller.
type Read<M> = Box<dyn FnOnce(&Shared<M>) + Send>;

pub(crate) struct ReadQueue<M: StateMachine> {
    pub(super) early: EarlyReads<M>,
    waiting_reads: AtomicUsize,
    reading_tasks: AtomicUsize,
    queue: Mutex<Queue<M>>,
}

struct Queue<M: StateMachine> {
    reads: VecDeque<Read<M>>,
    has_task: bool,
}

impl<M: StateMachine> ReadQueue<M> {
    pub(crate) fn new() -> ReadQueue<M> {
        ReadQueue {
            early: EarlyReads::new(),
            waiting_reads: AtomicUsize::new(0),
            reading_tasks: AtomicUsize::new(0),
            queue: Mutex::new(Queue { reads: VecDeque::new(), has_task: false }),
        }
    }
}

/// Calls `read` with the server once its machine has executed `index`, on a task that may wait for
/// the machine's lock. It is called with `None` if too many reads are waiting.
pub(crate) fn run_read<M: StateMachine>(
    shared: &Arc<Shared<M>>,
    index: Index,
    read: impl FnOnce(Result<Option<&Shared<M>>, ReadError>) + Send + 'static,
) {
    let waiting_reads = &shared.read_queue.waiting_reads;
    if waiting_reads.fetch_add(1, Relaxed) >= MAX_WAITING {
        waiting_reads.fetch_sub(1, Relaxed);
        return read(Ok(None));
    }

    let server = Arc::downgrade(shared);
    shared.when_executed(index, move |executed| match (executed, server.upgrade()) {
        (Ok(()), Some(shared)) => run_or_enqueue(&shared, move |shared| {
            shared.read_queue.waiting_reads.fetch_sub(1, Relaxed);
            read(Ok(Some(shared)));
        }),
        _ => read(Err(ReadError::ShutDown)),
    });
}

fn run_or_enqueue<M: StateMachine>(
    shared: &Arc<Shared<M>>,
    read: impl FnOnce(&Shared<M>) + Send + 'static,
) {
    let reading_tasks = &shared.read_queue.reading_tasks;
    let has_room = reading_tasks.fetch_add(1, Relaxed) < MAX_READING_TASKS;
    let _this_task = DropGuard::new(reading_tasks, |tasks| _ = tasks.fetch_sub(1, Relaxed));
    if has_room { read(shared) } else { enqueue(shared, Box::new(read)) }
}

fn enqueue<M: StateMachine>(shared: &Arc<Shared<M>>, read: Read<M>) {
    let mut queue = shared.read_queue.queue.lock();
    queue.reads.push_back(read);
    let had_task = std::mem::replace(&mut queue.has_task, true);
    drop(queue);

    if !had_task {
        let server = Arc::clone(shared);
        shared.node.spawn_detached("rsm-reads", move || work_through_queue(&server));
    }
}

fn work_through_queue<M: StateMachine>(shared: &Shared<M>) {
    loop {
        let mut queue = shared.read_queue.queue.lock();
        let Some(read) = queue.reads.pop_front() else {
            queue.has_task = false;
            return;
        };
        drop(queue);

        // A read that is skipped drops the user's closure.
        let _ = contain(&"the destructor of a read", || read(shared));
    }
}
