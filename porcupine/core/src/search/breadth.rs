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

use std::cmp::Reverse;

use crate::budget::{Limit, Meter};
use crate::model::Outlook;
use crate::progress::PartitionProgress;
use crate::search::Ending;
use crate::search::bits::Bits;
use crate::search::configurations::{Configuration, ConfigurationSet};
use crate::search::space::{StateId, StateSpace};
use crate::search::states::StateCache;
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

/// One step on the path to a configuration.
#[derive(Clone, Copy)]
struct TraceStep {
    /// The index of the previous step in [`Search::trace`], or [`NONE`] for the first step.
    previous: u32,
    operation: u32,
}

/// The operation that occupies a slot.
struct OpenOperation<const N: usize> {
    operation: u32,
    /// The slots of equal operations that come first.
    twins: Bits<N>,
    /// The slot of the operation that must come before this one, if this slot is in
    /// [`Search::waiting`].
    predecessor: usize,
}

/// A search may keep only a limited number of configurations after each return. To find them, it
/// tries up to this many times that number.
const TRIED_PER_KEPT: usize = 16;
/// A search collects up to this many times as many candidates as it may keep after a return.
const CANDIDATES_PER_KEPT: usize = 4;

/// Looking for twins is free for this many comparisons.
const FREE_COMPARISONS: u32 = 64;
/// Beyond those, this many comparisons take about as long as a step.
const COMPARISONS_PER_STEP: u32 = 8;

/// The total length of the partial orders that are reconstructed for a report, because long ones
/// take a lot of memory.
const MAX_TRACED_OPERATIONS: usize = 4_000_000;
/// This many orders are reconstructed, however long they are.
const MIN_TRACED_ORDERS: usize = 4;
/// More orders than this are of no use to a reader.
const MAX_TRACED_ORDERS: usize = 256;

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
    space: &'h mut S,
    plan: &'h Plan<'h>,
    timeline: &'h Timeline,
    /// The position of the current event in the timeline.
    cursor: usize,
    /// For each operation, the position of its return; [`NONE`] if it never returns.
    return_positions: Vec<u32>,

    /// The operation in each slot. Only the slots in `used` are meaningful.
    slots: Vec<OpenOperation<N>>,
    /// The slot of each operation while it is open.
    slot_of: Vec<u16>,
    used: Bits<N>,
    /// Slots of operations that never return.
    pending: Bits<N>,
    read_only: Bits<N>,
    /// Slots of operations that [`Timeline::predecessors`] orders, as the earlier or the later one.
    linked: Bits<N>,
    /// The linked slots whose operations must come after another open operation.
    waiting: Bits<N>,

    /// What the model has said about the open operations in each state.
    states: StateCache<N>,
    /// The configurations that result from the events before the current one.
    frontier: Vec<Configuration<N>>,
    /// The configurations in which the returning operation is not yet done.
    unfinished: ConfigurationSet<N>,
    /// The configurations in which the returning operation is done.
    finished: ConfigurationSet<N>,
    /// The operations that must be ordered before the returning operation.
    involved: Bits<N>,

    /// Whether a configuration was left out because there were too many.
    has_discarded: bool,
    /// The paths to all configurations, as a tree. It is only recorded if the plan wants the order.
    trace: Option<Vec<TraceStep>>,
}

impl<'h, S: StateSpace + ?Sized, const N: usize> Search<'h, S, N> {
    /// Searches until there is a result, or until the budget runs out.
    pub(crate) fn run(space: &'h mut S, plan: &'h Plan<'h>) -> Ending {
        let timeline = plan.timeline;
        let mut return_positions = vec![NONE; timeline.operations.len()];
        for (position, event) in (0..).zip(&timeline.events) {
            if event.is_return() {
                return_positions[event.operation()] = position;
            }
        }

        let mut states = StateCache::<N>::default();
        let init = space.init();
        states.enter(init);
        let mut search = Self {
            space,
            plan,
            timeline,
            cursor: 0,
            slot_of: vec![0; return_positions.len()],
            return_positions,
            slots: Vec::new(),
            used: Bits::EMPTY,
            pending: Bits::EMPTY,
            read_only: Bits::EMPTY,
            linked: Bits::EMPTY,
            waiting: Bits::EMPTY,
            states,
            frontier: vec![Configuration::new(init)],
            unfinished: ConfigurationSet::new(),
            finished: ConfigurationSet::new(),
            involved: Bits::EMPTY,
            has_discarded: false,
            trace: plan.wants_order.then(Vec::new),
        };

        if let Err(ending) = search.read_events() {
            return ending;
        }
        let order = search.frontier.first().map(|kept| search.traced_order(kept.trace));
        Ending::Linearizable(order.unwrap_or_default())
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
        self.plan.meter.count(steps, || {
            self.plan.progress.advance_to(self.cursor);
            let trace = self.trace.as_ref().map_or(0, |trace| trace.capacity());
            self.space.memory()
                + self.unfinished.memory()
                + self.finished.memory()
                + self.states.memory()
                + trace * size_of::<TraceStep>()
        })
    }

