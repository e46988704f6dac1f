//! Keeps track of the structs and enums in a type, which we call its *containers*.
//!
//! A [`Walker`] discovers a type by running its `Deserialize` on made-up values, which is a *walk*.
//! A container may occur many times in a walk, even inside itself. So each container gets a number,
//! and the paths of its parts start from that number, wherever it occurs. A walk *explores* the
//! parts (records their types) only at the first occurrence, and makes up the shortest value at all
//! others, so that recursion ends.

use std::collections::BTreeMap;

use super::TypeName;
use super::hash::Hash;
use super::path::Path;
use super::structure::Request;
use super::walker::{Mode, Walker};
use crate::error::Result;
use crate::schema::evolution::Definition;
use crate::schema::names::Name;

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
        if self.is_replaying() {
            // An encoded value is hashed in the order of its requests, so paths do not matter.
            self.record_detailed_request(kind, Hash::new().text(definition.name).finish())?;
            return Ok(self.walker_at(Path::ROOT));
        }

        let id = self.record_container(kind, definition, visitor_name)?;
        let container = self.state.containers.get_mut(id);
        let properties = &mut self.state.properties;
        properties.largest_size = properties.largest_size.max(size);
        properties.is_recursive |= container.is_open();

        let mode_inside = container.enter(self.mode);
        let mut inside = self.walker_at(Path::inside(id));
        inside.mode = mode_inside;
        Ok(inside)
    }

    /// Records that a value of a container has ended, with or without an error.
    pub(super) fn leave_container(&mut self, id: ContainerId) {
        if !self.is_replaying() {
            self.state.containers.get_mut(id).leave();
        }
    }

    /// Records which container is at this position.
    fn record_container(
        &mut self,
        kind: Name,
        definition: Definition,
        visitor_name: Name,
    ) -> Result<ContainerId> {
        let serde_name = definition.name;

        // The very first request names the whole type.
        self.state.properties.name.get_or_insert(TypeName::Declared(serde_name));

        let part_names = &definition.parts[..self.state.version.name_count(definition)];
        let names_hash = Hash::new().text(serde_name).names(part_names).finish();
        let key = ContainerKey { visitor_name, serde_name, names_hash };
        let id = self.state.containers.register(key);

        let detail = Hash::new().number(names_hash).number(id.number()).finish();
        self.record(Request { kind, detail, name: serde_name })?;
        Ok(id)
    }
}

/// Numbers the containers of one type from 1, in the order of their first occurrence. The numbers
/// enter fingerprints.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ContainerId(u32);

impl ContainerId {
    /// An imaginary container around the whole type.
    pub(super) const ROOT: ContainerId = ContainerId(0);

    pub(super) fn number(self) -> u64 {
        self.0.into()
    }
}

/// The containers of one type.
#[derive(Default)]
pub(super) struct Containers {
    ids: BTreeMap<ContainerKey, ContainerId>,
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

    /// Returns the id of a container, and assigns the next one if the container is new.
    fn register(&mut self, key: ContainerKey) -> ContainerId {
        *self.ids.entry(key).or_insert_with(|| {
            self.list.push(Container::default());
            ContainerId(self.list.len() as u32)
        })
    }

    pub(super) fn get(&self, id: ContainerId) -> &Container {
        &self.list[id.0 as usize - 1]
    }

    pub(super) fn get_mut(&mut self, id: ContainerId) -> &mut Container {
        &mut self.list[id.0 as usize - 1]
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
    open_values: u32,
    /// Whether the current walk has entered it while exploring.
    is_explored: bool,
    /// For an enum, a variant that is known not to contain the same enum again.
    pub(super) finite_variant: Option<u32>,
}

impl Container {
    /// Whether the walk is inside a value of this container.
    fn is_open(&self) -> bool {
        self.open_values > 0
    }

    /// Whether the walk is inside a value of this container that no other such value encloses.
    pub(super) fn is_in_outermost_value(&self) -> bool {
        self.open_values == 1
    }

    /// Records that a value of this container begins, and returns the mode for its parts.
    fn enter(&mut self, mode_outside: Mode) -> Mode {
        let is_repetition = self.is_open() || self.is_explored;
        self.open_values += 1;
        self.is_explored |= mode_outside == Mode::Exploring;
        if is_repetition { Mode::Filling } else { mode_outside }
    }

    fn leave(&mut self) {
        self.open_values -= 1;
    }
}
