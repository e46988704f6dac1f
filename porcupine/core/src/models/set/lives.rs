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
//! This module reads the operations in three passes, and tells each [`Life`] what they reveal about
//! it. That narrows the [`Window`]s, the ranges in which the instants may lie. [`Instants`] then
//! solves the remaining constraints.

use std::collections::BTreeSet;
use std::hash::Hash;

use super::instants::{Instants, Window};
use super::life::{Life, Reads};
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
        // Each life lists the reads that show it, which can take quadratic memory.
        let mut seen_by_bytes = 0;
        for interval in intervals {
            self.partition.charge(1)?;
            let window = Window::of(interval);
            match (interval.input, interval.output) {
                (Input::Members, Some(Output::Members(members))) => {
                    self.partition.charge(members.len())?;
                    seen_by_bytes += members.len() * size_of::<u32>();
                    self.partition.hold(seen_by_bytes).ok_or(NotAccepted::Undecided)?;
                    self.add_read_of_all(members, window)?;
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

    /// Records a read that returned `members`, in the life of each of them.
    fn add_read_of_all(
        &mut self,
        members: &BTreeSet<V>,
        window: Window,
    ) -> Result<(), NotAccepted> {
        let index = self.reads.windows.len() as u32;
        self.reads.push(window);
        for value in members {
            self.life_of_seen(value)?.add_read(index, window);
        }
        Ok(())
    }

    /// Narrows the lives by their removes, and collects the operations that find one value absent.
    fn add_absences(&mut self, intervals: &[SetInterval<'a, V>]) -> Result<(), NotAccepted> {
        for interval in intervals {
            self.partition.charge(1)?;
            let (Input::Contains(value) | Input::Remove(value)) = interval.input else { continue };
            let Some(&index) = self.life_of.get(value) else { continue };
            let life = &mut self.lives[index];
            if life.is_left_out() {
                continue;
            }

            let window = Window::of(interval);
            if finds_value_absent(interval, life) {
                self.absences.push(Absence { life: index, window });
            } else if may_end_life(interval, life) {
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

        // Each read of all members that misses a value must come before or after its life.
        let mut choices = Vec::new();
        let mut endpoints_by_life = vec![None; lives.len()];
        for (index, life) in lives.iter_mut().enumerate() {
            if life.is_left_out() {
                continue;
            }
            let missed_by = life.scan_for_misses(partition, &reads)?;
            let endpoints = life.add_instants(partition, &reads, &mut instants)?;
            choices.extend(missed_by.into_iter().map(|read| endpoints.exclude(read)));
            endpoints_by_life[index] = Some(endpoints);
        }

        // So must each operation that finds a single value absent.
        for Absence { life, window } in absences {
            partition.charge(1)?;
            if let Some(endpoints) = endpoints_by_life[life]
                && lives[life].overlaps(window)
            {
                let read = instants.add(window);
                choices.push(endpoints.exclude(read));
            }
        }

        instants.choose(choices)
    }
}

/// Whether an operation on the value of `life` certainly did not find it in the set.
fn finds_value_absent<V>(operation: &SetInterval<'_, V>, life: &Life) -> bool {
    match (operation.input, operation.output) {
        (Input::Contains(_), Some(Output::Is(false)))
        | (Input::Remove(_), Some(Output::Changed(false))) => true,
        // If one remove is known to have taken the value, any other found it absent.
        (Input::Remove(_), Some(_)) => {
            life.removes.confirmed.is_some_and(|confirmed| confirmed != Window::of(operation))
        }
        _ => false,
    }
}

/// Whether the answers leave it open if this operation is the remove that ended `life`.
fn may_end_life<V>(operation: &SetInterval<'_, V>, life: &Life) -> bool {
    matches!(operation.input, Input::Remove(_))
        && life.removes.confirmed.is_none()
        && !matches!(operation.answer, Some(Output::Changed(false)))
}
