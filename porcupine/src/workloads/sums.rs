//! Decides histories of a counter in which many adds have timed out.
//!
//! An add that timed out stays open forever, so the general search tries it at every return. This
//! procedure instead keeps such adds in a *reserve*, where only their amounts matter. It always
//! extends the partial linearization that has got furthest, and charges a penalty (a *setback*) for
//! each add that it takes from the reserve. So it takes such an add only if no other ordering of
//! the recent operations explains a read.
//!
//! Before that, each read is compared with the least and the greatest sum that is possible at its
//! time. This finds a lost or a doubled add at once, unless the reserve can make up for it.
//!
//! The search gives up on a counter with adds of both signs and about twenty concurrent operations,
//! because a read can then be explained in thousands of ways, and a wrong choice shows only much
//! later.

use std::collections::{BTreeMap, BTreeSet, BinaryHeap};
use std::rc::Rc;

use porcupine_core::Partition;
use porcupine_core::models::counter::{Input, Output};

use super::open::{Open, Span};

/// The search gives up after trying `TRIES_EACH` partial linearizations for each operation, plus
/// `TRIES`.
const TRIES_EACH: usize = 64;
const TRIES: usize = 100_000;
/// The largest total of a reserve that is divided into adds of 1.
const MAX_UNITS: i128 = 100_000;

/// An operation that returned.
#[derive(Clone, Copy, PartialEq)]
struct Update {
    amount: i128,
    /// The counter's value before the operation, if its answer reveals it.
    found: Option<i128>,
}

/// The operations of a partition.
#[derive(Clone, Default)]
struct Sums {
    changes: Vec<Update>,
    spans: Vec<Span>,
    /// The adds that never returned, by amount, in the order of their calls.
    reserve: Vec<(i128, Vec<Span>)>,
    /// Whether no amount is negative, so that the counter never decreases.
    grows: bool,
    /// The indices of the changes that some overlapping operation must follow ([`Span::link`]).
    awaited: BTreeSet<usize>,
}

pub(super) fn decide(initial: i64, partition: &Partition<'_, Input, Output>) -> Option<bool> {
    let mut sums = Sums { grows: true, ..Sums::default() };
    let mut reserve: BTreeMap<i128, Vec<Span>> = BTreeMap::new();
    let (mut index, mut greatest) = (Vec::new(), i128::from(initial).abs());
    for (interval, link) in partition.linked_intervals()? {
        let amount = match *interval.input {
            Input::Add(amount) | Input::AddAndGet(amount) => i128::from(amount),
            Input::Read => 0,
        };
        index.push(sums.changes.len());
        let span =
            Span { call: interval.call, end: interval.end, link: link.map(|link| index[link]) };
        greatest += amount.abs();
        sums.grows &= amount >= 0;
        sums.awaited.extend(span.link);
        let found = match (interval.input, interval.output) {
            (_, None) if amount == 0 => continue,
            (_, None) => {
                reserve.entry(amount).or_default().push(span);
                continue;
            }
            (Input::Add(_), Some(Output::Done)) => None,
            (Input::AddAndGet(_) | Input::Read, Some(Output::Value(sum))) => {
                Some(i128::from(*sum) - amount)
            }
            _ => return Some(false),
        };
        sums.changes.push(Update { amount, found });
        sums.spans.push(span);
    }
    if greatest > i64::MAX.into() {
        return None; // the sum may wrap around
    }
    sums.reserve = reserve.into_iter().collect();
    if !sums.are_within_bounds(initial.into(), partition.positions() as usize) {
        return Some(false);
    }
    // The search with a divisible reserve can only prove a violation, never that the history is
    // linearizable. So the exact search gets the budget first.
    sums.search(initial.into(), partition).or_else(|| {
        let is_legal = sums.with_divisible_reserve()?.search(initial.into(), partition)?;
        (!is_legal).then_some(false)
    })
}

