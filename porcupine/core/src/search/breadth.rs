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
//! ([`Timeline::after`]). The later one is then *blocked* until the earlier one has been
//! linearized. Rules 2 and 5 do not apply to such a pair.

use std::cmp::Reverse;

use crate::budget::{Limit, Meter};
use crate::model::Outlook;
use crate::progress::Share;
use crate::search::Ending;
use crate::search::bits::Bits;
use crate::search::configurations::{Configuration, ConfigurationSet};
use crate::search::space::StateSpace;
use crate::search::states::States;
use crate::timeline::{NONE, Timeline};

/// The inputs of a search that do not depend on the model.
pub(crate) struct Plan<'h> {
    pub(crate) timeline: &'h Timeline,
    pub(crate) width: usize,
    /// Whether to report the order that was found.
    pub(crate) explain: bool,
    pub(crate) share: &'h Share<'h>,
    pub(crate) meter: &'h Meter<'h>,
}

/// One step on the path to a configuration.
#[derive(Clone, Copy)]
struct TraceStep {
    before: u32,
    operation: u32,
}

struct Open<const N: usize> {
    operation: u32,
    /// The slots of equal operations that come first.
    twins: Bits<N>,
    /// The slot of the operation that must come before this one, if this slot is in
    /// [`Search::waiting`].
    before: usize,
}

/// A search may keep only a limited number of configurations after each return. To find them, it
/// tries up to this many times that number.
const TRIED: usize = 16;
/// A search collects up to this many times as many candidates as it may keep after a return.
const FOUND: usize = 4;

/// The search with `64 * N` slots for open operations.
///
/// The smallest size, which is enough for most histories, is compiled for each model, with the
/// model's [`Space`](crate::search::space::Space) as `S`. The larger sizes are compiled only once.
pub(crate) struct Search<'h, S: StateSpace + ?Sized, const N: usize> {
    space: &'h mut S,
    plan: &'h Plan<'h>,
    timeline: &'h Timeline,
    cursor: usize,
    /// For each operation, the position of its return; [`NONE`] if it never returns.
    ends: Vec<u32>,
    slots: Vec<Open<N>>,
    /// The slot of each operation while it is open.
    slot_of: Vec<u16>,
    used: Bits<N>,
    /// Slots of operations that never return.
    pending: Bits<N>,
    read_only: Bits<N>,
    /// Slots of operations that [`Timeline::after`] orders, as the earlier or the later one.
    linked: Bits<N>,
    /// The linked slots whose operations must come after another open operation.
    waiting: Bits<N>,
    states: States<N>,
    frontier: Vec<Configuration<N>>,
    /// The configurations in which the returning operation is not yet done.
    work: ConfigurationSet<N>,
    /// The configurations in which the returning operation is done.
    next: ConfigurationSet<N>,
    /// The operations that must be ordered before the returning operation.
    involved: Bits<N>,
    /// Whether a configuration was left out because there were too many.
    is_narrow: bool,
    trace: Option<Vec<TraceStep>>,
}

