//! The settings of a run: its seed, how its tasks are scheduled and delayed, and the limits at
//! which it counts as stuck.
//!
//! The limits refer to three clocks. *Virtual time* is the simulated one, which stands still while
//! tasks run. A task that never yields therefore has to be detected by the *CPU time* of the
//! simulation's OS thread or, if that thread is blocked, by *wall-clock time*.
//!
//! | a run fails if | limit |
//! |---|---|
//! | it needs too much virtual time | `time_limit` |
//! | tasks keep switching, but virtual time stands still | `switches_at_once`, `standstill` |
//! | one task computes without ever letting another run | `runaway`, `server_runaway` |
//! | a task blocks the OS thread, which all tasks share | `asleep` |
//! | tasks pile up | `tasks` |

use std::time::Duration;

/// Short random delays of tasks, as `docs/testing/simulator-rules.md` describes them.
///
/// Pauses expose code that checks a condition under a lock, releases the lock, and then acts on the
/// condition. Without them, the check and the action nearly always happen at the same virtual time,
/// so nothing can come between them.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Pauses {
    /// A task can be paused before a lock, a send or a disk write, and after a disk write. On
    /// average, one in this many of these points gets a pause; 0 turns pauses off.
    pub one_in: u32,
    /// The longest pause. Half of the pauses are shorter than an eighth of it.
    pub longest: Duration,
}

impl Pauses {
    /// Tasks are never paused.
    pub const NONE: Pauses = Pauses { one_in: 0, longest: Duration::ZERO };

    /// The pauses of the lab tests. They find most such races, and add a few percent to the running
    /// time.
    pub const LABS: Pauses = Pauses { one_in: 16, longest: Duration::from_millis(30) };
}

/// Long delays for the tasks of some source files: see [`set_stalls`](super::set_stalls).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Stalls {
    pub(super) folder: &'static str,
    pub(super) one_in: u32,
    pub(super) longest: Duration,
}

impl Stalls {
    /// A stall is drawn as a number of microseconds, which has to fit into 32 bits.
    const MAX_LENGTH: Duration = Duration::from_hours(1);

    /// Stalls a task at one in `one_in` of the points at which it could [pause](Pauses), provided
    /// that the source path of that point, or of the line that spawned the task, contains `folder`.
    /// A stall lasts between half of `longest` and all of it, but at most an hour. If `one_in` is
    /// 0, no task stalls.
    pub fn new(folder: &'static str, one_in: u32, longest: Duration) -> Stalls {
        Stalls { folder, one_in, longest: longest.min(Stalls::MAX_LENGTH) }
    }
}

/// The settings of a simulation.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Config {
    /// Determines every choice of the run, so the same seed and settings give the same run.
    pub seed: u64,

    // ---- limits ----
    /// Virtual time after which the run fails. Default: 120 s, the course's limit for a test.
    pub time_limit: Duration,
    /// The run fails as a livelock after this many task switches without virtual time advancing.
    /// Default: 1,000,000.
    pub switches_at_once: u64,
    /// CPU time that a task of the test may use without a switch. Default: 10 s.
    ///
    /// The limit in wall-clock time is thirty times as high, so that a busy machine does not make a
    /// slow run fail. Only Linux tells us the CPU time, so elsewhere that higher limit applies.
    pub runaway: Duration,
    /// Like `runaway`, for the tasks of all other nodes. It is lower because those do not run the
    /// linearizability checker. Default: 3 s.
    pub server_runaway: Duration,
    /// How long the simulation's OS thread may be blocked (in a real lock, a real sleep or I/O), in
    /// wall-clock time, before the run fails. For a single task, the limit is at most three times
    /// its runaway limit. Default: 4 s.
    pub asleep: Duration,
    /// CPU time that a run may use while virtual time stands still, however often tasks switch.
    /// Default: 60 s.
    ///
    /// The limit in wall-clock time is ten times as high.
    pub standstill: Duration,
    /// The largest number of tasks that may exist at a time. Default: 5,000.
    pub tasks: usize,

    // ---- how tasks are run and observed ----
    /// One in this many operations on a free lock lets another task run first, as the seed decides;
    /// 0 turns this off. Default: 8.
    pub lock_yield_one_in: u32,
    /// How often and for how long tasks are delayed. Default: never.
    pub pauses: Pauses,
    /// Turns on the [fine mode](crate::fine) for the source files whose paths contain one of these
    /// texts. Default: none.
    #[doc(hidden)] // for the library's own tests
    pub fine: &'static [&'static str],
    /// The size of a task's stack in bytes. Untouched pages cost no memory. Default: 1 MiB,
    /// half of an OS thread's, which leaves room for the large frames of unoptimised code.
    pub stack_size: usize,
    /// Whether to keep the list of all events, for comparing runs. Default: off.
    pub record: bool,
    /// Whether the run continues after a [broken invariant](super::broken), so that you can watch
    /// the consequences. Default: off.
    pub goes_on: bool,
    /// Whether [inspection callbacks](super::look_between_steps) are enabled. Default: off.
    pub looks: bool,
    /// Called on the thread that waits for the run, if the run seems to hang and the system cannot
    /// tell that from a busy machine. The text says what is known. Default: does nothing.
    #[doc(hidden)] // for the runner, which passes the text on to the user
    pub on_suspected_hang: fn(&str),
}

impl Config {
    /// The defaults, with this seed.
    pub fn new(seed: u64) -> Config {
        Config {
            seed,
            time_limit: Duration::from_secs(120),
            switches_at_once: 1_000_000,
            runaway: Duration::from_secs(10),
            server_runaway: Duration::from_secs(3),
            asleep: Duration::from_secs(4),
            standstill: Duration::from_secs(60),
            tasks: 5_000,
            lock_yield_one_in: 8,
            pauses: Pauses::NONE,
            fine: &[],
            stack_size: 1024 * 1024,
            record: false,
            goes_on: false,
            looks: false,
            on_suspected_hang: |_| {},
        }
    }

    /// Sets the limits of CPU time without a switch, for all tasks.
    #[must_use]
    pub fn runaway(mut self, limit: Duration) -> Config {
        self.runaway = limit;
        self.server_runaway = limit;
        self
    }
}

/// Defines a builder method for each of these fields of [`Config`].
macro_rules! setters {
    ($($field:ident: $type:ty),* $(,)?) => {
        /// Each method sets the field of the same name.
        impl Config {
            $(
                #[must_use]
                pub fn $field(mut self, $field: $type) -> Config {
                    self.$field = $field;
                    self
                }
            )*
        }
    };
}

setters! {
    time_limit: Duration,
    standstill: Duration,
    tasks: usize,
    pauses: Pauses,
    record: bool,
    switches_at_once: u64,
}