/// A partial linearization, which the search extends by one operation at a time.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Order {
    open: Open,
    sum: i128,
    /// For each amount in the reserve, the number of its adds that this linearization has used.
    taken: Rc<[usize]>,
}

impl Sums {
    /// The same history, except that any fraction of an add in the reserve may take effect. That
    /// allows more linearizations, so a violation here is also a violation of the real history. It
    /// is found much sooner, because the many ways to take the same total from the reserve collapse
    /// into one. Returns `None` if the counter can decrease, or if there is nothing to gain.
    fn with_divisible_reserve(&self) -> Option<Sums> {
        let total: i128 = self.reserve.iter().map(|(by, spans)| by * spans.len() as i128).sum();
        if !self.grows || self.reserve.len() < 2 || total > MAX_UNITS {
            return None;
        }
        let mut units: Vec<Span> = Vec::new();
        for (amount, spans) in &self.reserve {
            (0..*amount).for_each(|_| units.extend(spans));
        }
        units.sort_by_key(|span| span.call);
        Some(Sums { reserve: vec![(1, units)], ..self.clone() })
    }

    /// Whether every sum that was found lies between the least and the greatest possible one.
    fn are_within_bounds(&self, initial: i128, positions: usize) -> bool {
        // For each position, running totals of the positive and the negative amounts, both for the
        // adds that were called and for those that have returned.
        let mut totals = vec![[0; 4]; positions + 1];
        let returned = self.changes.iter().map(|change| change.amount).zip(&self.spans);
        let reserve = self
            .reserve
            .iter()
            .flat_map(|(amount, spans)| spans.iter().map(|span| (*amount, span)));
        for (amount, span) in returned.chain(reserve) {
            let sign = usize::from(amount < 0);
            totals[span.call as usize][sign] = amount;
            totals[(span.end as usize).min(positions)][2 + sign] = amount;
        }
        // The greatest sum that an answer has shown up to each position.
        let mut shown = vec![i128::MIN; positions + 1];
        for (change, span) in self.changes.iter().zip(&self.spans) {
            shown[span.end as usize] =
                change.found.map_or(i128::MIN, |found| found + change.amount);
        }
        for at in 1..positions {
            totals[at] = std::array::from_fn(|kind| totals[at][kind] + totals[at - 1][kind]);
            shown[at] = shown[at].max(shown[at - 1]);
        }
        self.changes.iter().zip(&self.spans).all(|(change, span)| {
            let [.., added, subtracted] = totals[span.call as usize];
            let [may_add, may_subtract, ..] = totals[span.end as usize];
            change.found.is_none_or(|found| {
                (added + may_subtract..=may_add + subtracted).contains(&(found - initial))
                    && (!self.grows || found >= shown[span.call as usize])
            })
        })
    }