    /// The result when none of the kept configurations allows the current event.
    fn stuck(&self) -> Ending {
        if self.has_discarded {
            return Ending::Inconclusive;
        }
        Ending::Stuck { event: self.cursor, partial: self.partial_orders() }
    }

    // ---- calls ----

    /// Gives the operation a slot and adds it to every configuration.
    fn on_call(&mut self, operation: usize) -> Result<(), Ending> {
        let is_read_only = self.space.read_only(operation as u32);
        let is_pending = self.return_positions[operation] == NONE;
        if is_pending && is_read_only {
            // A read without an answer makes no difference, whether it happens or not.
            return Ok(());
        }

        let slot = self.allocate_slot(operation)?;
        if is_pending {
            self.pending.insert(slot);
        }
        if is_read_only {
            self.read_only.insert(slot);
        } else if !self.linked.contains(slot) {
            self.find_twins(slot)?;
        }

        let mut frontier = std::mem::take(&mut self.frontier);
        for configuration in &mut frontier {
            if !self.states.get(configuration.state).known.contains(slot) {
                self.count(1)?;
                self.learn_outlook(configuration.state, slot)?;
            }
            if !is_pending {
                configuration.needs.insert(slot);
            }
            if !is_read_only {
                configuration.live.insert(slot);
            }
            if self.simplify(configuration) == Prospect::Hopeless {
                configuration.mark_dropped();
            }
        }

        if frontier.iter().all(Configuration::is_dropped) {
            // Keep the paths to this point for the report, because they are the longest ones.
            self.unfinished.list = frontier;
            return Err(self.stuck());
        }
        frontier.retain(|configuration| !configuration.is_dropped());
        self.frontier = frontier;
        Ok(())
    }

    /// Puts an operation into the first free slot, and notes its link to another one, if any.
    #[inline]
    fn allocate_slot(&mut self, operation: usize) -> Result<usize, Limit> {
        let slot = self.used.first_free().ok_or(Limit::TooManyOpen)?;
        self.used.insert(slot);
        self.slot_of[operation] = slot as u16;
        let open =
            OpenOperation { operation: operation as u32, twins: Bits::EMPTY, predecessor: slot };
        match self.slots.get_mut(slot) {
            Some(free) => *free = open,
            None => self.slots.push(open),
        }

        if self.timeline.is_linked(operation) {
            self.linked.insert(slot);
        }
        if let Some(predecessor) = self.timeline.predecessor(operation) {
            self.waiting.insert(slot);
            self.slots[slot].predecessor = self.slot_of[predecessor as usize].into();
        }
        Ok(slot)
    }

    /// Applies rule 5 to the operation in `slot`. Operations that never return are ordered by their
    /// calls.
    fn find_twins(&mut self, slot: usize) -> Result<(), Limit> {
        let operation = self.slots[slot].operation;
        let mut others = self.used.without(&self.read_only).without(&self.linked);
        others.remove(slot);
        let charged_comparisons = others.len().saturating_sub(FREE_COMPARISONS);
        self.count(u64::from(charged_comparisons / COMPARISONS_PER_STEP))?;

        for other in others.iter() {
            let other_operation = self.slots[other].operation;
            if !self.space.are_equal(other_operation, operation) {
                continue;
            }
            if self.return_positions[other_operation as usize]
                <= self.return_positions[operation as usize]
            {
                self.slots[slot].twins.insert(other);
            } else {
                self.slots[other].twins.insert(slot);
            }
        }
        Ok(())
    }

    /// Asks the model for the outlook of the operation in `slot` in a state.
    fn learn_outlook(&mut self, state: StateId, slot: usize) -> Result<(), Ending> {
        let operation = self.slots[slot].operation;
        let mut outlook = self.space.outlook(state, operation);
        if cfg!(debug_assertions)
            && let Some(hint) = self.space.wrong_hint(state, operation, outlook)
        {
            return Err(Ending::WrongHint { operation, hint });
        }

        // Rule 1 must know immediately whether a read is legal, so execute it.
        if outlook == Outlook::Unsure && self.read_only.contains(slot) {
            outlook = match self.step(state, slot)? {
                None => Outlook::NotYet,
                Some(after) if after == state => Outlook::Spent,
                Some(_) => return Err(Ending::WrongHint { operation, hint: "read_only" }),
            };
        }

        let outlooks = self.states.get_mut(state);
        outlooks.known.insert(slot);
        match outlook {
            Outlook::Spent => outlooks.spent.insert(slot),
            Outlook::Never => outlooks.never.insert(slot),
            Outlook::Idle => outlooks.idle.insert(slot),
            Outlook::Moves => outlooks.moves.insert(slot),
            // The new state is computed when it is needed.
            Outlook::Unsure => outlooks.unsure.insert(slot),
            Outlook::NotYet => {}
        }
        Ok(())
    }

