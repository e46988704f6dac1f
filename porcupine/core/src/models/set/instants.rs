//! Chooses instants under constraints of order, for the set's decision procedure.
//!
//! An *instant* is the point at which an operation takes effect. It must lie in a [`Window`], which
//! at first is the interval from the call to the return. A constraint is either fixed ("`a` comes
//! before `b`"), or a [`Choice`] between two such orders.
//!
//! Invariant: if `a` must come before `b`, the window of `b` neither begins nor ends before that of
//! `a`. Each new order narrows the windows until this holds again, and an empty window shows that
//! the constraints contradict each other:
//!
//! ```text
//!          at first               once `a` must come before `b`
//!   a        ├────────┤               ├───┤
//!   b    ├───────┤                    ├───┤
//! ```

use crate::decide::{Interval, NotAccepted, Partition};

/// A position that comes after all real calls and returns.
pub(super) const END_OF_TIME: u32 = u32::MAX;

/// The range in which an instant must lie: after position `from` and before position `until`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Window {
    pub(super) from: u32,
    pub(super) until: u32,
}

impl Window {
    /// The window of an operation that never happens.
    pub(super) const NEVER: Window = Window { from: END_OF_TIME - 1, until: END_OF_TIME };

    pub(super) fn of<I, O>(interval: &Interval<'_, I, O>) -> Window {
        Window { from: interval.call, until: interval.end }
    }

    /// The window of whichever of two operations takes effect first.
    pub(super) fn earlier_of(self, other: Window) -> Window {
        Window { from: self.from.min(other.from), until: self.until.min(other.until) }
    }

    pub(super) fn is_empty(self) -> bool {
        self.from >= self.until
    }
}

/// The number of an instant. They are counted from 0, in the order in which they are added.
pub(super) type InstantId = usize;

/// The constraint that `read` comes before `begin` or after `end`. It arises if a read misses a
/// value that is in the set from `begin` to `end`.
#[derive(Clone, Copy)]
pub(super) struct Choice {
    pub(super) read: InstantId,
    pub(super) begin: InstantId,
    pub(super) end: InstantId,
}

/// The effect of a new constraint on the windows.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Fit {
    Consistent,
    /// A window has become empty.
    Conflict,
}

/// Whether one instant comes before another one.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Order {
    Certain,
    Possible,
    Impossible,
}

/// What to do with a choice of which both alternatives are possible.
#[derive(Clone, Copy, PartialEq, Eq)]
enum IfOpen {
    Postpone,
    Guess,
}

/// A new limit on one side of a window.
#[derive(Clone, Copy)]
enum Bound {
    After(u32),
    Before(u32),
}

/// The instants to choose, and the required orders between them. They form a directed graph, whose
/// lists are all indexed by [`InstantId`].
///
/// The methods fail with [`NotAccepted::Undecided`] when the partition's budget runs out.
pub(super) struct Instants<'p, 'a, I, O> {
    partition: &'p Partition<'a, I, O>,
    windows: Vec<Window>,
    /// For each instant, those that must come after it.
    later: Vec<Vec<u32>>,
    /// For each instant, those that must come before it.
    earlier: Vec<Vec<u32>>,
    /// For each instant, the number of the last traversal that visited it.
    visited_in: Vec<u32>,
    /// Counts the calls of [`Instants::has_path`], so that `visited_in` need not be cleared.
    traversal: u32,
}

impl<'p, 'a, I, O> Instants<'p, 'a, I, O> {
    pub(super) fn new(partition: &'p Partition<'a, I, O>) -> Self {
        Instants {
            partition,
            windows: Vec::new(),
            later: Vec::new(),
            earlier: Vec::new(),
            visited_in: Vec::new(),
            traversal: 0,
        }
    }

    pub(super) fn add(&mut self, window: Window) -> InstantId {
        self.windows.push(window);
        self.later.push(Vec::new());
        self.earlier.push(Vec::new());
        self.visited_in.push(0);
        self.windows.len() - 1
    }

    /// Requires `first` to come before `second`, and narrows the affected windows.
    pub(super) fn require_order(
        &mut self,
        first: InstantId,
        second: InstantId,
    ) -> Result<Fit, NotAccepted> {
        self.later[first].push(second as u32);
        self.earlier[second].push(first as u32);

        let after_first = Bound::After(self.windows[first].from);
        let before_second = Bound::Before(self.windows[second].until);
        match self.narrow(second, after_first)? {
            Fit::Consistent => self.narrow(first, before_second),
            Fit::Conflict => Ok(Fit::Conflict),
        }
    }

