//! The search for an order of one partition.
//!
//! Wing and Gong (1993) try every order that real time allows. Lowe (2016) makes this practical
//! with two ideas, which this search uses in a different form:
//!
//! - *Just-in-time linearization.* If a linearization exists, there is also one in which every
//!   operation comes as late as its own return, or the return of a later operation, permits. So the
//!   search orders nothing until some operation must return. Then it tries only sequences of open
//!   operations that end with the returning one.
//! - *Memoisation.* The search does not need the past order, only its result: the state, and the
//!   set of open operations that are done.
//!
//! The search reads the events once, in the order of time. It keeps the configurations that result
//! from valid orders of the past side by side:
//!
//! ```text
//!   time ──►    call a    call b     return a            return b
//!                 │         │           │                    │
//!   open         {a}      {a,b}     {a,b} → {b}          {b} → {}
//!   kept        1 conf.   1 conf.   after a,             all in which b is done
//!                                   after b a
//!                                   (never: after a b; b can wait)
//! ```
//!
//! A configuration mentions only open operations. Its size depends on the number of overlapping
//! operations, not on the length of the history. For most histories the same is true of the number
//! of configurations. That is why histories of a million operations are practical.
//!
//! Invariant: after each event, the kept configurations, called the *frontier*, can be continued to
//! a linearization if any order of the past can. Each open operation occupies a numbered *slot*, so
//! that a set of them is a bit set. A [`Configuration`] has two such sets: it `needs` the
//! operations that must still be linearized, and those that can still change the state are `live`.
//!
//! Six rules keep the number of configurations small. None of them loses a solution:
//!
//! 1. *Read-only and spent operations* are linearized as soon as they are legal.
//!    [`Model::read_only`](crate::Model::read_only) and [`Outlook::Spent`] explain why this is
//!    correct.
//! 2. *Idle operations* become optional. An operation that is legal here without an effect may have
//!    been linearized here. Instead of two configurations, the search keeps one, which means "it
//!    must still come, or has come here". At its return the operation is dropped; until then it may
//!    still take effect.
//! 3. *Hopeless configurations* are dropped at once: those with an operation that must come but
//!    never can ([`Outlook::Never`]).
//! 4. *Covered configurations* are dropped (see [`crate::search::configurations`]).
//! 5. *Twins* are open operations with equal input and output. The one that returns first is
//!    linearized first. In any solution with the opposite order the two can be exchanged. A call
//!    that never returned is the last of its twins.
//! 6. *Uninvolved operations* wait. Before an operation returns, the search orders only the
//!    operations on which it depends, directly or through others
//!    ([`Model::independent`](crate::Model::independent)). All others can be exchanged with these.
//!
//! # Few configurations first
//!
//! Some histories have more configurations than fit into memory, although nearly every one of them
//! leads to a linearization. A register whose few values are written again and again is an example.
//! So the first search keeps only a few configurations after each return. If it reaches the end,
//! the history is linearizable. If not, the next search keeps four times as many. Only a search
//! that has discarded no configuration can prove that there is no linearization.
//!
//! # Operations of one client at the same instant
//!
//! Two operations of one client may overlap in the events although their order is known
//! ([`Timeline::predecessors`]). The later one is then *blocked* until the earlier one has been
//! linearized. Rules 2 and 5 do not apply to such a pair.
//!
//! # Where to read on
//!
//! This file has the main loop and rules 1 to 3. [`calls`] and [`returns`] handle the two kinds of
//! events, and [`queries`] asks the model.
//!
//! [`Outlook::Spent`]: crate::modelling::Outlook::Spent
//! [`Outlook::Never`]: crate::modelling::Outlook::Never

mod calls;
mod queries;
mod returns;

use crate::budget::{Limit, Meter};
use crate::progress::PartitionProgress;
use crate::search::Ending;
use crate::search::bits::Bits;
use crate::search::configurations::{Configuration, ConfigurationSet};
use crate::search::slots::Slots;
use crate::search::space::StateSpace;
use crate::search::states::StateCache;
use crate::search::trace::Trace;
use crate::timeline::{NONE, Timeline};

/// The inputs of a search that do not depend on the model.
pub(crate) struct Plan<'h> {
    pub(crate) timeline: &'h Timeline,
    /// The maximum number of configurations that are kept after a return.
    pub(crate) width: usize,
    /// Whether to report the order that was found.
    pub(crate) wants_order: bool,
    pub(crate) progress: &'h PartitionProgress<'h>,
    pub(crate) meter: &'h Meter<'h>,
}

/// Whether a configuration may still lead to a linearization (rule 3).
#[derive(Clone, Copy, PartialEq, Eq)]
enum Prospect {
    Hopeless,
    Viable,
}

