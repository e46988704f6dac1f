//! Makes up the types and values for the property test of type evolution in `random_types.rs`.
//!
//! A *program* is a list of structs and enums ([`Container`]s) that refer to each other by index.
//! Their fields and variants are their *parts*. The test generates a program, and then lets a copy
//! of it grow or change incompatibly, as a later build might.

use std::iter::zip;

use rand::rngs::SmallRng;
use rand::{RngExt as _, SeedableRng as _};

use super::dynamic::{CONTAINER_NAMES, Container, Type, Value};
use crate::schema::names::Names;

/// Beyond this depth, options and collections are empty, so that a recursive value ends.
const VALUE_DEPTH_MAX: usize = 8;

/// The names for the fields and variants of the old build, and for those that are appended.
const OLD_PART_NAMES: Names = &["a", "b", "c"];
const NEW_PART_NAMES: Names = &["f", "g"];

/// The types without parts. labgob analyses a type by offering it made-up strings: the first has
/// length 1, a later one has length 10, and none has length 3.
const LEAF_TYPES: [Type; 5] = [
    Type::Unsigned,
    Type::Signed,
    Type::Text { length: 1 },
    Type::Text { length: 10 },
    Type::Text { length: 3 },
];

/// An incompatible change to one part.
#[derive(Clone, Copy)]
enum Edit {
    SwapWithLast,
    Remove,
    Rename,
    InsertBefore,
    ChangeType,
}

/// The edits to draw from. A change of type is twice as likely as each of the others.
const EDITS: [Edit; 6] = [
    Edit::SwapWithLast,
    Edit::Remove,
    Edit::Rename,
    Edit::InsertBefore,
    Edit::ChangeType,
    Edit::ChangeType,
];

/// Makes random programs, changes to them, and values.
pub(super) struct Generator {
    rng: SmallRng,
}

impl Generator {
    pub(super) fn new(seed: u64) -> Generator {
        Generator { rng: SmallRng::seed_from_u64(seed) }
    }

    fn below(&mut self, end: usize) -> usize {
        self.rng.random_range(0..end)
    }

    pub(super) fn one_in(&mut self, cases: usize) -> bool {
        self.below(cases) == 0
    }

    fn leaf_type(&mut self) -> Type {
        LEAF_TYPES[self.below(LEAF_TYPES.len())].clone()
    }

    /// Wraps `inner` in options, collections and tuples. Each further layer has an even chance.
    fn wrap(&mut self, inner: Type) -> Type {
        let outer = match self.below(8) {
            0 => Type::Option(Box::new(inner)),
            1 => Type::List(Box::new(inner)),
            2 => Type::Map(Box::new(self.leaf_type()), Box::new(inner)),
            3 => Type::Tuple(vec![self.leaf_type(), inner]),
            _ => return inner,
        };
        self.wrap(outer)
    }

    /// The type of a field or variant. It may refer to any container, and so be recursive.
    fn part_type(&mut self, container_count: usize) -> Type {
        let inner = if self.one_in(6) {
            Type::Option(Box::new(Type::Container(self.below(container_count))))
        } else {
            self.leaf_type()
        };
        self.wrap(inner)
    }

    /// Generates the structs and enums of a program. Each contains the next, so that all are used.
    pub(super) fn program(&mut self) -> Vec<Container> {
        let container_count = 1 + self.below(CONTAINER_NAMES.len());
        let mut program = Vec::new();
        for index in 0..container_count {
            let is_enum = self.one_in(2);
            let min_parts = if is_enum { 1 } else { 0 };
            let part_count = min_parts + self.below(2);
            let mut types: Vec<Type> =
                (0..part_count).map(|_| self.part_type(container_count)).collect();

            if index + 1 < container_count {
                let position = self.below(part_count + 1);
                types.insert(position, self.wrap(Type::Container(index + 1)));
            }
            program.push(Container { is_enum, names: &OLD_PART_NAMES[..types.len()], types });
        }
        program
    }

