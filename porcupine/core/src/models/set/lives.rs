//! Decides linearizability for a set whose reads return all of its members.
//!
//! Each value has a *life*, from the add that inserts it to the remove that takes it out. If no
//! value has two lives, there is a linearization if and only if instants can be chosen for the
//! adds, the removes and the reads, each inside its interval, such that
//!
//! - a read that shows a value comes between its add and its remove;
//! - a read that does not show the value comes before the add **or** after the remove.
//!
//! ```text
//!   value 7        add ├──*──┤             remove ├───*────┤
//!   read {7, 8}               ├──*──┤                          after the add, before the remove
//!   read {8}     ├─*─┤                                 ├──*──┤ before the add; after the remove
//! ```
//!
//! Operations that show only whether one value is in the set (`contains`, and adds and removes that
//! changed nothing) are treated like the other reads. Operations that do not overlap are ordered by
//! real time; so only overlapping ones are compared one by one.
//!
//! Nearly all choices ("before the add or after the remove") are forced by the intervals and by
//! earlier choices. For each remaining choice, the procedure takes the alternative that leaves the
//! wider window. If that fails, the search must decide.

use std::hash::Hash;

use super::{Input, Output};
use crate::decide::{Interval, Partition};
use crate::hash::Map;

/// A position that comes after all real ones.
const LAST: u32 = u32::MAX;

/// The range in which an instant must lie: after position `from` and before position `until`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Window {
    from: u32,
    until: u32,
}

impl Window {
    /// The window of an operation that never happens.
    const NEVER: Window = Window { from: LAST - 1, until: LAST };

    fn of<I, O>(interval: &Interval<'_, I, O>) -> Window {
        Window { from: interval.call, until: interval.end }
    }

    /// The window of whichever of two operations takes effect first.
    fn or(self, other: Window) -> Window {
        Window { from: self.from.min(other.from), until: self.until.min(other.until) }
    }

    fn is_empty(self) -> bool {
        self.from >= self.until
    }
}

/// The adds or removes of one value that may have changed the set.
#[derive(Clone, Copy)]
struct Changes {
    count: usize,
    /// The window of whichever of them takes effect first.
    first: Window,
    /// The operation that reported a change of the set.
    claimed: Option<Window>,
    claims: usize,
}

impl Changes {
    const NONE: Changes = Changes { count: 0, first: Window::NEVER, claimed: None, claims: 0 };

    fn add(&mut self, window: Window, claims: bool) {
        self.first = self.first.or(window);
        self.count += 1;
        if claims {
            self.claimed = Some(window);
            self.claims += 1;
        }
    }
}

struct Life {
    adds: Changes,
    removes: Changes,
    begin: Window,
    end: Window,
    /// The latest call of a read that shows the value.
    last_seen: u32,
    /// The reads of all members that show the value, in order.
    seen: Vec<u32>,
}

impl Life {
    const EMPTY: Life = Life {
        adds: Changes::NONE,
        removes: Changes::NONE,
        begin: Window::NEVER,
        end: Window::NEVER,
        last_seen: 0,
        seen: Vec::new(),
    };

    fn show(&mut self, read: Window) {
        self.begin.until = self.begin.until.min(read.until);
        self.last_seen = self.last_seen.max(read.from);
    }

    /// Whether the value can be ignored, because its add never returned and no other operation
    /// depends on it.
    fn is_left_out(&self) -> bool {
        self.begin.until == LAST && self.removes.claims == 0
    }

    /// Adds a remove that does not report whether it changed the set. `None` if its effect would
    /// have to be guessed.
    fn remove(&mut self, remove: Window) -> Option<()> {
        if remove.until <= self.begin.from {
            return Some(()); // before the add
        }
        if remove.until <= self.last_seen {
            self.begin.from = self.begin.from.max(remove.from); // also before the add
            return Some(());
        }
        self.end = self.end.or(remove);
        (remove.until == LAST || remove.from >= self.begin.until).then_some(())
    }
}

/// An open choice: `read` must come before `begin` or after `end`. All three are indexes of
/// instants.
#[derive(Clone, Copy)]
struct Choice {
    read: usize,
    begin: usize,
    end: usize,
}