/// The search with `64 * N` slots for open operations.
///
/// The smallest size, which is enough for most histories, is compiled for each model, with the
/// model's [`Space`](crate::search::space::Space) as `S`. The larger sizes are compiled only once.
pub(crate) struct Search<'h, S: StateSpace + ?Sized, const N: usize> {
    /// The model, and the states that it has produced.
    space: &'h mut S,
    plan: &'h Plan<'h>,
    timeline: &'h Timeline,
    /// The position of the current event in the timeline.
    cursor: usize,
    /// For each operation, the position of its return; [`NONE`] if it never returns.
    return_positions: Vec<u32>,

    /// The operations that are open at the current event.
    slots: Slots<N>,
    /// What the model has said about the open operations in each state.
    states: StateCache<N>,
    /// The configurations that result from the events before the current one.
    frontier: Vec<Configuration<N>>,

    // The working sets for one return. They are fields so that their memory is reused.
    /// The configurations in which the returning operation is not yet done.
    unfinished: ConfigurationSet<N>,
    /// The configurations in which the returning operation is done.
    finished: ConfigurationSet<N>,
    /// The operations that must be ordered before the returning operation.
    involved: Bits<N>,

    /// Whether a configuration was left out because there were too many.
    has_discarded: bool,
    /// The paths to all configurations, as a tree. It is only recorded if the plan wants the order.
    trace: Option<Trace>,
}

impl<'h, S: StateSpace + ?Sized, const N: usize> Search<'h, S, N> {
    /// Searches until there is a result, or until the budget runs out.
    pub(crate) fn run(space: &'h mut S, plan: &'h Plan<'h>) -> Ending {
        let mut search = Self::new(space, plan);
        match search.read_events() {
            Ok(()) => Ending::Linearizable(search.linearization()),
            Err(ending) => ending,
        }
    }

    /// Starts before the first event, with one configuration in the model's initial state.
    fn new(space: &'h mut S, plan: &'h Plan<'h>) -> Self {
        let timeline = plan.timeline;
        let mut return_positions = vec![NONE; timeline.operations.len()];
        for (position, event) in (0..).zip(&timeline.events) {
            if event.is_return() {
                return_positions[event.operation()] = position;
            }
        }

        let mut states = StateCache::<N>::default();
        let init = space.init();
        states.register(init);
        Self {
            space,
            plan,
            timeline,
            cursor: 0,
            return_positions,
            slots: Slots::new(timeline),
            states,
            frontier: vec![Configuration::new(init)],
            unfinished: ConfigurationSet::new(),
            finished: ConfigurationSet::new(),
            involved: Bits::EMPTY,
            has_discarded: false,
            trace: plan.wants_order.then(|| Trace::new(timeline.operations.len())),
        }
    }

    fn read_events(&mut self) -> Result<(), Ending> {
        while let Some(event) = self.timeline.events.get(self.cursor) {
            self.count(1)?;
            if event.is_return() {
                self.on_return(event.operation())?;
            } else {
                self.on_call(event.operation())?;
            }
            self.cursor += 1;
        }
        Ok(())
    }

    /// Charges steps to the budget. Now and then, this also reports the progress and memory use.
    #[inline]
    fn count(&self, steps: u64) -> Result<(), Limit> {
        self.plan.meter.charge_with_memory(steps, || {
            self.plan.progress.advance_to(self.cursor);
            self.space.memory()
                + self.unfinished.memory()
                + self.finished.memory()
                + self.states.memory()
                + self.trace.as_ref().map_or(0, Trace::memory)
        })
    }

    /// A legal order of the events so far. It is empty unless the plan wants the order.
    fn linearization(&self) -> Vec<u32> {
        match (&self.trace, self.frontier.first()) {
            (Some(trace), Some(configuration)) => trace.operations(configuration.order),
            _ => Vec::new(),
        }
    }

    /// The result when none of the kept configurations allows the current event.
    fn stuck(&self) -> Ending {
        if self.has_discarded {
            return Ending::Inconclusive;
        }
        Ending::Stuck { event: self.cursor, partial: self.partial_orders() }
    }

    /// The longest orders that lead up to the current event, if the plan wants them.
    fn partial_orders(&self) -> Vec<Vec<u32>> {
        let Some(trace) = &self.trace else { return Vec::new() };
        let dead_ends = self.unfinished.list.iter().map(|configuration| configuration.order);
        let open_operations = self.slots.used.iter().map(|slot| self.slots.operation_in(slot));
        trace.partial_orders(dead_ends, open_operations)
    }

    /// Linearizes the operations that are known to be legal here and to change nothing (rules 1
    /// and 2), unless the configuration needs one that can never be legal (rule 3).
    #[inline]
    fn simplify(&mut self, configuration: &mut Configuration<N>) -> Prospect {
        loop {
            let outlooks = self.states.get(configuration.state);
            if configuration.needs.intersects(&outlooks.never) {
                return Prospect::Hopeless;
            }
            configuration.live = configuration.live.without(&outlooks.spent.or(&outlooks.never));

            let without_effect = outlooks.spent.or(&outlooks.idle.without(&self.slots.linked));
            let mut legal = configuration.needs.and(&without_effect);
            if !self.slots.waiting.is_empty() {
                legal = legal.without(&self.slots.blocked(configuration));
            }
            configuration.needs = configuration.needs.without(&legal);
            if self.trace.is_some() {
                for slot in legal.iter() {
                    self.record_step(configuration, slot);
                }
            }

            // An operation that was just linearized may have unblocked another one.
            if legal.is_empty() || self.slots.waiting.is_empty() {
                return Prospect::Viable;
            }
        }
    }

    /// Appends the operation in `slot` to the path that leads to `configuration`.
    fn record_step(&mut self, configuration: &mut Configuration<N>, slot: usize) {
        if let Some(trace) = &mut self.trace {
            configuration.order = trace.append(configuration.order, self.slots.operation_in(slot));
        }
    }
}