    /// Searches best first. `None` if it gives up.
    fn search<I, O>(&self, initial: i128, partition: &Partition<'_, I, O>) -> Option<bool> {
        // For each operation, the smallest sum that it or any later operation observed.
        let mut ceiling = vec![i128::MAX; self.changes.len() + 1];
        for (at, change) in self.changes.iter().enumerate().rev() {
            ceiling[at] = ceiling[at + 1].min(change.found.unwrap_or(i128::MAX));
        }
        let is_too_high = |order: &Order| {
            let mut open = order.open.list.iter().filter_map(|at| self.changes[*at].found);
            self.grows
                && (ceiling[order.open.next] < order.sum || open.any(|found| found < order.sum))
        };
        let taken = vec![0; self.reserve.len()].into();
        let mut reached = vec![Order { open: Open::new(&self.spans), sum: initial, taken }];
        // Each partial linearization is queued twice: once to be extended without the reserve, and
        // once with it. Its score is its number of operations minus its setbacks. Ties go to the
        // newest entry.
        let mut queue: BinaryHeap<(i64, usize, bool, Rc<Order>)> = BinaryHeap::new();
        let (mut seen, mut bytes, mut setbacks) = (BTreeSet::new(), 0, 0);
        loop {
            for mut order in reached.drain(..).rev() {
                partition.count(1)?;
                self.pass_reads(&mut order);
                if order.open.list.is_empty() {
                    return Some(true);
                }
                let order = Rc::new(order);
                if is_too_high(&order) || !seen.insert(order.clone()) {
                    continue;
                }
                bytes += order.open.bytes() + 150;
                partition.hold(bytes)?;
                let score = (order.open.next - order.open.list.len()) as i64 - setbacks;
                if !self.reserve.is_empty() {
                    queue.push((score - setback(&order), seen.len(), true, order.clone()));
                }
                queue.push((score, seen.len(), false, order));
            }
            if seen.len() > TRIES + TRIES_EACH * self.changes.len() {
                return None;
            }
            let Some((score, _, from_reserve, order)) = queue.pop() else {
                // An add in the reserve that must follow another operation may have blocked later
                // adds of the same amount. The search was then incomplete, so its failure does not
                // prove a violation.
                let mut reserve = self.reserve.iter().flat_map(|(_, spans)| spans);
                return reserve.all(|span| span.link.is_none()).then_some(false);
            };
            setbacks = (order.open.next - order.open.list.len()) as i64 - score;
            reached =
                if from_reserve { self.with_reserve(&order) } else { self.without_reserve(&order) };
        }
    }

    /// Appends to `order` all operations that are legal now and leave the counter unchanged.
    fn pass_reads(&self, order: &mut Order) {
        let passes = |at: &usize| {
            let Update { amount, found } = self.changes[*at];
            amount == 0 && found.is_none_or(|found| found == order.sum)
        };
        loop {
            let Some(at) = order.open.ready(&self.spans).find(passes) else { return };
            order.open.finish(at, &self.spans);
        }
    }

    fn waits_for_a_sum(&self, order: &Order) -> bool {
        order.open.list.iter().any(|at| self.changes[*at].found.is_some())
    }

    /// Extends `order` by one operation that returned, in every possible way, trying the earliest
    /// return first.
    fn without_reserve(&self, order: &Order) -> Vec<Order> {
        let mut tried: Vec<Update> = Vec::new();
        let mut orders = Vec::new();
        for at in order.open.ready(&self.spans) {
            let change = self.changes[at];
            // Of two equal operations, the one that returns first may as well come first.
            let is_twin = tried.contains(&change) && !self.awaited.contains(&at);
            if is_twin || change.found.is_some_and(|found| found != order.sum) {
                continue;
            }
            tried.push(change);
            let mut after = Order { sum: order.sum + change.amount, ..order.clone() };
            after.open.finish(at, &self.spans);
            orders.push(after);
            if at == order.open.list[0] && !self.waits_for_a_sum(order) {
                break; // the order of these adds does not matter
            }
        }
        orders
    }

    /// Extends `order` by one add from the reserve, in every possible way. Such an add can always
    /// be postponed until an operation observes the sum.
    fn with_reserve(&self, order: &Order) -> Vec<Order> {
        if !self.waits_for_a_sum(order) {
            return Vec::new();
        }
        let horizon = order.open.horizon(&self.spans);
        let is_ready = |span: &Span| {
            span.call < horizon && span.link.is_none_or(|link| order.open.is_done(link))
        };
        let parts = self.reserve.iter().enumerate();
        let ready =
            parts.filter(|(part, (_, spans))| spans.get(order.taken[*part]).is_some_and(is_ready));
        let take = |(part, (amount, _)): (usize, &(i128, _))| {
            let mut taken = order.taken.to_vec();
            taken[part] += 1;
            Order { open: order.open.clone(), sum: order.sum + amount, taken: taken.into() }
        };
        ready.map(take).collect()
    }
}

/// The penalty for an add from the reserve, measured in operations. It is about the number of
/// operations that can be misordered before a read reveals it.
fn setback(order: &Order) -> i64 {
    2 * order.open.list.len() as i64 + 4
}
