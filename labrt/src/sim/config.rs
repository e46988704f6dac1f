//! The settings of a run.

use std::time::Duration;

use super::policy::Policy;

/// Random pauses of tasks, as `docs/DETERMINISM.md` describes them.
///
/// Without pauses, a check under a lock and the action that follows its release nearly always
/// happen at the same virtual time. So the mistake never shows that another task may run in
/// between.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Pauses {
    /// On average, one in this many of these points delays the task; 0 turns pauses off.
    pub one_in: u32,
    /// The longest pause. Half of the pauses are shorter than an eighth of it.
    pub longest: Duration,
}

impl Pauses {
    /// Tasks are never held up.
    pub const NONE: Pauses = Pauses { one_in: 0, longest: Duration::ZERO };

    /// The pauses of the labs. They find most mistakes of this kind and cost some percent of the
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
    /// Stalls at one in `one_in` of the points at which a task could [pause](Pauses), if the path
    /// of this point, or of the line that spawned the task, contains `folder`. A stall lasts
    /// between half of `longest` and all of it, but at most an hour. With `one_in` 0, no task
    /// stalls.
    pub fn new(folder: &'static str, one_in: u32, longest: Duration) -> Stalls {
        Stalls { folder, one_in, longest: longest.min(Duration::from_secs(3600)) }
    }
}

/// How a simulation is to be run.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Config {
    pub seed: u64,
    /// Virtual time after which the run fails. Default: 120 s, the course's limit for a test.
    pub time_limit: Duration,
    /// The number of switches at one virtual time after which the run fails as a livelock. Default:
    /// 1,000,000.
    pub switches_at_once: u64,
    /// CPU time that a task of the test may use without a switch. Default: 10 s.
    ///
    /// Of wall-clock time, a task may use thirty times as much. So a loaded machine does not turn a
    /// slow run into a failed one.
    pub runaway: Duration,
    /// The same for the tasks of all other nodes, which check no histories. Default: 3 s.
    pub server_runaway: Duration,
    /// Wall-clock time for which the thread of the simulation may sleep (in a real lock, a real
    /// sleep, or blocking I/O) before the run fails. Default: 4 s. For a single task, never more
    /// than three times the limit of CPU time without a switch.
    pub asleep: Duration,
    /// CPU time that a run may use while virtual time stands still, however often tasks switch.
    /// Default: 60 s.
    ///
    /// Of wall-clock time, it may use ten times as much.
    pub standstill: Duration,
    /// The largest number of tasks that may exist at a time. Default: 5,000.
    pub tasks: usize,
    /// One in this many operations on a free lock lets another task run first, as the seed decides;
    /// 0 turns this off. Default: 8.
    pub lock_yield_one_in: u32,
    /// How often and for how long tasks are delayed. Default: never.
    pub pauses: Pauses,
    /// The size of a task's stack in bytes. Untouched pages cost no memory. Default: 1 MiB,
    /// half of an OS thread's, which leaves room for the large frames of unoptimised code.
    pub stack_size: usize,
    /// Whether to keep the list of all events, for comparing runs. Default: off.
    pub record: bool,
    /// Whether the run continues after a [broken invariant](super::broken), because somebody looks
    /// at the consequences. Default: off.
    pub goes_on: bool,
    /// Whether the run takes [looks](super::look_between_steps). Default: off.
    pub looks: bool,
    /// The policy that selects the next task. Default: all ready tasks have the same probability.
    pub policy: Policy,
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
            stack_size: 1024 * 1024,
            record: false,
            goes_on: false,
            looks: false,
            policy: Policy::default(),
        }
    }

    /// Sets the limits of CPU time without a switch, for all tasks.
    #[must_use]
    pub fn runaway(mut self, limit: Duration) -> Config {
        (self.runaway, self.server_runaway) = (limit, limit);
        self
    }
}

macro_rules! setters {
    ($($field:ident: $type:ty),* $(,)?) => {
        /// Each function sets the field of its name.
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
    policy: Policy,
}