pub(super) fn decide<V: Ord + Hash>(
    partition: &Partition<'_, Input<V>, Output<V>>,
) -> Option<bool> {
    let intervals = partition.intervals()?;
    let mut values = Values { number: Map::default(), lives: Vec::new() };
    let mut reads = Vec::new();
    if !values.add_changes(partition, &intervals)?
        || !values.add_sightings(partition, &intervals, &mut reads)?
    {
        return Some(false);
    }
    let missed = values.add_absences(partition, &intervals)?;
    let (windows, later, earlier, visited) = (Vec::new(), Vec::new(), Vec::new(), Vec::new());
    let mut instants = Instants { partition, windows, later, earlier, visited, question: 0 };
    match choices(&mut instants, &reads, &mut values.lives, &missed)? {
        Some(choices) => instants.choose(choices),
        None => Some(false),
    }
}

/// The values that operations add or remove, and what is known about the life of each.
///
/// The methods return `None` if the search has to decide, and `Some(false)` for a contradiction.
struct Values<'a, V> {
    /// The position of each value in `lives`.
    number: Map<&'a V, usize>,
    lives: Vec<Life>,
}

impl<'a, V: Ord + Hash> Values<'a, V> {
    /// Finds the adds and removes that may begin and end each life.
    fn add_changes(
        &mut self,
        partition: &Partition<'_, Input<V>, Output<V>>,
        intervals: &[Interval<'a, Input<V>, Output<V>>],
    ) -> Option<bool> {
        let Values { number, lives } = self;
        for interval in intervals {
            partition.count(1)?;
            let (value, adds) = match interval.input {
                Input::Contains(_) | Input::Members => continue,
                Input::Add(value) => (value, true),
                Input::Remove(value) => (value, false),
            };
            let at = *number.entry(value).or_insert(lives.len());
            if at == lives.len() {
                lives.push(Life::EMPTY);
            }
            let changes = if adds { &mut lives[at].adds } else { &mut lives[at].removes };
            match interval.answer {
                None | Some(Output::Done) => changes.add(Window::of(interval), false),
                Some(Output::Changed(true)) => changes.add(Window::of(interval), true),
                Some(Output::Changed(false)) => {}
                Some(_) => return Some(false),
            }
        }
        for life in lives {
            let Life { adds, removes, .. } = life;
            if adds.count > 1 && removes.count > 0 {
                return None; // perhaps two lives
            }
            if adds.claims > 1 || removes.claims > 1 {
                return Some(false);
            }
            life.begin = adds.claimed.unwrap_or(adds.first);
            life.end = removes.claimed.unwrap_or(Window::NEVER);
        }
        Some(true)
    }

    /// Narrows the lives by the operations that show a value. Collects the reads of all members.
    fn add_sightings(
        &mut self,
        partition: &Partition<'_, Input<V>, Output<V>>,
        intervals: &[Interval<'a, Input<V>, Output<V>>],
        reads: &mut Vec<Window>,
    ) -> Option<bool> {
        let Values { number, lives } = self;
        let mut shown = 0;
        for interval in intervals {
            partition.count(1)?;
            let window = Window::of(interval);
            let value = match (interval.input, interval.output) {
                (Input::Members, Some(Output::Members(members))) => {
                    partition.count(members.len())?;
                    shown += members.len();
                    partition.hold(shown * size_of::<u32>())?;
                    for value in members {
                        let Some(at) = number.get(value) else { return Some(false) };
                        lives[*at].seen.push(reads.len() as u32);
                        lives[*at].show(window);
                    }
                    reads.push(window);
                    continue;
                }
                (Input::Contains(value), Some(Output::Is(true)))
                | (Input::Add(value), Some(Output::Changed(false) | Output::Done)) => value,
                (Input::Contains(_), Some(Output::Is(false)) | None) | (Input::Members, None) => {
                    continue;
                }
                (Input::Contains(_) | Input::Members, Some(_)) => return Some(false),
                _ => continue,
            };
            let Some(at) = number.get(value) else { return Some(false) };
            // The add that inserted the value also counts as a sighting, although it adds no
            // information.
            lives[*at].show(window);
        }
        Some(true)
    }

    /// Narrows the lives by their removes. Returns the operations that find a value absent, each
    /// with the position of its life.
    fn add_absences(
        &mut self,
        partition: &Partition<'_, Input<V>, Output<V>>,
        intervals: &[Interval<'a, Input<V>, Output<V>>],
    ) -> Option<Vec<(usize, Window)>> {
        let Values { number, lives } = self;
        let mut missed: Vec<(usize, Window)> = Vec::new();
        for interval in intervals {
            partition.count(1)?;
            let (value, removes) = match (interval.input, interval.output) {
                (Input::Contains(value), Some(Output::Is(false)))
                | (Input::Remove(value), Some(Output::Changed(false))) => (value, false),
                (Input::Remove(value), _) => (value, true),
                _ => continue,
            };
            let Some(at) = number.get(value) else { continue };
            let life = &mut lives[*at];
            if life.is_left_out() {
                continue;
            }
            let window = Window::of(interval);
            match (removes, life.removes.claimed) {
                (false, _) => missed.push((*at, window)),
                (true, None) if interval.answer != Some(&Output::Changed(false)) => {
                    life.remove(window)?;
                }
                (true, Some(claimed)) if claimed != window && interval.output.is_some() => {
                    missed.push((*at, window));
                }
                (true, _) => {}
            }
        }
        Some(missed)
    }
}

/// The instants to choose, and the required orders between them.
struct Instants<'p, 'a, V> {
    partition: &'p Partition<'a, Input<V>, Output<V>>,
    windows: Vec<Window>,
    /// For each instant, those that must come after it.
    later: Vec<Vec<u32>>,
    /// For each instant, those that must come before it.
    earlier: Vec<Vec<u32>>,
    /// The number of the last search in which [`Instants::leads_to`] visited an instant.
    visited: Vec<u32>,
    question: u32,
}

/// Whether one instant comes before another one.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Order {
    Certain,
    Possible,
    Impossible,
}

impl<V> Instants<'_, '_, V> {
    fn add(&mut self, window: Window) -> usize {
        self.windows.push(window);
        self.later.push(Vec::new());
        self.earlier.push(Vec::new());
        self.visited.push(0);
        self.windows.len() - 1
    }

    /// Puts `one` before `other`, and narrows the affected windows. `Some(false)` if a window
    /// becomes empty.
    fn order(&mut self, one: usize, other: usize) -> Option<bool> {
        self.later[one].push(other as u32);
        self.earlier[other].push(one as u32);
        let Window { from, .. } = self.windows[one];
        let Window { until, .. } = self.windows[other];
        Some(self.narrow(other, from, LAST)? && self.narrow(one, 0, until)?)
    }

    /// Narrows the window of an instant, and the windows of those that must come after or before
    /// it.
    fn narrow(&mut self, instant: usize, from: u32, until: u32) -> Option<bool> {
        let mut due = vec![instant];
        while let Some(instant) = due.pop() {
            self.partition.count(1)?;
            let before = self.windows[instant];
            let after = Window { from: before.from.max(from), until: before.until.min(until) };
            if after == before {
                continue;
            }
            self.windows[instant] = after;
            if after.is_empty() {
                return Some(false);
            }
            let concerned = if after.from > before.from { &self.later } else { &self.earlier };
            due.extend(concerned[instant].iter().map(|other| *other as usize));
        }
        Some(true)
    }

    /// Whether `one` must come before `other` because of the instants between them.
    fn leads_to(&mut self, one: usize, other: usize) -> Option<bool> {
        let target = self.windows[other];
        self.question += 1;
        let mut due = vec![one];
        while let Some(instant) = due.pop() {
            for next in &self.later[instant] {
                self.partition.count(1)?;
                let next = *next as usize;
                if next == other {
                    return Some(true);
                }
                if self.visited[next] != self.question && self.windows[next].from < target.until {
                    self.visited[next] = self.question;
                    due.push(next);
                }
            }
        }
        Some(false)
    }

    fn order_of(&mut self, one: usize, other: usize) -> Option<Order> {
        let (first, second) = (self.windows[one], self.windows[other]);
        Some(if first.until <= second.from {
            Order::Certain
        } else if second.until <= first.from || self.leads_to(other, one)? {
            Order::Impossible
        } else if self.leads_to(one, other)? {
            Order::Certain
        } else {
            Order::Possible
        })
    }

    /// Makes the remaining choices. Returns `None` if the guesses fail, since other guesses might
    /// succeed.
    fn choose(&mut self, mut choices: Vec<Choice>) -> Option<bool> {
        // Each forced choice may force further ones. Guess only when no more are forced.
        let mut guess = false;
        while !choices.is_empty() {
            let mut left = Vec::with_capacity(choices.len());
            let before = choices.len();
            for choice in choices {
                let Choice { read, begin, end } = choice;
                let room = |one: usize, other: usize| {
                    self.windows[other].until.saturating_sub(self.windows[one].from)
                };
                let is_first = room(read, begin) >= room(end, read);
                let (one, other) = match (self.order_of(read, begin)?, self.order_of(end, read)?) {
                    (Order::Certain, _) | (_, Order::Certain) => continue,
                    (Order::Impossible, Order::Impossible) => return (!guess).then_some(false),
                    (Order::Possible, Order::Possible) if !guess => {
                        left.push(choice);
                        continue;
                    }
                    (Order::Possible, Order::Impossible) => (read, begin),
                    (Order::Possible, Order::Possible) if is_first => (read, begin),
                    _ => (end, read),
                };
                if !self.order(one, other)? {
                    return (!guess).then_some(false);
                }
            }
            guess = left.len() == before;
            if guess {
                left.sort_by_key(|choice| self.windows[choice.read].from);
            }
            choices = left;
        }
        Some(true)
    }
}

/// The choices that the intervals leave open. `None` if no choice leads to a linearization.
fn choices<V>(
    instants: &mut Instants<'_, '_, V>,
    reads: &[Window],
    lives: &mut [Life],
    missed: &[(usize, Window)],
) -> Option<Option<Vec<Choice>>> {
    let partition = instants.partition;
    for read in reads {
        instants.add(*read);
    }
    // For each read, the latest return among the reads up to it.
    let latest = reads.iter().scan(0, |latest, read| {
        *latest = read.until.max(*latest);
        Some(*latest)
    });
    let latest: Vec<u32> = latest.collect();
    let mut choices = Vec::new();
    // The number of the first instant of each life.
    let mut numbers = vec![usize::MAX; lives.len()];
    for (life, number) in lives.iter_mut().zip(&mut numbers) {
        if life.is_left_out() {
            continue;
        }
        life.end.from = life.end.from.max(life.last_seen);
        // Reads that do not show the value and overlap its life.
        let first = latest.partition_point(|until| *until <= life.begin.from);
        let mut seen = life.seen.iter().copied().peekable();
        let mut missing = Vec::new();
        for (read, window) in (first..).zip(&reads[first..]) {
            partition.count(1)?;
            while seen.next_if(|seen| (*seen as usize) < read).is_some() {}
            if window.from >= life.end.until {
                break;
            }
            if seen.next_if_eq(&(read as u32)).is_some() || window.until <= life.begin.from {
                continue;
            }
            if window.from >= life.begin.until {
                life.end.until = life.end.until.min(window.until);
            }
            missing.push(read);
        }
        if life.begin.is_empty() || life.end.is_empty() {
            return Some(None);
        }
        let begin = instants.add(life.begin);
        let end = instants.add(life.end);
        *number = begin;
        let mut fits = instants.order(begin, end)?;
        for read in &life.seen {
            partition.count(1)?;
            let read = *read as usize;
            if reads[read].from < life.begin.until {
                fits &= instants.order(begin, read)?;
            }
            if reads[read].until > life.end.from {
                fits &= instants.order(read, end)?;
            }
        }
        if !fits {
            return Some(None);
        }
        choices.extend(missing.into_iter().map(|read| Choice { read, begin, end }));
    }
    for (life, window) in missed {
        partition.count(1)?;
        let Life { begin, end, .. } = &lives[*life];
        if numbers[*life] != usize::MAX && window.until > begin.from && window.from < end.until {
            let (read, begin) = (instants.add(*window), numbers[*life]);
            choices.push(Choice { read, begin, end: begin + 1 });
        }
    }
    Some(Some(choices))
}