    /// The operations that have to wait for an earlier one of their client.
    fn blocked(&self, configuration: &Configuration<N>) -> Bits<N> {
        let mut blocked = Bits::EMPTY;
        for slot in self.waiting.iter() {
            if configuration.needs.contains(self.slots[slot].predecessor) {
                blocked.insert(slot);
            }
        }
        blocked
    }

    /// Applies rules 1, 2 and 3 to a configuration, with the known outlooks in its state.
    #[inline]
    fn simplify(&mut self, configuration: &mut Configuration<N>) -> Prospect {
        loop {
            let outlooks = self.states.get(configuration.state);
            if configuration.needs.intersects(&outlooks.never) {
                return Prospect::Hopeless;
            }
            configuration.live = configuration.live.without(&outlooks.spent.or(&outlooks.never));

            // Linearize the operations that are legal here and change nothing.
            let legal = outlooks.spent.or(&outlooks.idle.without(&self.linked));
            let mut legal = configuration.needs.and(&legal);
            if !self.waiting.is_empty() {
                legal = legal.without(&self.blocked(configuration));
            }
            configuration.needs = configuration.needs.without(&legal);
            if self.trace.is_some() {
                for slot in legal.iter() {
                    self.record_step(configuration, slot);
                }
            }

            // An operation that was just linearized may have unblocked another one.
            if legal.is_empty() || self.waiting.is_empty() {
                return Prospect::Viable;
            }
        }
    }

    /// Appends the operation in `slot` to the path that leads to `configuration`.
    fn record_step(&mut self, configuration: &mut Configuration<N>, slot: usize) {
        if let Some(trace) = &mut self.trace {
            let operation = self.slots[slot].operation;
            trace.push(TraceStep { previous: configuration.trace, operation });
            configuration.trace = (trace.len() - 1) as u32;
        }
    }

    // ---- returns ----

    /// Makes sure that the operation is done in every configuration, and frees its slot.
    fn on_return(&mut self, operation: usize) -> Result<(), Ending> {
        let slot = usize::from(self.slot_of[operation]);
        let is_open = |configuration: &Configuration<N>| {
            configuration.needs.contains(slot) || configuration.live.contains(slot)
        };
        if self.frontier.iter().any(is_open) {
            self.linearize_returning(slot)?;
        }
        self.release_slot(slot);
        Ok(())
    }

    /// Linearizes the operation in `slot`, after every relevant sequence of other open operations.
    fn linearize_returning(&mut self, slot: usize) -> Result<(), Ending> {
        self.unfinished.clear();
        self.finished.clear();
        self.involved = self.involved_with(slot)?;
        for configuration in std::mem::take(&mut self.frontier) {
            self.add_configuration(configuration, slot);
        }

        // Expand breadth first. The list grows meanwhile, and begins with the configurations in
        // which the fewest operations are linearized early.
        let width = self.plan.width;
        let mut tried = 0;
        while let Some(configuration) = self.unfinished.list.get(tried).copied() {
            if tried / TRIED_PER_KEPT >= width
                || self.finished.list.len() / CANDIDATES_PER_KEPT >= width
            {
                self.has_discarded = true;
                break;
            }
            if !configuration.is_dropped() {
                self.expand(configuration, slot)?;
            }
            tried += 1;
        }
        self.unfinished.list.retain(|configuration| !configuration.is_dropped());

        // The finished configurations become the new frontier, as far as the width allows.
        self.frontier.extend(self.finished.list.iter().filter(|result| !result.is_dropped()));
        if self.frontier.is_empty() {
            return Err(self.stuck());
        }
        if self.frontier.len() > width {
            self.has_discarded = true;
            // A call that never returned can help at any later time, so it is worth keeping.
            sort_by_live(&mut self.frontier, &self.pending);
            self.frontier.truncate(width);
        }

        self.states.sweep(self.frontier.iter().map(|kept| kept.state), &mut *self.space);
        self.release_spent_pending();
        Ok(())
    }

