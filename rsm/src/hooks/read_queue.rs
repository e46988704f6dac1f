//! Limits the number of tasks that wait for the machine in order to read it.
//!
//! A read normally runs on the task that has confirmed it. On threads, a task that waits occupies a
//! thread, so a machine that is stuck would collect a new one with every query. Beyond
//! [`MAX_READING_TASKS`], reads therefore wait in a queue, which one further task works through.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use labrt::Mutex;
use labrt::fine::AtomicUsize;

use crate::StateMachine;
use crate::shared::Shared;

/// The most tasks that run reads of one server, or wait to do so, apart from that of the queue.
const MAX_READING_TASKS: usize = 32;

/// The most reads that wait in the queue. Further ones are refused.
const MAX_QUEUED: usize = 100_000;

/// Locks the machine, reads it and answers the caller. With `None`, it refuses the caller instead.
type Read<M> = Box<dyn FnOnce(Option<&Shared<M>>) + Send>;

pub(super) struct ReadQueue<M: StateMachine> {
    reading_tasks: AtomicUsize,
    queue: Mutex<Queue<M>>,
}

struct Queue<M: StateMachine> {
    reads: VecDeque<Read<M>>,
    has_task: bool,
}

impl<M: StateMachine> ReadQueue<M> {
    pub(super) fn new() -> ReadQueue<M> {
        let queue = Queue { reads: VecDeque::new(), has_task: false };
        ReadQueue { reading_tasks: AtomicUsize::new(0), queue: Mutex::new(queue) }
    }
}

/// Calls `read`, which waits for the machine, with the server. If many tasks do that already, it is
/// called later on another task, or with `None` if it is refused.
pub(crate) fn run_read<M: StateMachine>(
    shared: &Arc<Shared<M>>,
    read: impl FnOnce(Option<&Shared<M>>) + Send + 'static,
) {
    let reading_tasks = &shared.hooks.read_queue.reading_tasks;
    if reading_tasks.fetch_add(1, Relaxed) < MAX_READING_TASKS {
        read(Some(shared));
    } else {
        enqueue(shared, Box::new(read));
    }
    reading_tasks.fetch_sub(1, Relaxed);
}

fn enqueue<M: StateMachine>(shared: &Arc<Shared<M>>, read: Read<M>) {
    let mut queue = shared.hooks.read_queue.queue.lock();
    if queue.reads.len() >= MAX_QUEUED {
        drop(queue);
        return run_contained(read, None);
    }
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
        let mut queue = shared.hooks.read_queue.queue.lock();
        let Some(read) = queue.reads.pop_front() else {
            queue.has_task = false;
            return;
        };
        drop(queue);
        run_contained(read, Some(shared));
    }
}

/// A read that is skipped drops the user's closure.
fn run_contained<M: StateMachine>(read: Read<M>, shared: Option<&Shared<M>>) {
    let _ = super::contain(&"the destructor of a read", || read(shared));
}
