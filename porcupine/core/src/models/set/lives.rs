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
//!
//! This module derives the constraints, and [`Instants`] solves them. Invariant: a [`Window`], the
//! range in which an instant may lie, is only narrowed here as far as the answers force it.

use std::hash::Hash;

use super::instants::{Choice, END_OF_TIME, Fit, InstantId, Instants, Window};
use super::{Input, Output};
use crate::decide::{Interval, NotAccepted, Partition};
use crate::hash::Map;

type SetPartition<'a, V> = Partition<'a, Input<V>, Output<V>>;
type SetInterval<'a, V> = Interval<'a, Input<V>, Output<V>>;

/// Succeeds if the partition is linearizable.
pub(super) fn decide<V: Ord + Hash>(partition: &SetPartition<'_, V>) -> Result<(), NotAccepted> {
    let intervals = partition.intervals().ok_or(NotAccepted::Undecided)?;
    let mut facts = Facts {
        partition,
        life_of: Map::default(),
        lives: Vec::new(),
        reads: Reads::default(),
        absences: Vec::new(),
    };
    facts.add_changes(&intervals)?;
    facts.add_sightings(&intervals)?;
    facts.add_absences(&intervals)?;
    facts.solve()
}

/// The adds, or the removes, of one value that may have changed the set.
struct Changes {
    count: usize,
    /// The window of whichever of them takes effect first.
    first: Window,
    /// The window of the one whose answer confirms that it changed the set.
    confirmed: Option<Window>,
    /// How many answers say so. In a single life, only one can be right.
    confirmed_count: usize,
}

impl Changes {
    const NONE: Changes =
        Changes { count: 0, first: Window::NEVER, confirmed: None, confirmed_count: 0 };

    fn add_possible(&mut self, window: Window) {
        self.first = self.first.earlier_of(window);
        self.count += 1;
    }

    fn add_confirmed(&mut self, window: Window) {
        self.add_possible(window);
        self.confirmed = Some(window);
        self.confirmed_count += 1;
    }
}

/// The reads of all members, in the order of their calls. A read's index is also its [`InstantId`].
#[derive(Default)]
struct Reads {
    windows: Vec<Window>,
    /// For each read, the latest return among the reads up to it. This list is sorted.
    latest_returns: Vec<u32>,
}

impl Reads {
    fn push(&mut self, window: Window) {
        let latest_so_far = self.latest_returns.last().copied().unwrap_or(0);
        self.latest_returns.push(latest_so_far.max(window.until));
        self.windows.push(window);
    }
}

/// What is known about the time during which one value is in the set.
struct Life {
    adds: Changes,
    removes: Changes,
    /// When the value enters the set.
    begin: Window,
    /// When it leaves the set.
    end: Window,
    /// The latest call of a read that shows the value.
    last_seen: u32,
    /// The indexes of the [`Reads`] that show the value, in order.
    seen_by: Vec<u32>,
}

impl Life {
    const EMPTY: Life = Life {
        adds: Changes::NONE,
        removes: Changes::NONE,
        begin: Window::NEVER,
        end: Window::NEVER,
        last_seen: 0,
        seen_by: Vec::new(),
    };

    /// Sets `begin` and `end`, once all adds and removes are known.
    fn set_initial_windows(&mut self) -> Result<(), NotAccepted> {
        let may_live_twice = self.adds.count > 1 && self.removes.count > 0;
        if may_live_twice {
            return Err(NotAccepted::Undecided);
        }
        if self.adds.confirmed_count > 1 || self.removes.confirmed_count > 1 {
            return Err(NotAccepted::Illegal);
        }

        self.begin = self.adds.confirmed.unwrap_or(self.adds.first);
        self.end = self.removes.confirmed.unwrap_or(Window::NEVER);
        Ok(())
    }

    /// Notes that the value was in the set at some instant of `read`.
    fn add_sighting(&mut self, read: Window) {
        self.begin.until = self.begin.until.min(read.until);
        self.last_seen = self.last_seen.max(read.from);
    }

    /// Whether the value can be ignored, because its add never returned and no other operation
    /// depends on it.
    fn is_left_out(&self) -> bool {
        self.begin.until == END_OF_TIME && self.removes.confirmed_count == 0
    }