    /// Rule 6: the open operations on which the one in `slot` depends, directly or through others.
    ///
    /// Operations that are done in every configuration are left out.
    fn involved_with(&self, slot: usize) -> Result<Bits<N>, Ending> {
        let mut uninvolved = Bits::EMPTY;
        for configuration in &self.frontier {
            uninvolved = uninvolved.or(&configuration.needs).or(&configuration.live);
        }
        uninvolved.remove(slot);

        let mut involved = Bits::EMPTY;
        involved.insert(slot);
        let mut unvisited = involved;
        while let Some(one) = unvisited.iter().next()
            && !uninvolved.is_empty()
        {
            unvisited.remove(one);
            for other in uninvolved.iter() {
                let must_wait = self.waiting.contains(one) && self.slots[one].predecessor == other;
                let operation = self.slots[one].operation;
                let other_operation = self.slots[other].operation;
                if must_wait || !self.space.independent(operation, other_operation) {
                    uninvolved.remove(other);
                    involved.insert(other);
                    unvisited.insert(other);
                } else if cfg!(debug_assertions)
                    && let Some(configuration) = self.frontier.first()
                    && !self.space.independent_here(configuration.state, operation, other_operation)
                {
                    return Err(Ending::WrongHint { operation, hint: "independent" });
                }
            }
        }
        Ok(involved)
    }

    /// Adds a configuration in which the returning operation is done.
    fn add_finished(&mut self, mut configuration: Configuration<N>, returning: usize) {
        configuration.live.remove(returning);
        self.finished.insert(configuration);
    }

    /// Tries every open operation that may come next after `configuration`.
    fn expand(
        &mut self,
        mut configuration: Configuration<N>,
        returning: usize,
    ) -> Result<(), Ending> {
        self.count(1)?;
        let state = configuration.state;
        let involved = configuration.live.and(&self.involved);
        for open in involved.and(&self.states.get(state).unsure).iter() {
            self.resolve_unsure(state, open)?;
        }

        // Another configuration with this state may already have found the idle operations, so this
        // step is necessary even if all outlooks were known.
        let was_needed = configuration.needs.contains(returning);
        self.simplify(&mut configuration);
        if was_needed && !configuration.needs.contains(returning) {
            self.add_finished(configuration, returning);
        }

        // The candidates are the operations that change the state, and the idle ones to which rule
        // 2 does not apply because they are linked.
        let outlooks = self.states.get(state);
        let mut candidates = involved.and(&outlooks.moves);
        if !self.linked.is_empty() {
            let idle = configuration.needs.and(&outlooks.idle).and(&self.involved);
            candidates = candidates.or(&idle).without(&self.blocked(&configuration));
        }

        // Try the returning operation first, because that commits to the fewest others.
        if candidates.contains(returning) {
            candidates.remove(returning);
            self.linearize_next(&configuration, returning, returning)?;
        }
        for open in candidates.iter() {
            self.linearize_next(&configuration, open, returning)?;
        }
        Ok(())
    }

    /// Computes the next state for an operation about which the model had no outlook.
    fn resolve_unsure(&mut self, state: StateId, slot: usize) -> Result<(), Ending> {
        let target = self.step(state, slot)?;
        let outlooks = self.states.get_mut(state);
        outlooks.unsure.remove(slot);
        match target {
            None => {}
            Some(target) if target == state => outlooks.idle.insert(slot),
            Some(target) => {
                outlooks.moves.insert(slot);
                self.states.set_target(state, slot, target);
            }
        }
        Ok(())
    }

    /// The number of the state after the operation in `slot`; `None` if it is illegal.
    fn step(&mut self, state: StateId, slot: usize) -> Result<Option<StateId>, Limit> {
        self.count(1)?;
        self.plan.meter.poll_stop()?;

        let bytes_before = self.space.memory();
        let target = self.space.step(state, self.slots[slot].operation)?;
        if let Some(target) = target {
            self.states.enter(target);
            let bytes_after = self.space.memory();
            self.plan.meter.check_memory(bytes_after)?;
            self.plan.meter.count_state_bytes(bytes_after.saturating_sub(bytes_before))?;
        }
        Ok(target)
    }