impl<'h, S: StateSpace + ?Sized, const N: usize> Search<'h, S, N> {
    /// Searches until there is a result, or until the budget runs out.
    pub(crate) fn run(space: &'h mut S, plan: &'h Plan<'h>) -> Ending {
        let timeline = plan.timeline;
        let mut ends = vec![NONE; timeline.operations.len()];
        for (position, event) in (0..).zip(&timeline.events).filter(|(_, event)| event.is_return())
        {
            ends[event.operation()] = position;
        }
        let mut states = States::<N>::default();
        let init = space.init();
        states.enter(init);
        let mut search = Self {
            space,
            plan,
            timeline,
            cursor: 0,
            slot_of: vec![0; ends.len()],
            ends,
            slots: Vec::new(),
            used: Bits::EMPTY,
            pending: Bits::EMPTY,
            read_only: Bits::EMPTY,
            linked: Bits::EMPTY,
            waiting: Bits::EMPTY,
            states,
            frontier: vec![Configuration::new(init)],
            work: ConfigurationSet::new(),
            next: ConfigurationSet::new(),
            involved: Bits::EMPTY,
            is_narrow: false,
            trace: plan.explain.then(Vec::new),
        };
        search.read_events().err().unwrap_or_else(|| {
            Ending::Order(search.frontier.first().map_or(Vec::new(), |kept| search.way(kept.trace)))
        })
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

    #[inline]
    fn count(&self, steps: u64) -> Result<(), Limit> {
        self.plan.meter.count(steps, || {
            self.plan.share.reach(self.cursor);
            let trace = self.trace.as_ref().map_or(0, |trace| trace.capacity());
            self.space.memory()
                + self.work.memory()
                + self.next.memory()
                + self.states.memory()
                + trace * size_of::<TraceStep>()
        })
    }

    /// The result when none of the kept configurations allows the current event.
    fn stuck(&self) -> Ending {
        if self.is_narrow {
            return Ending::Narrow;
        }
        Ending::Stuck { event: self.cursor, partial: self.partial_orders() }
    }

    // ---- calls ----

    /// Gives the operation a slot and adds it to every configuration.
    fn on_call(&mut self, at: usize) -> Result<(), Ending> {
        let read_only = self.space.read_only(at as u32);
        let pending = self.ends[at] == NONE;
        if pending && read_only {
            return Ok(()); // nobody needs it
        }
        let slot = self.used.first_free().ok_or(Limit::TooManyOpen)?;
        self.used.insert(slot);
        self.slot_of[at] = slot as u16;
        let open = Open { operation: at as u32, twins: Bits::EMPTY, before: slot };
        match self.slots.get_mut(slot) {
            Some(free) => *free = open,
            None => self.slots.push(open),
        }
        if pending {
            self.pending.insert(slot);
        }
        if self.timeline.is_linked(at) {
            self.linked.insert(slot);
        }
        if let Some(before) = self.timeline.before(at) {
            self.waiting.insert(slot);
            self.slots[slot].before = self.slot_of[before as usize].into();
        }
        if read_only {
            self.read_only.insert(slot);
        } else if !self.linked.contains(slot) {
            self.find_twins(slot)?;
        }

        let mut list = std::mem::take(&mut self.frontier);
        for configuration in &mut list {
            if !self.states.get(configuration.state).known.contains(slot) {
                self.count(1)?;
                self.learn(configuration.state, slot)?;
            }
            if !pending {
                configuration.needs.insert(slot);
            }
            if !read_only {
                configuration.live.insert(slot);
            }
            if !self.settle(configuration) {
                configuration.state = NONE;
            }
        }
        if list.iter().all(|configuration| configuration.state == NONE) {
            // Keep the path to this point, because it is the longest one.
            self.work.list = list;
            return Err(self.stuck());
        }
        list.retain(|configuration| configuration.state != NONE);
        self.frontier = list;
        Ok(())
    }

    /// Applies rule 5 to the operation in `slot`. Operations that never return are ordered by their
    /// calls.
    fn find_twins(&mut self, slot: usize) -> Result<(), Limit> {
        let at = self.slots[slot].operation;
        let mut others = self.used.without(&self.read_only).without(&self.linked);
        others.remove(slot);
        // Beyond the first 64, eight comparisons take about as long as a step.
        self.count(u64::from(others.len().saturating_sub(64) / 8))?;
        for other in others.iter() {
            let old = self.slots[other].operation;
            if !self.space.are_equal(old, at) {
                continue;
            }
            if self.ends[old as usize] <= self.ends[at as usize] {
                self.slots[slot].twins.insert(other);
            } else {
                self.slots[other].twins.insert(slot);
            }
        }
        Ok(())
    }

    /// Asks the model for the outlook of the operation in `slot` in a state.
    fn learn(&mut self, state: u32, slot: usize) -> Result<(), Ending> {
        let operation = self.slots[slot].operation;
        let mut outlook = self.space.outlook(state, operation);
        if cfg!(debug_assertions)
            && let Some(hint) = self.space.wrong_hint(state, operation, outlook)
        {
            return Err(Ending::WrongHint { operation, hint });
        }
        if outlook == Outlook::Unsure && self.read_only.contains(slot) {
            outlook = match self.step(state, slot)? {
                None => Outlook::NotYet,
                Some(after) if after == state => Outlook::Spent,
                Some(_) => return Err(Ending::WrongHint { operation, hint: "read_only" }),
            };
        }
        let entry = self.states.get_mut(state);
        entry.known.insert(slot);
        match outlook {
            Outlook::Spent => entry.spent.insert(slot),
            Outlook::Never => entry.never.insert(slot),
            Outlook::Idle => entry.idle.insert(slot),
            Outlook::Moves => entry.moves.insert(slot),
            // The new state is computed when it is needed.
            Outlook::Unsure => entry.unsure.insert(slot),
            Outlook::NotYet => {}
        }
        Ok(())
    }

    /// The operations that have to wait for an earlier one of their client.
    fn blocked(&self, configuration: &Configuration<N>) -> Bits<N> {
        let mut blocked = Bits::EMPTY;
        for slot in self.waiting.iter() {
            if configuration.needs.contains(self.slots[slot].before) {
                blocked.insert(slot);
            }
        }
        blocked
    }

    /// Applies rules 1, 2 and 3 to a configuration, with the known outlooks in its state. Returns
    /// `false` if the configuration is hopeless.
    #[inline]
    fn settle(&mut self, configuration: &mut Configuration<N>) -> bool {
        loop {
            let entry = self.states.get(configuration.state);
            if configuration.needs.intersects(&entry.never) {
                return false;
            }
            configuration.live = configuration.live.without(&entry.spent.or(&entry.never));
            let legal = entry.spent.or(&entry.idle.without(&self.linked));
            let mut legal = configuration.needs.and(&legal);
            if !self.waiting.is_empty() {
                legal = legal.without(&self.blocked(configuration));
            }
            configuration.needs = configuration.needs.without(&legal);
            if self.trace.is_some() {
                for slot in legal.iter() {
                    self.record(configuration, slot);
                }
            }
            // An operation that was just linearized may have unblocked another one.
            if legal.is_empty() || self.waiting.is_empty() {
                return true;
            }
        }
    }

    fn record(&mut self, configuration: &mut Configuration<N>, slot: usize) {
        if let Some(trace) = &mut self.trace {
            let operation = self.slots[slot].operation;
            trace.push(TraceStep { before: configuration.trace, operation });
            configuration.trace = (trace.len() - 1) as u32;
        }
    }

    // ---- returns ----

    fn on_return(&mut self, at: usize) -> Result<(), Ending> {
        let slot = usize::from(self.slot_of[at]);
        let is_open = |configuration: &Configuration<N>| {
            configuration.needs.contains(slot) || configuration.live.contains(slot)
        };
        if self.frontier.iter().any(is_open) {
            self.force(slot)?;
        }
        self.release(slot);
        Ok(())
    }

    /// Linearizes the operation in `slot`, after every relevant sequence of other open operations.
    fn force(&mut self, slot: usize) -> Result<(), Ending> {
        self.work.clear();
        self.next.clear();
        self.involved = self.involved_with(slot)?;
        for configuration in std::mem::take(&mut self.frontier) {
            self.reach(configuration, slot);
        }
        let (width, mut at) = (self.plan.width, 0);
        while let Some(configuration) = self.work.list.get(at).copied() {
            // The list begins with the configurations in which the fewest operations are linearized
            // early.
            if at / TRIED >= width || self.next.list.len() / FOUND >= width {
                self.is_narrow = true;
                break;
            }
            if configuration.state != NONE {
                self.extend(configuration, slot)?;
            }
            at += 1;
        }
        self.work.list.retain(|configuration| configuration.state != NONE);
        self.frontier.extend(self.next.list.iter().filter(|kept| kept.state != NONE));
        if self.frontier.is_empty() {
            return Err(self.stuck());
        }
        if self.frontier.len() > width {
            self.is_narrow = true;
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
        let mut left = Bits::EMPTY;
        for configuration in &self.frontier {
            left = left.or(&configuration.needs).or(&configuration.live);
        }
        left.remove(slot);
        let mut involved = Bits::EMPTY;
        involved.insert(slot);
        let mut due = involved;
        while let Some(one) = due.iter().next()
            && !left.is_empty()
        {
            due.remove(one);
            for other in left.iter() {
                let before = self.waiting.contains(one) && self.slots[one].before == other;
                let (at, other_at) = (self.slots[one].operation, self.slots[other].operation);
                if before || !self.space.independent(at, other_at) {
                    left.remove(other);
                    involved.insert(other);
                    due.insert(other);
                } else if cfg!(debug_assertions)
                    && let Some(configuration) = self.frontier.first()
                    && !self.space.independent_here(configuration.state, at, other_at)
                {
                    return Err(Ending::WrongHint { operation: at, hint: "independent" });
                }
            }
        }
        Ok(involved)
    }

    /// Adds a configuration in which the returning operation is done.
    fn pass(&mut self, mut configuration: Configuration<N>, slot: usize) {
        configuration.live.remove(slot);
        self.next.insert(configuration);
    }

    /// Tries every open operation that may come next after `configuration`.
    fn extend(&mut self, mut configuration: Configuration<N>, slot: usize) -> Result<(), Ending> {
        self.count(1)?;
        let state = configuration.state;
        let involved = configuration.live.and(&self.involved);
        for open in involved.and(&self.states.get(state).unsure).iter() {
            self.resolve(state, open)?;
        }
        // Another configuration with this state may already have found the idle operations, so this
        // step is necessary even if all outlooks were known.
        let needed = configuration.needs.contains(slot);
        self.settle(&mut configuration);
        if needed && !configuration.needs.contains(slot) {
            self.pass(configuration, slot);
        }
        let entry = self.states.get(state);
        let mut candidates = involved.and(&entry.moves);
        if !self.linked.is_empty() {
            let idle = configuration.needs.and(&entry.idle).and(&self.involved);
            candidates = candidates.or(&idle).without(&self.blocked(&configuration));
        }
        if candidates.contains(slot) {
            candidates.remove(slot);
            self.put(&configuration, slot, slot)?;
        }
        for open in candidates.iter() {
            self.put(&configuration, open, slot)?;
        }
        Ok(())
    }

    /// Computes the next state for an operation about which the model had no outlook.
    fn resolve(&mut self, state: u32, slot: usize) -> Result<(), Ending> {
        let target = self.step(state, slot)?;
        let entry = self.states.get_mut(state);
        entry.unsure.remove(slot);
        match target {
            None => {}
            Some(target) if target == state => entry.idle.insert(slot),
            Some(target) => {
                entry.moves.insert(slot);
                self.states.set_target(state, slot, target);
            }
        }
        Ok(())
    }

    /// The number of the state after the operation in `slot`; `None` if it is illegal.
    fn step(&mut self, state: u32, slot: usize) -> Result<Option<u32>, Limit> {
        self.count(1)?;
        self.plan.meter.before_model()?;
        let before = self.space.memory();
        let target = self.space.step(state, self.slots[slot].operation)?;
        if let Some(target) = target {
            self.states.enter(target);
            let after = self.space.memory();
            self.plan.meter.hold(after)?;
            self.plan.meter.copy(after.saturating_sub(before))?;
        }
        Ok(target)
    }

    /// Linearizes the operation in slot `open` after `configuration`, as a step towards the
    /// returning operation in `slot`.
    fn put(
        &mut self,
        configuration: &Configuration<N>,
        open: usize,
        slot: usize,
    ) -> Result<(), Ending> {
        self.count(1)?;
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
        self.record(&mut after, open);
        let unknown = after.needs.or(&after.live).without(&self.states.get(target).known);
        for other in unknown.iter() {
            self.count(1)?;
            self.learn(target, other)?;
        }
        self.reach(after, slot);
        Ok(())
    }

    /// Keeps a configuration unless it is hopeless, whether or not the operation in `slot` is done
    /// in it. The outlooks of all open operations in its state must be known.
    fn reach(&mut self, mut after: Configuration<N>, slot: usize) {
        if !self.settle(&mut after) {
            return;
        }
        if !after.needs.contains(slot) {
            self.pass(after, slot);
        }
        if after.needs.contains(slot) || after.live.contains(slot) {
            self.work.insert(after);
        }
    }

    fn release(&mut self, slot: usize) {
        for open in &mut self.slots {
            open.twins.remove(slot);
        }
        for waiting in self.waiting.iter().filter(|waiting| self.slots[*waiting].before == slot) {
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
        let mut wanted = Bits::EMPTY;
        for configuration in &self.frontier {
            wanted = wanted.or(&configuration.live);
        }
        for slot in self.pending.without(&wanted).iter() {
            self.release(slot);
        }
    }

    // ---- results ----

    /// The operations on the path to a configuration, in order.
    ///
    /// An idle operation appears in the trace where it was legal, and again where it took effect.
    /// The last position counts.
    fn way(&self, mut at: u32) -> Vec<u32> {
        let Some(trace) = &self.trace else { return Vec::new() };
        let mut seen = vec![false; self.timeline.operations.len()];
        let mut way = Vec::new();
        while at != NONE {
            let step = trace[at as usize];
            if !std::mem::replace(&mut seen[step.operation as usize], true) {
                way.push(step.operation);
            }
            at = step.before;
        }
        way.reverse();
        way
    }

    /// Returns the longest order up to here, followed by the longest order for each open operation
    /// that no earlier one contains.
    fn partial_orders(&self) -> Vec<Vec<u32>> {
        if self.trace.is_none() {
            return Vec::new();
        }
        // Limit the number of orders, because more than a screenful is of no use and long ones take
        // a lot of memory.
        let most = (4_000_000 / self.timeline.operations.len().max(1)).clamp(4, 256);
        let mut ways: Vec<Vec<u32>> =
            self.work.list.iter().take(most).map(|kept| self.way(kept.trace)).collect();
        sort_longest_first(&mut ways);
        let mut chosen: Vec<Vec<u32>> = ways.first().into_iter().cloned().collect();
        for slot in self.used.iter() {
            let operation = self.slots[slot].operation;
            if !chosen.iter().any(|way| way.contains(&operation)) {
                chosen.extend(ways.iter().find(|way| way.contains(&operation)).cloned());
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
fn sort_longest_first(ways: &mut [Vec<u32>]) {
    ways.sort_by_key(|way| Reverse(way.len()));
}