    /// Adds a remove that does not report whether it changed the set. Gives up if its effect would
    /// have to be guessed.
    fn add_unconfirmed_remove(&mut self, remove: Window) -> Result<(), NotAccepted> {
        if remove.until <= self.begin.from {
            // It came before the add, and had no effect.
            return Ok(());
        }
        if remove.until <= self.last_seen {
            // The value was seen later, so the add must have come after this remove.
            self.begin.from = self.begin.from.max(remove.from);
            return Ok(());
        }

        let overlaps_add = remove.from < self.begin.until;
        if overlaps_add && remove.until != END_OF_TIME {
            return Err(NotAccepted::Undecided);
        }
        self.end = self.end.earlier_of(remove);
        Ok(())
    }

    /// Narrows the end of the life by the reads, and returns those that overlap the life but do not
    /// show the value.
    fn narrow_end<V>(
        &mut self,
        partition: &SetPartition<'_, V>,
        reads: &Reads,
    ) -> Result<Vec<InstantId>, NotAccepted> {
        self.end.from = self.end.from.max(self.last_seen);

        let first = reads.latest_returns.partition_point(|until| *until <= self.begin.from);
        let mut seen_by = self.seen_by.iter().copied().peekable();
        let mut missed_by = Vec::new();
        for (read, window) in (first..).zip(&reads.windows[first..]) {
            partition.charge(1)?;
            if window.from >= self.end.until {
                break;
            }
            // Advance `seen_by` to this read.
            while seen_by.next_if(|other| (*other as usize) < read).is_some() {}
            let shows_value = seen_by.next_if_eq(&(read as u32)).is_some();
            if shows_value || window.until <= self.begin.from {
                continue;
            }

            // A read that misses the value after its add must come after its remove.
            if window.from >= self.begin.until {
                self.end.until = self.end.until.min(window.until);
            }
            missed_by.push(read);
        }
        Ok(missed_by)
    }

    /// Adds the instants at which the life begins and ends, and requires the reads that show the
    /// value to come between them. Returns the first instant; the second has the next number.
    fn add_instants<V>(
        &self,
        partition: &SetPartition<'_, V>,
        reads: &Reads,
        instants: &mut Instants<'_, '_, Input<V>, Output<V>>,
    ) -> Result<InstantId, NotAccepted> {
        if self.begin.is_empty() || self.end.is_empty() {
            return Err(NotAccepted::Illegal);
        }
        let begin = instants.add(self.begin);
        let end = instants.add(self.end);

        let mut has_conflict = instants.require_order(begin, end)? == Fit::Conflict;
        for read in &self.seen_by {
            partition.charge(1)?;
            let read = *read as usize;
            let window = reads.windows[read];
            if window.from < self.begin.until {
                has_conflict |= instants.require_order(begin, read)? == Fit::Conflict;
            }
            if window.until > self.end.from {
                has_conflict |= instants.require_order(read, end)? == Fit::Conflict;
            }
        }
        if has_conflict { Err(NotAccepted::Illegal) } else { Ok(begin) }
    }
}

/// An operation on a single value that found it absent.
struct Absence {
    /// The value's index in [`Facts::lives`].
    life: usize,
    window: Window,
}

/// What the operations of a partition reveal about its values.
struct Facts<'p, 'a, V> {
    partition: &'p SetPartition<'a, V>,
    /// The index in `lives` of each value that an operation adds or removes.
    life_of: Map<&'a V, usize>,
    lives: Vec<Life>,
    reads: Reads,
    absences: Vec<Absence>,
}

