//! Stores each distinct string of a trace once, under a small typed id.
//!
//! A trace repeats the same node names and messages thousands of times. Ids save that memory, and
//! two texts are equal exactly if their ids are. Ids count from 0, in the order of first use.

use std::collections::BTreeMap;
use std::ops::Index;

/// The position of a string in its [`Interner`].
pub(crate) trait Id: Copy {
    fn from_index(index: usize) -> Self;
    fn index(self) -> usize;
}

/// Defines a type of [`Id`], so that the ids of different interners cannot be confused.
macro_rules! define_id {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
        pub(crate) struct $name(usize);

        impl Id for $name {
            fn from_index(index: usize) -> $name {
                $name(index)
            }

            fn index(self) -> usize {
                self.0
            }
        }
    };
}

define_id! {
    /// A server or a client. The name comes from the page, where each has a horizontal lane.
    Lane
}

define_id! {
    /// The text of a message or an event.
    TextId
}

define_id! {
    /// An RPC method of one service.
    MethodId
}

define_id! {
    /// The target of a log line, such as `raft::election`.
    TargetId
}

/// A set of strings, each with an id of the type `I`. Indexing with an id gives the string.
#[derive(Default)]
pub(crate) struct Interner<I> {
    ids: BTreeMap<String, I>,
    strings: Vec<String>,
}

impl<I: Id> Interner<I> {
    /// Returns the id of a string, and adds the string if it is new.
    pub(crate) fn intern(&mut self, string: &str) -> I {
        if let Some(id) = self.find(string) {
            return id;
        }
        let id = I::from_index(self.strings.len());
        self.ids.insert(string.to_owned(), id);
        self.strings.push(string.to_owned());
        id
    }

    /// The id of a string, if it has been added.
    pub(crate) fn find(&self, string: &str) -> Option<I> {
        self.ids.get(string).copied()
    }

    /// All ids, in ascending order.
    pub(crate) fn ids(&self) -> impl Iterator<Item = I> + use<I> {
        (0..self.strings.len()).map(I::from_index)
    }

    /// All strings, in the order of their ids.
    pub(crate) fn strings(&self) -> &[String] {
        &self.strings
    }
}

impl<I: Id> Index<I> for Interner<I> {
    type Output = str;

    fn index(&self, id: I) -> &str {
        &self.strings[id.index()]
    }
}
