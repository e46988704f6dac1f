//! Positions in a type, under which the requests of its `Deserialize` are recorded.

use super::containers::ContainerId;
use super::hash::Hash;
use crate::schema::evolution::Definition;

/// A position in a type, such as "the element of the second field of `Entry`". It is relative to
/// the nearest enclosing struct or enum, which we call its *container*.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Path {
    pub(super) container: ContainerId,
    /// A hash of the steps (field, element, and so on) that lead from the container to here.
    pub(super) steps: u64,
}

impl Path {
    pub(super) const ROOT: Path = Path::inside(ContainerId::ROOT);

    /// The position at which all paths inside this container start.
    pub(super) const fn inside(container: ContainerId) -> Path {
        Path { container, steps: 0 }
    }

    /// The position of the only part of this kind, such as the content of the `Option` here.
    pub(super) fn step(self, kind: Step) -> Path {
        self.indexed_step(kind, 0)
    }

    /// The position of one of several parts, such as field `index` of the struct here.
    pub(super) fn indexed_step(self, kind: Step, index: usize) -> Path {
        let hash = Hash::new().number(self.steps).number(kind as u64).number(index as u64);
        Path { steps: hash.finish(), ..self }
    }

    /// The positions of the fields or variants of `definition`, if it is described here.
    pub(super) fn parts(self, definition: Definition) -> impl DoubleEndedIterator<Item = Path> {
        let step = if definition.is_enum { Step::Variant } else { Step::Field };
        (0..definition.parts.len()).map(move |index| self.indexed_step(step, index))
    }
}

/// A way from a value to one of its parts. The numbers enter fingerprints, and must not change.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Step {
    Some = 1,
    Element = 2,
    Key = 3,
    Value = 4,
    Field = 5,
    Variant = 6,
    /// To the value inside a newtype struct or a newtype variant.
    Content = 7,
}