    /// Generates a value. Collections have up to two elements, and numbers lie on both sides of the
    /// largest one that is encoded in a single byte.
    pub(super) fn value(&mut self, program: &[Container], value_type: &Type) -> Value {
        self.value_at_depth(program, value_type, 0)
    }

    fn value_at_depth(&mut self, program: &[Container], value_type: &Type, depth: usize) -> Value {
        let count = if depth > VALUE_DEPTH_MAX { 0 } else { self.below(4).min(2) };
        let mut nested = |part_type: &Type| self.value_at_depth(program, part_type, depth + 1);
        match value_type {
            Type::Unsigned => Value::Unsigned(self.rng.random_range(0..300)),
            Type::Signed => Value::Signed(self.rng.random_range(-150..150)),
            Type::Text { length } => Value::Text("x".repeat(*length)),
            Type::Option(content) => Value::Option((count > 0).then(|| Box::new(nested(content)))),
            Type::List(element) => Value::List((0..count).map(|_| nested(element)).collect()),
            Type::Map(key, value) => {
                Value::Map((0..count).map(|_| (nested(key), nested(value))).collect())
            }
            Type::Tuple(types) => Value::Tuple(types.iter().map(nested).collect()),
            Type::Container(index) => self.container_value(program, &program[*index], depth),
        }
    }

    /// Generates all fields of a struct, or one random variant of an enum.
    fn container_value(
        &mut self,
        program: &[Container],
        container: &Container,
        depth: usize,
    ) -> Value {
        let Container { is_enum, names, types } = container;
        if *is_enum {
            let variant = self.below(types.len());
            let content = Box::new(self.value_at_depth(program, &types[variant], depth + 1));
            Value::Variant { index: variant as u32, name: names[variant], content }
        } else {
            let fields = types.iter().map(|field| self.value_at_depth(program, field, depth + 1));
            Value::Struct(zip(names.iter().copied(), fields).collect())
        }
    }

    /// Appends up to two fields or variants to each container.
    pub(super) fn grow(&mut self, program: &mut [Container]) {
        let container_count = program.len();
        for container in program {
            let new_names = &NEW_PART_NAMES[..self.below(NEW_PART_NAMES.len() + 1)];
            for _ in new_names {
                container.types.push(self.part_type(container_count));
            }
            container.names = [container.names, new_names].concat().leak();
        }
    }

    /// Moves, removes, renames or inserts one part, or changes its type. Returns `false` if the
    /// chosen container has no part.
    pub(super) fn change_incompatibly(&mut self, program: &mut [Container]) -> bool {
        let container = &mut program[self.below(program.len())];
        let types = &mut container.types;
        if types.is_empty() {
            return false;
        }

        let mut names = container.names.to_vec();
        let index = self.below(types.len());
        let last = types.len() - 1;
        match EDITS[self.below(EDITS.len())] {
            Edit::SwapWithLast if index != last => {
                names.swap(index, last);
                types.swap(index, last);
            }
            Edit::Remove if last > 0 => {
                names.remove(index);
                types.remove(index);
            }
            Edit::Rename => names[index] = "renamed",
            Edit::InsertBefore => {
                names.insert(index, "inserted");
                types.insert(index, Type::Unsigned);
            }
            // A part that cannot be moved or removed changes its type instead.
            Edit::ChangeType | Edit::SwapWithLast | Edit::Remove => {
                change_innermost(&mut types[index])
            }
        }
        container.names = names.leak();
        true
    }
}

/// Replaces the type inside all the layers that [`Generator::wrap`] has added.
fn change_innermost(part_type: &mut Type) {
    match part_type {
        Type::Option(inner) | Type::List(inner) | Type::Map(_, inner) => change_innermost(inner),
        Type::Tuple(parts) => change_innermost(&mut parts[1]),
        Type::Unsigned => *part_type = Type::Signed,
        Type::Signed | Type::Text { .. } | Type::Container(_) => *part_type = Type::Unsigned,
    }
}