    /// Linearizes the operation in slot `open` after `configuration`, as a step towards the
    /// operation in slot `returning`.
    fn linearize_next(
        &mut self,
        configuration: &Configuration<N>,
        open: usize,
        returning: usize,
    ) -> Result<(), Ending> {
        self.count(1)?;

        // Rule 5: a twin that returns earlier goes first.
        let mut twins = self.slots[open].twins.and(&configuration.live);
        if configuration.needs.contains(open) {
            twins = twins.and(&configuration.needs);
        }
        if !twins.is_empty() {
            return Ok(());
        }

        let state = configuration.state;
        let target = match self.states.target(state, open) {
            Some(target) => target,
            None if self.states.get(state).idle.contains(open) => state,
            None => {
                let operation = self.slots[open].operation;
                let target = self.step(state, open)?;
                let target = target.ok_or(Ending::WrongHint { operation, hint: "outlook" })?;
                self.states.set_target(state, open, target);
                target
            }
        };

        let mut after = *configuration;
        after.state = target;
        after.needs.remove(open);
        after.live.remove(open);
        self.record_step(&mut after, open);

        let unknown = after.needs.or(&after.live).without(&self.states.get(target).known);
        for other in unknown.iter() {
            self.count(1)?;
            self.learn_outlook(target, other)?;
        }
        self.add_configuration(after, returning);
        Ok(())
    }

    /// Keeps a configuration unless it is hopeless, whether or not the returning operation is done
    /// in it. The outlooks of all open operations in its state must be known.
    fn add_configuration(&mut self, mut after: Configuration<N>, returning: usize) {
        if self.simplify(&mut after) == Prospect::Hopeless {
            return;
        }
        if !after.needs.contains(returning) {
            self.add_finished(after, returning);
        }
        if after.needs.contains(returning) || after.live.contains(returning) {
            self.unfinished.insert(after);
        }
    }

    /// Frees a slot and removes all references to it, so that another operation can use it.
    fn release_slot(&mut self, slot: usize) {
        for open in &mut self.slots {
            open.twins.remove(slot);
        }
        for waiting in
            self.waiting.iter().filter(|waiting| self.slots[*waiting].predecessor == slot)
        {
            self.waiting.remove(waiting);
        }
        for slots in [&mut self.used, &mut self.pending, &mut self.read_only, &mut self.linked] {
            slots.remove(slot);
        }
        self.states.forget_slot(slot);
    }

    /// Frees the slots of operations that never return and can no longer take effect in any
    /// configuration.
    fn release_spent_pending(&mut self) {
        if self.pending.is_empty() {
            return;
        }
        let mut still_live = Bits::EMPTY;
        for configuration in &self.frontier {
            still_live = still_live.or(&configuration.live);
        }
        for slot in self.pending.without(&still_live).iter() {
            self.release_slot(slot);
        }
    }

    // ---- results ----

    /// The operations on the path to a configuration, in order.
    ///
    /// An idle operation appears in the trace where it was legal, and again where it took effect.
    /// The last position counts.
    fn traced_order(&self, last_step: u32) -> Vec<u32> {
        let Some(trace) = &self.trace else { return Vec::new() };
        let mut is_listed = vec![false; self.timeline.operations.len()];
        let mut order = Vec::new();
        let mut step = last_step;
        while step != NONE {
            let TraceStep { previous, operation } = trace[step as usize];
            if !is_listed[operation as usize] {
                is_listed[operation as usize] = true;
                order.push(operation);
            }
            step = previous;
        }
        order.reverse();
        order
    }

    /// Returns the longest order up to here, followed by the longest order for each open operation
    /// that no earlier one contains.
    fn partial_orders(&self) -> Vec<Vec<u32>> {
        if self.trace.is_none() {
            return Vec::new();
        }

        let affordable = MAX_TRACED_OPERATIONS / self.timeline.operations.len().max(1);
        let max_orders = affordable.clamp(MIN_TRACED_ORDERS, MAX_TRACED_ORDERS);
        let mut orders: Vec<Vec<u32>> = self
            .unfinished
            .list
            .iter()
            .take(max_orders)
            .map(|kept| self.traced_order(kept.trace))
            .collect();
        sort_longest_first(&mut orders);

        let mut chosen: Vec<Vec<u32>> = orders.first().into_iter().cloned().collect();
        for slot in self.used.iter() {
            let operation = self.slots[slot].operation;
            if !chosen.iter().any(|order| order.contains(&operation)) {
                chosen.extend(orders.iter().find(|order| order.contains(&operation)).cloned());
            }
        }
        chosen
    }
}

/// Sorts configurations so that those with the most live `slots` come first. This sort and the next
/// one are separate functions, so that they are not compiled for each model.
#[inline(never)]
fn sort_by_live<const N: usize>(configurations: &mut [Configuration<N>], slots: &Bits<N>) {
    configurations.sort_by_key(|kept| Reverse(kept.live.and(slots).len()));
}

#[inline(never)]
fn sort_longest_first(orders: &mut [Vec<u32>]) {
    orders.sort_by_key(|order| Reverse(order.len()));
}
