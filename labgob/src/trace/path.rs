//! Positions in a type, under which the requests of its `Deserialize` are recorded.

use super::hash::Hash;
use crate::evolution::Definition;

/// A position in a type, such as "the element of the second field of `Entry`". It is relative to
/// the nearest enclosing struct or enum, which we call its *container*.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Path {
    /// The number of the enclosing struct or enum. 0 is the root, which contains only the type
    /// itself.
    pub(super) container: u32,
    /// A hash of the steps (field, element, and so on) that lead from the container to here.
    pub(super) steps: u64,
}

impl Path {
    pub(super) const ROOT: Path = Path { container: 0, steps: 0 };

    /// The position at which all paths inside this container start.
    pub(super) fn inside(container: u32) -> Path {
        Path { container, steps: 0 }
    }

    /// The position of a part of the value here, such as its field `index`.
    pub(super) fn step(self, kind: Step, index: usize) -> Path {
        let hash = Hash::new().number(self.steps).number(kind as u64).number(index as u64);
        Path { steps: hash.finish(), ..self }
    }

    /// The positions of the fields or variants of `definition`, if it is described here.
    pub(super) fn parts(self, definition: Definition) -> impl DoubleEndedIterator<Item = Path> {
        let step = if definition.is_enum { Step::Variant } else { Step::Field };
        (0..definition.parts.len()).map(move |index| self.step(step, index))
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