    /// Makes all choices, and succeeds if the windows allow them.
    pub(super) fn choose(&mut self, mut choices: Vec<Choice>) -> Result<(), NotAccepted> {
        // Each forced choice may force further ones. Guess only when no more are forced.
        loop {
            let count_before = choices.len();
            choices = self.choose_once(choices, IfOpen::Postpone)?;
            if choices.len() == count_before {
                break;
            }
        }

        choices.sort_by_key(|choice| self.windows[choice.read].from);
        // A conflict proves nothing now, since other guesses might succeed.
        self.choose_once(choices, IfOpen::Guess).map_err(|_| NotAccepted::Undecided)?;
        Ok(())
    }

    /// Goes through the choices once, and returns those that it has postponed.
    fn choose_once(
        &mut self,
        choices: Vec<Choice>,
        if_open: IfOpen,
    ) -> Result<Vec<Choice>, NotAccepted> {
        let mut postponed = Vec::with_capacity(choices.len());
        for choice in choices {
            let Choice { read, begin, end } = choice;
            let before_begin = self.order_of(read, begin)?;
            let after_end = self.order_of(end, read)?;
            let fit = match (before_begin, after_end) {
                (Order::Certain, _) | (_, Order::Certain) => Fit::Consistent,
                (Order::Impossible, Order::Impossible) => Fit::Conflict,
                (Order::Possible, Order::Impossible) => self.require_order(read, begin)?,
                (Order::Impossible, Order::Possible) => self.require_order(end, read)?,
                (Order::Possible, Order::Possible) if if_open == IfOpen::Guess => {
                    self.guess(choice)?
                }
                (Order::Possible, Order::Possible) => {
                    postponed.push(choice);
                    Fit::Consistent
                }
            };
            if fit == Fit::Conflict {
                return Err(NotAccepted::Illegal);
            }
        }
        Ok(postponed)
    }

    /// Takes the alternative that leaves more room for the remaining choices.
    fn guess(&mut self, Choice { read, begin, end }: Choice) -> Result<Fit, NotAccepted> {
        if self.slack(read, begin) >= self.slack(end, read) {
            self.require_order(read, begin)
        } else {
            self.require_order(end, read)
        }
    }

    /// The width of the range that remains for two instants if `first` comes before `second`.
    fn slack(&self, first: InstantId, second: InstantId) -> u32 {
        self.windows[second].until.saturating_sub(self.windows[first].from)
    }

    /// Applies `bound` to the window of an instant. A later start is passed on to the instants
    /// after it, and an earlier end to those before it.
    fn narrow(&mut self, start: InstantId, bound: Bound) -> Result<Fit, NotAccepted> {
        let affected = match bound {
            Bound::After(_) => &self.later,
            Bound::Before(_) => &self.earlier,
        };

        let mut stack = vec![start];
        while let Some(instant) = stack.pop() {
            self.partition.charge(1)?;
            let old = self.windows[instant];
            let new = match bound {
                Bound::After(from) => Window { from: old.from.max(from), ..old },
                Bound::Before(until) => Window { until: old.until.min(until), ..old },
            };
            if new == old {
                continue;
            }

            self.windows[instant] = new;
            if new.is_empty() {
                return Ok(Fit::Conflict);
            }
            stack.extend(affected[instant].iter().map(|other| *other as usize));
        }
        Ok(Fit::Consistent)
    }

    /// Whether `first` comes before `second`, given the constraints so far.
    fn order_of(&mut self, first: InstantId, second: InstantId) -> Result<Order, NotAccepted> {
        let first_window = self.windows[first];
        let second_window = self.windows[second];
        if first_window.until <= second_window.from {
            Ok(Order::Certain)
        } else if second_window.until <= first_window.from || self.has_path(second, first)? {
            Ok(Order::Impossible)
        } else if self.has_path(first, second)? {
            Ok(Order::Certain)
        } else {
            Ok(Order::Possible)
        }
    }

    /// Whether a chain of required orders leads from `start` to `target`.
    fn has_path(&mut self, start: InstantId, target: InstantId) -> Result<bool, NotAccepted> {
        // No such chain passes through an instant that lies entirely after the target.
        let horizon = self.windows[target].until;
        self.traversal += 1;

        let mut stack = vec![start];
        while let Some(instant) = stack.pop() {
            for next in &self.later[instant] {
                self.partition.charge(1)?;
                let next = *next as usize;
                if next == target {
                    return Ok(true);
                }
                if self.visited_in[next] != self.traversal && self.windows[next].from < horizon {
                    self.visited_in[next] = self.traversal;
                    stack.push(next);
                }
            }
        }
        Ok(false)
    }
}
