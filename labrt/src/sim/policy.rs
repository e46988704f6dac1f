//! Scheduling policies, which select the next task when several can run.
//!
//! By default every choice is random, with the same probability for each candidate. This finds most
//! bugs. It rarely finds a bug that needs one task to be slow at two or three particular points,
//! because random choices do not keep a task slow for long. [`Policy::pct`] does, and
//! [`Policy::scripted`] repeats a recorded order.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use rand::rngs::Xoshiro256PlusPlus;
use rand::{Rng as _, SeedableRng};

use super::ids::TaskNumber;

/// A task that could run now.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct ReadyTask {
    /// Number of the task, in order of spawning.
    pub number: u64,
    pub name: &'static str,
    /// The number of its node, in order of creation.
    pub node: u32,
}

/// Makes the choices of a run.
///
/// A scheduler must be deterministic: the same calls must give the same answers. It must not call
/// labrt, because the state of the simulation is borrowed during its calls.
pub trait Scheduler: Send {
    /// The index in `ready` of the task that runs next. `ready` is never empty. Its order has no
    /// meaning, but it is the same in every run of a seed.
    fn next_task(&mut self, ready: &[ReadyTask]) -> usize;

    /// Whether the running task lets others run first at a point where it need not wait, such as a
    /// free lock. The default policy answers yes once in `one_in` times. Called only while another
    /// task is ready.
    fn yields(&mut self, one_in: u32) -> bool;

    /// The index of the waiter to wake, below `count`, which is at least 2.
    fn waiter(&mut self, count: usize) -> usize;

    /// Called when the task with this number has called [`yield_now`](crate::yield_now). A task
    /// that waits for others by yielding in a loop must not be chosen forever.
    fn yielded(&mut self, _task: u64) {}
}

/// Creates the scheduler of a run from its seed.
type SchedulerFactory = dyn Fn(u64) -> Box<dyn Scheduler> + Send + Sync;

/// Selects the scheduler of a run.
#[derive(Clone, Default)]
pub struct Policy {
    /// Creates the scheduler. `None` selects the random one.
    make: Option<Arc<SchedulerFactory>>,
}

impl Policy {
    /// All candidates have the same probability.
    pub fn random() -> Policy {
        Policy::default()
    }

    /// Random priorities (PCT: Burckhardt, Kothari, Musuvathi, Nagarakatte, "A Randomized Scheduler
    /// with Probabilistic Guarantees of Finding Bugs", ASPLOS 2010).
    ///
    /// Every task gets a random priority, and the ready task with the highest priority runs. At
    /// `changes` random steps among the first `steps`, the running task gets the lowest priority.
    /// If a bug needs `changes` + 1 ordering constraints among n tasks, each seed finds it with a
    /// probability of at least 1 / (n · steps ^ `changes`).
    ///
    /// A task that calls `yield_now` also gets the lowest priority.
    pub fn pct(changes: usize, steps: u64) -> Policy {
        Policy::custom(move |seed| Box::new(Pct::new(seed, changes, steps)))
    }

    /// Runs tasks in this order of their numbers, as recorded by
    /// [`Event::Switch`](super::Event::Switch). A number that is not ready is skipped. After the
    /// end of the script, the choices are random. The choices of waiters, and at free locks, are
    /// always random. So a recorded order repeats its run under the same seed.
    pub fn scripted(order: Vec<u64>) -> Policy {
        let order = Arc::new(order);
        Policy::custom(move |seed| {
            Box::new(Scripted {
                order: Arc::clone(&order),
                next: 0,
                fallback: Random::from_master(&mut master_rng(seed)),
            })
        })
    }

    /// A policy of your own. `make` gets the seed of the run and returns the scheduler.
    pub fn custom(make: impl Fn(u64) -> Box<dyn Scheduler> + Send + Sync + 'static) -> Policy {
        Policy { make: Some(Arc::new(make)) }
    }

    /// Creates the scheduler of a run. `None` stands for the random one, which the world has built
    /// in.
    pub(super) fn scheduler(&self, seed: u64) -> Option<Box<dyn Scheduler>> {
        self.make.as_ref().map(|make| make(seed))
    }
}

impl fmt::Debug for Policy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.make.is_some() { "Policy(custom)" } else { "Policy(random)" })
    }
}

// ---- random choices -----------------------------------------------------------------------------

/// The generator from which all random number generators of a run are seeded.
pub(super) fn master_rng(seed: u64) -> Xoshiro256PlusPlus {
    Xoshiro256PlusPlus::seed_from_u64(seed)
}

/// The default: each candidate has the same probability.
pub(super) struct Random {
    rng: Xoshiro256PlusPlus,
}

