//! The costs of the simulator's parts. Each figure is for one operation. All operations run inside
//! one simulation, so the cost of starting it is not included.
//!
//! `cargo bench -p benches --bench runtime`

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use criterion::{Criterion, criterion_group, criterion_main};
use labrt::sim::{self, Config};
use labrt::{Mutex, Node, channel, oneshot};

/// Runs `operations(n)`, which executes its operation `n` times, in a separate simulation. Returns
/// the CPU time.
fn timed(count: u64, operations: impl FnOnce(u64) + Send + 'static) -> Duration {
    // Lift the limits that detect endless runs, and the random yields at locks.
    let mut config = Config::new(1).switches_at_once(u64::MAX).time_limit(Duration::MAX);
    config.lock_yield_one_in = 0;

    let run = sim::run(config, move || {
        let start = cpu_time();
        operations(count);
        // The clock may not advance during a short sample, and criterion rejects a time of zero.
        cpu_time().saturating_sub(start).max(Duration::from_nanos(1))
    });
    run.result.expect("a benchmark does not fail")
}

/// The CPU time of this OS thread, which does not depend on other load. Linux updates it every few
/// milliseconds, which is a small part of a sample.
fn cpu_time() -> Duration {
    let text = std::fs::read_to_string("/proc/thread-self/schedstat").expect("Linux");
    let nanos = text.split_whitespace().next().and_then(|nanos| nanos.parse().ok());
    Duration::from_nanos(nanos.expect("a number of nanoseconds"))
}

/// Executes `operation` about `count` times in all, spread evenly over concurrent tasks.
fn spread_over_tasks(tasks: u64, count: u64, operation: impl Fn() + Clone + Send + 'static) {
    let share = count.div_ceil(tasks);
    let mut handles = Vec::with_capacity(tasks as usize);
    for _ in 0..tasks {
        let operation = operation.clone();
        handles.push(labrt::spawn(move || {
            for _ in 0..share {
                operation();
            }
        }));
    }
    for handle in handles {
        handle.join().expect("it ends");
    }
}

/// Spawns tasks that nobody joins, and yields after each so that it can finish.
fn spawn_and_finish(count: u64) {
    let node = Node::current();
    for _ in 0..count {
        node.spawn_detached("short", || ());
        labrt::yield_now();
    }
}

fn spawn_and_join(count: u64) {
    for _ in 0..count {
        labrt::spawn(|| ()).join().expect("it ends");
    }
}

fn lock_uncontended(count: u64) {
    let lock = Mutex::new(0);
    for _ in 0..count {
        *lock.lock() += 1;
    }
}

/// Each task yields while it holds the lock, so that the others have to queue for it.
fn lock_contended(count: u64) {
    let lock = Arc::new(Mutex::new(0));
    spread_over_tasks(64, count, move || {
        let mut guard = lock.lock();
        labrt::yield_now();
        *guard += 1;
    });
}

fn channel_round_trip(count: u64) {
    let (request_sender, requests) = channel::bounded(1);
    let (reply_sender, replies) = channel::bounded(1);
    labrt::spawn(move || {
        for value in requests.iter() {
            reply_sender.send(value).unwrap();
        }
    });

    for value in 0..count {
        request_sender.send(value).expect("the echo lives");
        replies.recv().expect("the echo lives");
    }
}

/// Waits for values that a timer's callback sends, so that no second task is involved.
fn oneshot_by_callback(count: u64) {
    for value in 0..count {
        let (sender, receiver) = oneshot::channel();
        labrt::after(Duration::from_micros(1), move || sender.send(value).unwrap());
        receiver.recv().expect("it is sent");
    }
}

/// Kills `count` sleeping tasks by crashing their nodes.
fn kill_tasks(count: u64) {
    const TASKS_PER_NODE: u64 = 100;
    let mut remaining = count;
    while remaining > 0 {
        let batch = remaining.min(TASKS_PER_NODE);
        let node = Node::new("victim");
        for _ in 0..batch {
            node.spawn_detached("victim", || labrt::sleep(Duration::from_secs(1)));
        }

        // Let the tasks start, so that the crash has stacks to unwind.
        labrt::sleep(Duration::from_nanos(1));
        node.crash().expect("this is a simulation");
        remaining -= batch;
    }
}

/// Adds a benchmark whose `operations` are [`timed`] inside a simulation.
fn bench(criterion: &mut Criterion, name: &str, operations: impl Fn(u64) + Copy + Send + 'static) {
    criterion.bench_function(name, |bencher| bencher.iter_custom(|count| timed(count, operations)));
}

fn runtime(criterion: &mut Criterion) {
    for tasks in [2, 16, 128] {
        let switch = move |count| spread_over_tasks(tasks, count, labrt::yield_now);
        bench(criterion, &format!("switch among {tasks}"), switch);
    }
    for tasks in [16, 128] {
        let sleep_once = || labrt::sleep(Duration::from_micros(50));
        let sleep = move |count| spread_over_tasks(tasks, count, sleep_once);
        bench(criterion, &format!("sleep, {tasks} tasks"), sleep);
    }

    bench(criterion, "spawn and finish", spawn_and_finish);
    bench(criterion, "spawn and join", spawn_and_join);
    bench(criterion, "lock, free", lock_uncontended);
    bench(criterion, "lock, handed over among 64", lock_contended);
    bench(criterion, "channel, there and back", channel_round_trip);
    bench(criterion, "oneshot by callback", oneshot_by_callback);
    bench(criterion, "kill", kill_tasks);

    // This is the cost of starting a simulation, which the other figures leave out.
    criterion.bench_function("a whole empty run", |bencher| {
        bencher.iter(|| {
            let touched = Arc::new(AtomicBool::new(false));
            sim::run(Config::new(1), move || touched.store(true, Ordering::Relaxed)).report
        });
    });
}

criterion_group! {
    name = benches;
    config = Criterion::default()
        .warm_up_time(Duration::from_millis(200))
        .measurement_time(Duration::from_millis(600))
        .sample_size(10);
    targets = runtime
}
criterion_main!(benches);
