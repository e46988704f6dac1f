//! Inspection callbacks (*looks*), which the simulator calls between the steps of a node.
//!
//! A look must never see a change that is half done, and must not affect the run. The tests check
//! the latter by comparing trace hashes, which sum up all events of a run, with and without looks.
//! They collect what a look sees under a `parking_lot` lock, which the simulator does not notice.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use labrt::sim::Received::{self, Count, Number};
use labrt::sim::{self, Config, Pauses};
use labrt::{Mutex, Node, channel};

use crate::{join_all, ms};

const SERVER_TASKS: u64 = 4;
const INCREMENTS_EACH: u64 = 10;

fn without_looks(seed: u64) -> Config {
    Config::new(seed).pauses(Pauses::LABS)
}

fn with_looks(seed: u64) -> Config {
    let mut config = without_looks(seed);
    config.looks = true;
    config
}

// ---- looking at state behind a lock ------------------------------------------------------------

/// Two counters that are equal whenever their lock is free.
#[derive(Clone, Copy, Default)]
struct Counters {
    started: u64,
    completed: u64,
}

/// Lets the test and the tasks of a server increment the counters, while `look` inspects the
/// server. Returns the trace hash.
fn run_counters(config: Config, look: impl Fn(&Mutex<Counters>) + Send + 'static) -> u64 {
    let run = sim::run(config, move || {
        let node = Node::new("server");
        let counters = Arc::new(Mutex::new(Counters::default()));
        node.enter(|| {
            let counters = Arc::clone(&counters);
            sim::look_between_steps(move |_| {
                look(&counters);
                true // keeps the look registered
            });
        });

        let increment = move || {
            for _ in 0..INCREMENTS_EACH {
                let mut counters = counters.lock();
                counters.started += 1;
                labrt::sleep(ms(1));
                counters.completed += 1;
            }
        };
        let tasks = (0..SERVER_TASKS).map(|_| node.spawn("counter", increment.clone())).collect();
        increment();
        join_all(tasks);
    });
    run.result.expect("the run passes");
    run.report.trace_hash
}

#[test]
fn looks_see_only_finished_changes_and_leave_no_trace() {
    for seed in 1..=10 {
        let seen = Arc::new(parking_lot::Mutex::new(Vec::new()));
        let hash = run_counters(with_looks(seed), {
            let seen = Arc::clone(&seen);
            move |counters| {
                let counters = *counters.lock();
                seen.lock().push(counters);
            }
        });

        let seen = seen.lock();
        assert!(seen.iter().all(|counters| counters.started == counters.completed));
        assert_eq!(seen.last().unwrap().started, (SERVER_TASKS + 1) * INCREMENTS_EACH);

        // A disabled look is never called. It has to abort, because a panic would be caught.
        assert_eq!(hash, run_counters(without_looks(seed), |_| std::process::abort()));
    }
}

#[test]
fn a_look_that_sends_waits_or_panics_changes_nothing() {
    static HAS_SENT: AtomicBool = AtomicBool::new(false);
    let plain_hash = run_counters(without_looks(1), |_| {});

    let hash = run_counters(with_looks(1), |_| {
        let (sender, _receiver) = channel::unbounded();
        let _ = sender.send(());
        HAS_SENT.store(true, Ordering::SeqCst);
    });
    assert_eq!(hash, plain_hash);
    assert!(!HAS_SENT.load(Ordering::SeqCst), "the look is aborted at its send");

    assert_eq!(run_counters(with_looks(1), |_| labrt::sleep(ms(1))), plain_hash);
    assert_eq!(run_counters(with_looks(1), |_| panic!("not written yet")), plain_hash);
}

// ---- looking at channels -----------------------------------------------------------------------
//
// A run can *watch* all channels for one type, here `u32`. A look then learns how far its node has
// read. It gets the `Count` of the values received or, if the receiver has a function that numbers
// its values (such as the index of a log entry), the `Number` of the last one.

/// What the looks at a node have learned about its watched channel, in order.
type Progress = Arc<parking_lot::Mutex<Vec<Received>>>;

/// Registers a look at the current node, which adds to `progress`.
fn record_progress(progress: Progress) {
    sim::look_between_steps(move |_| {
        progress.lock().extend(sim::received());
        true // keeps the look registered
    });
}

/// A server that creates channels of the watched type, and receives 10, 20 and 30 from the first.
#[derive(Clone, Copy)]
struct Reader {
    channels: usize,
    /// Whether the server declares that each value is its own number.
    numbers_values: bool,
}

struct Observed {
    /// What the looks have seen, without repetitions.
    progress: Vec<Received>,
    trace_hash: u64,
}

impl Reader {
    /// Runs this server in a simulation that watches its channels.
    fn observe(self, config: Config) -> Observed {
        let run = sim::run(config, move || {
            sim::watch_channels::<u32>();
            let _channel_of_another_node = channel::unbounded::<u32>();

            let progress = Progress::default();
            let servers_progress = Arc::clone(&progress);
            let task = Node::new("server").spawn("reader", move || {
                record_progress(servers_progress);
                self.send_and_receive();
            });
            task.join().unwrap();
            progress
        });

        let mut progress = run.result.expect("the run passes").lock().clone();
        progress.dedup();
        Observed { progress, trace_hash: run.report.trace_hash }
    }

    /// The server's task. It also uses a channel of another type, which looks must ignore.
    fn send_and_receive(self) {
        let (unwatched_sender, unwatched_receiver) = channel::unbounded::<u8>();
        let channels: Vec<_> = (0..self.channels).map(|_| channel::unbounded::<u32>()).collect();
        let (sender, receiver) = &channels[0];
        if self.numbers_values {
            receiver.number_by(|value| u64::from(*value));
        }

        for value in [10, 20, 30] {
            sender.send(value).unwrap();
            unwatched_sender.send(1).unwrap();
            labrt::sleep(ms(1));
            assert_eq!(receiver.recv(), Ok(value));
            assert_eq!(unwatched_receiver.recv(), Ok(1));
        }
    }
}

#[test]
fn looks_see_what_a_node_has_received_from_a_watched_channel() {
    let reader = Reader { channels: 1, numbers_values: false };
    let plain_hash = reader.observe(without_looks(1)).trace_hash;

    let counted = reader.observe(with_looks(1));
    assert_eq!(counted.progress, [0, 1, 2, 3].map(Count));
    assert_eq!(counted.trace_hash, plain_hash);

    let numbered = Reader { numbers_values: true, ..reader }.observe(with_looks(1));
    assert_eq!(numbered.progress, [Count(0), Number(10), Number(20), Number(30)]);
    assert_eq!(numbered.trace_hash, plain_hash);
}

#[test]
fn of_several_watched_channels_only_numbered_values_are_seen() {
    let numbered = Reader { channels: 2, numbers_values: true }.observe(with_looks(1));
    assert_eq!(numbered.progress, [10, 20, 30].map(Number));

    let counted = Reader { channels: 2, numbers_values: false }.observe(with_looks(1));
    assert_eq!(counted.progress, [], "nobody knows which of the two matters");
}