impl<'a, V: Ord + Hash> Facts<'_, 'a, V> {
    /// Finds the adds and removes that may begin and end each life.
    fn add_changes(&mut self, intervals: &[SetInterval<'a, V>]) -> Result<(), NotAccepted> {
        for interval in intervals {
            self.partition.charge(1)?;
            let changes = match interval.input {
                Input::Contains(_) | Input::Members => continue,
                Input::Add(value) => &mut self.life_or_new(value).adds,
                Input::Remove(value) => &mut self.life_or_new(value).removes,
            };
            match interval.answer {
                None | Some(Output::Done) => changes.add_possible(Window::of(interval)),
                Some(Output::Changed(true)) => changes.add_confirmed(Window::of(interval)),
                Some(Output::Changed(false)) => {}
                Some(_) => return Err(NotAccepted::Illegal),
            }
        }

        for life in &mut self.lives {
            life.set_initial_windows()?;
        }
        Ok(())
    }

    fn life_or_new(&mut self, value: &'a V) -> &mut Life {
        let index = *self.life_of.entry(value).or_insert(self.lives.len());
        if index == self.lives.len() {
            self.lives.push(Life::EMPTY);
        }
        &mut self.lives[index]
    }

    /// The life of a value that was seen in the set. Fails if no add or remove mentions it.
    #[inline]
    fn life_of_seen(&mut self, value: &V) -> Result<&mut Life, NotAccepted> {
        let Some(index) = self.life_of.get(&value) else { return Err(NotAccepted::Illegal) };
        Ok(&mut self.lives[*index])
    }

    /// Narrows the lives by the operations that show a value, and collects the reads of all
    /// members.
    fn add_sightings(&mut self, intervals: &[SetInterval<'a, V>]) -> Result<(), NotAccepted> {
        let mut seen_by_bytes = 0;
        for interval in intervals {
            self.partition.charge(1)?;
            let window = Window::of(interval);
            match (interval.input, interval.output) {
                (Input::Members, Some(Output::Members(members))) => {
                    self.partition.charge(members.len())?;
                    seen_by_bytes += members.len() * size_of::<u32>();
                    self.partition.hold(seen_by_bytes).ok_or(NotAccepted::Undecided)?;

                    let read = self.reads.windows.len() as u32;
                    self.reads.push(window);
                    for value in members {
                        let life = self.life_of_seen(value)?;
                        life.seen_by.push(read);
                        life.add_sighting(window);
                    }
                }
                // The add that inserted the value also counts, although it adds no information.
                (Input::Contains(value), Some(Output::Is(true)))
                | (Input::Add(value), Some(Output::Changed(false) | Output::Done)) => {
                    self.life_of_seen(value)?.add_sighting(window);
                }
                (Input::Contains(_), Some(Output::Is(false))) => {}
                (Input::Contains(_) | Input::Members, Some(_)) => return Err(NotAccepted::Illegal),
                _ => {}
            }
        }
        Ok(())
    }

    /// Narrows the lives by their removes, and collects the operations that find one value absent.
    fn add_absences(&mut self, intervals: &[SetInterval<'a, V>]) -> Result<(), NotAccepted> {
        for interval in intervals {
            self.partition.charge(1)?;
            let (value, reports_absence) = match (interval.input, interval.output) {
                (Input::Contains(value), Some(Output::Is(false)))
                | (Input::Remove(value), Some(Output::Changed(false))) => (value, true),
                (Input::Remove(value), _) => (value, false),
                _ => continue,
            };
            let Some(&index) = self.life_of.get(value) else { continue };
            let life = &mut self.lives[index];
            if life.is_left_out() {
                continue;
            }

            let window = Window::of(interval);
            if reports_absence {
                self.absences.push(Absence { life: index, window });
            } else if let Some(confirmed) = life.removes.confirmed {
                // One remove is known to have taken the value, so any other found it absent.
                if confirmed != window && interval.output.is_some() {
                    self.absences.push(Absence { life: index, window });
                }
            } else if interval.answer != Some(&Output::Changed(false)) {
                life.add_unconfirmed_remove(window)?;
            }
        }
        Ok(())
    }

    /// Turns the facts into constraints on instants, and solves these.
    fn solve(self) -> Result<(), NotAccepted> {
        let Facts { partition, mut lives, reads, absences, .. } = self;
        let mut instants = Instants::new(partition);
        for window in &reads.windows {
            instants.add(*window);
        }

        // Each operation that misses a value must come before or after its life.
        let outside_life = |read, begin| Choice { read, begin, end: begin + 1 };
        let mut choices = Vec::new();
        let mut begin_instants = vec![0; lives.len()];
        for (life, begin) in lives.iter_mut().zip(&mut begin_instants) {
            if !life.is_left_out() {
                let missed_by = life.narrow_end(partition, &reads)?;
                *begin = life.add_instants(partition, &reads, &mut instants)?;
                choices.extend(missed_by.into_iter().map(|read| outside_life(read, *begin)));
            }
        }
        for Absence { life, window } in absences {
            partition.charge(1)?;
            let Life { begin, end, .. } = lives[life];
            if window.until > begin.from && window.from < end.until {
                choices.push(outside_life(instants.add(window), begin_instants[life]));
            }
        }

        instants.choose(choices)
    }
}
