//! Generates histories that are small enough for brute force.
//!
//! Their intervals are random and mostly long, with few distinct timestamps, so that they often
//! overlap and touch. Each operation takes effect at a random instant of its interval, which
//! determines its answer. Some answers are then replaced, which may make the history illegal.

use std::cell::RefCell;
use std::collections::BTreeMap;

use porcupine::{Model, Operation, Step};
use rand::{RngExt, SeedableRng};
use rand_xoshiro::Xoshiro256PlusPlus;

pub(crate) type Rng = Xoshiro256PlusPlus;

/// The operations of a model's clients.
pub(crate) type History<M> = Vec<Operation<<M as Model>::Input, <M as Model>::Output>>;

const MAX_CLIENTS: usize = 5;
const MAX_DURATION: u64 = 12;
/// One in this many calls never returns.
const PENDING_ONE_IN: i32 = 12;

pub(crate) fn rng(seed: u64) -> Rng {
    Rng::seed_from_u64(seed)
}

/// The number of histories for each test. `make test-endurance` raises it with `PORCUPINE_CASES`.
pub(crate) fn cases() -> u64 {
    std::env::var("PORCUPINE_CASES").ok().and_then(|text| text.parse().ok()).unwrap_or(500)
}

/// The recipe for a random history.
#[expect(clippy::type_complexity, reason = "three closures over one model's types")]
pub(crate) struct Generator<'a, M: Model> {
    pub(crate) model: &'a M,
    pub(crate) max_operations: usize,
    /// Draws a request.
    pub(crate) input: &'a mut dyn FnMut(&mut Rng) -> M::Input,
    /// Returns what a correct object answers in a state.
    pub(crate) answer: &'a mut dyn FnMut(&M::State, &M::Input, &mut Rng) -> M::Output,
    /// Draws an answer regardless of the state. It may happen to be right.
    pub(crate) corrupt_answer: &'a mut dyn FnMut(&M::Input, &mut Rng) -> M::Output,
}

impl<M: Model> Generator<'_, M> {
    pub(crate) fn generate(self, rng: &mut Rng) -> History<M> {
        let model = self.model;
        let schedule = draw_schedule(rng, self.max_operations);

        // The share of corrupt answers differs between histories, from none to three eighths.
        let corrupt_eighths = rng.random_range(0..4u32);

        // Execute the operations in the order of their effects. Each partition, such as a key, has
        // a state of its own.
        let mut states: BTreeMap<String, M::State> = BTreeMap::new();
        let mut history = Vec::new();
        for Timing { client, call, returned, is_pending, .. } in schedule {
            let input = (self.input)(rng);
            let partition = model.partition(&input).into_owned();
            let state = states.entry(partition).or_insert_with(|| model.init());

            if is_pending {
                let takes_effect = rng.random_bool(0.5);
                if takes_effect && let Step::To(next_state) = model.step(state, &input, None) {
                    *state = next_state;
                }
                history.push(Operation::pending(client, call, input));
                continue;
            }

            let mut output = (self.answer)(state, &input, rng);
            match model.step(state, &input, Some(&output)) {
                Step::Illegal => panic!("{input:?} -> {output:?} in {state:?} should be legal"),
                Step::To(next_state) => *state = next_state,
                Step::Unchanged | Step::Interrupted => {}
            }
            if corrupt_eighths > 0 && rng.random_range(0..8) < corrupt_eighths {
                output = (self.corrupt_answer)(&input, rng);
            }
            history.push(Operation::new(client, call, input, returned, output));
        }

        // Shuffle the entries, because their order need not be the order in time.
        shuffle(&mut history, rng);
        history
    }
}

/// A history whose corrupt answers are those of earlier states, so that they are plausible.
pub(crate) fn with_stale_answers<M: Model>(
    model: &M,
    rng: &mut Rng,
    input: &mut dyn FnMut(&mut Rng) -> M::Input,
    answer: impl Fn(&M::State, &M::Input) -> M::Output,
) -> History<M> {
    let past_states = RefCell::new(vec![model.init()]);
    Generator {
        model,
        max_operations: 8,
        input,
        answer: &mut |state, input, _| {
            past_states.borrow_mut().push(state.clone());
            answer(state, input)
        },
        corrupt_answer: &mut |input, rng| {
            let past_states = past_states.borrow();
            answer(&past_states[rng.random_range(0..past_states.len())], input)
        },
    }
    .generate(rng)
}

/// Who runs an operation, and when. Timings sort by the instant of the effect.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Timing {
    effect: u64,
    /// A random number that orders effects at the same instant.
    tie_breaker: u32,
    client: i64,
    call: u64,
    returned: u64,
    /// Whether the call never returns, in which case `returned` only bounds its effect.
    is_pending: bool,
}

/// Draws the timings of a history, in the order in which the operations take effect.
fn draw_schedule(rng: &mut Rng, max_operations: usize) -> Vec<Timing> {
    let clients = rng.random_range(1..=MAX_CLIENTS);
    let count = rng.random_range(1..=max_operations);
    let max_duration = rng.random_range(1..=MAX_DURATION);

    // When each client can make its next call, or `None` if its last one never returns.
    let mut idle_from = vec![Some(0u64); clients];
    let mut schedule = Vec::new();
    for _ in 0..count {
        let client = rng.random_range(0..clients);
        let Some(earliest_call) = idle_from[client] else { continue };
        let call = earliest_call + rng.random_range(0..3);
        let returned = call + rng.random_range(0..=max_duration);
        let is_pending = rng.random_range(0..PENDING_ONE_IN) == 0;
        idle_from[client] = if is_pending { None } else { Some(returned) };

        schedule.push(Timing {
            effect: rng.random_range(call..=returned),
            tie_breaker: rng.random(),
            client: client as i64,
            call,
            returned,
            is_pending,
        });
    }
    schedule.sort();
    schedule
}

/// The Fisher-Yates shuffle.
fn shuffle<T>(items: &mut [T], rng: &mut Rng) {
    for index in (1..items.len()).rev() {
        items.swap(index, rng.random_range(0..=index));
    }
}