impl Random {
    /// The widest range that [`below`](Random::below) supports, because it uses 32 random bits.
    pub(super) const MAX_COUNT: usize = u32::MAX as usize;

    /// Seeds a new generator from `master`. The scheduler's must be the first one taken.
    pub(super) fn from_master(master: &mut Xoshiro256PlusPlus) -> Random {
        Random { rng: Xoshiro256PlusPlus::from_rng(master) }
    }

    /// A number below `count`. If there is no choice, no random number is used.
    #[inline]
    pub(super) fn below(&mut self, count: usize) -> usize {
        if count <= 1 {
            return 0;
        }

        // Scale 32 random bits to the range by a multiplication, which is faster than a division.
        let high = self.rng.next_u64() >> 32;
        ((high * count as u64) >> 32) as usize
    }
}

// ---- random priorities (PCT) --------------------------------------------------------------------

type Priority = u64;

/// New tasks get priorities above this value, and demoted tasks get priorities below it.
const DEMOTION_THRESHOLD: Priority = 1 << 32;

/// The scheduler of [`Policy::pct`].
struct Pct {
    rng: Random,
    /// The priority of each task, by its number. The ready task with the highest one runs.
    priorities: BTreeMap<TaskNumber, Priority>,
    /// The steps at which the running task is demoted, in descending order.
    demotion_steps: Vec<u64>,
    /// The number of times that a task has been chosen.
    step: u64,
    /// The priority of the most recently demoted task. The next one gets one less.
    lowest_priority: Priority,
}

impl Pct {
    fn new(seed: u64, changes: usize, steps: u64) -> Pct {
        let mut rng = Random::from_master(&mut master_rng(seed));
        let steps = usize::try_from(steps).unwrap_or(usize::MAX).min(Random::MAX_COUNT);

        let mut demotion_steps: Vec<u64> =
            (0..changes).map(|_| 1 + rng.below(steps) as u64).collect();
        demotion_steps.sort_unstable_by_key(|step| std::cmp::Reverse(*step));
        Pct {
            rng,
            priorities: BTreeMap::new(),
            demotion_steps,
            step: 0,
            lowest_priority: DEMOTION_THRESHOLD,
        }
    }

    /// The index of the first task with the highest priority.
    fn choose_highest(&mut self, ready: &[ReadyTask]) -> usize {
        let mut best_index = 0;
        let mut best_priority = 0;
        for (index, task) in ready.iter().enumerate() {
            let priority = self.priority_of(task.number);
            if priority > best_priority {
                best_index = index;
                best_priority = priority;
            }
        }
        best_index
    }

    /// The priority of a task, which is drawn when it is first needed.
    fn priority_of(&mut self, task: TaskNumber) -> Priority {
        let draw = || DEMOTION_THRESHOLD + 1 + self.rng.below(Random::MAX_COUNT) as u64;
        *self.priorities.entry(task).or_insert_with(draw)
    }

    /// Gives a task a lower priority than any other has.
    fn demote(&mut self, task: TaskNumber) {
        self.lowest_priority -= 1;
        self.priorities.insert(task, self.lowest_priority);
    }
}

impl Scheduler for Pct {
    fn next_task(&mut self, ready: &[ReadyTask]) -> usize {
        self.step += 1;
        let mut choice = self.choose_highest(ready);
        while self.demotion_steps.last().is_some_and(|step| *step <= self.step) {
            self.demotion_steps.pop();
            self.demote(ready[choice].number);
            choice = self.choose_highest(ready);
        }
        choice
    }

    /// Always yields, so that a change of priorities takes effect at the next switch point.
    fn yields(&mut self, _one_in: u32) -> bool {
        true
    }

    fn waiter(&mut self, count: usize) -> usize {
        self.rng.below(count)
    }

    fn yielded(&mut self, task: u64) {
        self.demote(task);
    }
}

// ---- a recorded order ---------------------------------------------------------------------------

/// The scheduler of [`Policy::scripted`].
struct Scripted {
    /// The numbers of the tasks to run.
    order: Arc<Vec<TaskNumber>>,
    /// The position of the first unused number in `order`.
    next: usize,
    /// Makes the choices that the script leaves open.
    fallback: Random,
}

impl Scheduler for Scripted {
    fn next_task(&mut self, ready: &[ReadyTask]) -> usize {
        // Draw even if the script decides, so that later random choices match the recorded run.
        let random = self.fallback.below(ready.len());
        while let Some(number) = self.order.get(self.next) {
            self.next += 1;
            if let Some(index) = ready.iter().position(|task| task.number == *number) {
                return index;
            }
        }
        random
    }

    fn yields(&mut self, one_in: u32) -> bool {
        self.fallback.below(one_in as usize) == 0
    }

    fn waiter(&mut self, count: usize) -> usize {
        self.fallback.below(count)
    }
}
