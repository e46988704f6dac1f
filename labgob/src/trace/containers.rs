//! Keeps track of the structs and enums in a type, which we call its *containers*.
//!
//! A [`Walker`] discovers a type by running its `Deserialize` on made-up values, which is a *walk*.
//! A container may occur many times in a walk, even inside itself. So each container gets a number,
//! and the paths of its parts start from that number, wherever it occurs. A walk *explores* the
//! parts (records their types) only at the first occurrence, and makes up the shortest value at all
//! others, so that recursion ends.

use std::collections::BTreeMap;

use super::hash::Hash;
use super::path::Path;
use super::walker::Walker;
use crate::error::Result;
use crate::evolution::Definition;
use crate::names::Name;

impl<'de> Walker<'_, 'de> {
    /// Records a request for a container whose value takes `size` bytes in memory, and returns the
    /// walker for its parts.
    pub(super) fn enter_container(
        &mut self,
        kind: Name,
        definition: Definition,
        visitor_name: Name,
        size: usize,
    ) -> Result<Walker<'_, 'de>> {
        if self.is_reading() {
            // An encoded value is hashed in the order of its requests, so paths do not matter.
            self.record_detailed_request(kind, Hash::new().text(definition.name).finish())?;
            return Ok(self.step_to(Path::ROOT));
        }

        let number = self.record_container(kind, definition, visitor_name)?;
        let occurrence = self.state.containers.get_mut(number).enter(self.is_exploring);

        let properties = &mut self.state.properties;
        properties.largest_size = properties.largest_size.max(size);
        properties.is_recursive |= occurrence == Occurrence::InsideItself;

        let mut inside = self.step_to(Path::inside(number));
        inside.is_exploring &= occurrence == Occurrence::Unexplored;
        Ok(inside)
    }

    /// Records that a value of the container `number` has ended, with or without an error.
    pub(super) fn leave_container(&mut self, number: u32) {
        if !self.is_reading() {
            self.state.containers.get_mut(number).open_values -= 1;
        }
    }

    /// Records which container is at this position, and returns its number.
    fn record_container(
        &mut self,
        kind: Name,
        definition: Definition,
        visitor_name: Name,
    ) -> Result<u32> {
        let serde_name = definition.name;

        // The very first request names the whole type.
        let properties = &mut self.state.properties;
        if properties.name.is_none() {
            properties.name = Some(serde_name.to_owned());
            properties.is_named = true;
        }

        let part_names = &definition.parts[..self.state.version.name_count(definition)];
        let names_hash = Hash::new().text(serde_name).names(part_names).finish();
        let key = ContainerKey { visitor_name, serde_name, names_hash };
        let number = self.state.containers.register(key);

        let detail = Hash::new().number(names_hash).number(u64::from(number)).finish();
        self.record_named_request(kind, detail, serde_name)?;
        Ok(number)
    }
}

/// The containers of one type, numbered from 1 in the order of their first occurrence.
#[derive(Default)]
pub(super) struct Containers {
    numbers: BTreeMap<ContainerKey, u32>,
    /// Container number `n` is at index `n - 1`.
    list: Vec<Container>,
}

impl Containers {
    /// Forgets which containers the previous walk has entered.
    pub(super) fn start_walk(&mut self) {
        for container in &mut self.list {
            container.open_values = 0;
            container.is_explored = false;
        }
    }

    /// Returns the number of a container, and assigns the next one if the container is new.
    fn register(&mut self, key: ContainerKey) -> u32 {
        *self.numbers.entry(key).or_insert_with(|| {
            self.list.push(Container::default());
            self.list.len() as u32
        })
    }

    pub(super) fn get_mut(&mut self, number: u32) -> &mut Container {
        &mut self.list[number as usize - 1]
    }
}

/// Identifies a struct or an enum within one process.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct ContainerKey {
    /// The Rust name of its visitor. It distinguishes types that have the same serde name, such as
    /// `Pair<u8>` and `Pair<u16>`, and does not enter the fingerprint.
    visitor_name: Name,
    serde_name: Name,
    /// A hash of its name and of the names of its parts.
    names_hash: u64,
}

/// What the walks know about one struct or enum.
#[derive(Default)]
pub(super) struct Container {
    /// The number of values of this container that the current walk has entered and not yet left.
    pub(super) open_values: u32,
    /// Whether the current walk has entered it while exploring.
    is_explored: bool,
    /// For an enum, a variant that is known not to contain the same enum again.
    pub(super) finite_variant: Option<u32>,
}

/// How a value of a container relates to the earlier ones in the same walk.
#[derive(PartialEq, Eq)]
enum Occurrence {
    Unexplored,
    AlreadyExplored,
    InsideItself,
}

impl Container {
    /// Records that a value of this container begins.
    fn enter(&mut self, is_exploring: bool) -> Occurrence {
        let occurrence = if self.open_values > 0 {
            Occurrence::InsideItself
        } else if self.is_explored {
            Occurrence::AlreadyExplored
        } else {
            Occurrence::Unexplored
        };
        self.open_values += 1;
        self.is_explored |= is_exploring;
        occurrence
    }
}
