//! The switches of the mutants. This file becomes the module `mutant` of every mutated crate.
//!
//! `LAB_MUTANT=n` turns mutant n on. With `LAB_MUTANT_NOTES=file`, a process instead appends the
//! number of each mutant that would have changed a value or skipped a statement. A switch must not
//! use labrt, because that would change the run.

use std::fs::File;
use std::io::Write as _;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

pub const ACTIVE: &str = "LAB_MUTANT";
pub const NOTES: &str = "LAB_MUTANT_NOTES";

/// Precedes the note about a mutant that would not compile, because its operands have no order.
pub const INVALID: &str = "invalid ";

/// The largest number of mutants in one build.
pub const MAX_MUTANTS: usize = 1 << 16;

// A comparison is the set of these relations for which it is true.
pub const LESS: u8 = 1;
pub const EQUAL: u8 = 2;
pub const GREATER: u8 = 4;

/// Appends a mutant's number to the file of notes, if there is one. Each mutant is noted only once.
fn note(prefix: &str, mutant: usize) {
    static NOTED: [AtomicBool; MAX_MUTANTS] = [const { AtomicBool::new(false) }; MAX_MUTANTS];
    static FILE: LazyLock<Option<File>> = LazyLock::new(|| {
        let path = std::env::var_os(NOTES)?;
        Some(File::options().append(true).open(path).expect("the gallery has created the file"))
    });

    if let Some(mut file) = FILE.as_ref()
        && !NOTED[mutant].swap(true, Relaxed)
    {
        file.write_all(format!("{prefix}{mutant}\n").as_bytes()).expect("the disk has space");
    }
}

/// Whether this mutant is on. Call it only where the mutant makes a difference.
pub fn on(mutant: usize) -> bool {
    static ON: LazyLock<Option<usize>> = LazyLock::new(|| std::env::var(ACTIVE).ok()?.parse().ok());
    note("", mutant);
    *ON == Some(mutant)
}

/// `value`, or `forced` if the mutant is on.
pub fn force(mutant: usize, forced: bool, value: bool) -> bool {
    // `on` comes second, so that the mutant is noted only if it would change the value.
    if value != forced && on(mutant) { forced } else { value }
}

/// Evaluates the comparison `original`, or the one of `others` whose mutant is on. These have the
/// numbers from `first` on.
pub fn compare(first: usize, original: u8, others: [u8; 3], found: Relation) -> bool {
    let value = original & found.relation != 0;
    for (mutant, other) in (first..).zip(others) {
        let needs_order = other != EQUAL && other != LESS | GREATER;
        if needs_order && !found.is_ordered {
            note(INVALID, mutant);
        } else if (other & found.relation != 0) != value && on(mutant) {
            return !value;
        }
    }
    value
}

/// How two operands are related, and whether their type has an order.
pub struct Relation {
    relation: u8,
    is_ordered: bool,
}

/// A parser knows no types, so it leaves a choice to the compiler: `(&Operands(a, b)).relation()`
/// calls [`Ordered`] if the operands have `<`, and otherwise [`Unordered`].
pub struct Operands<'a, A: ?Sized, B: ?Sized>(pub &'a A, pub &'a B);

pub trait Ordered {
    fn relation(&self) -> Relation;
}

impl<A: PartialOrd<B> + ?Sized, B: ?Sized> Ordered for Operands<'_, A, B> {
    fn relation(&self) -> Relation {
        let unequal = || if self.0 < self.1 { LESS } else { GREATER };
        Relation { relation: if self.0 == self.1 { EQUAL } else { unequal() }, is_ordered: true }
    }
}

pub trait Unordered {
    fn relation(&self) -> Relation;
}

impl<A: PartialEq<B> + ?Sized, B: ?Sized> Unordered for &Operands<'_, A, B> {
    fn relation(&self) -> Relation {
        // Only `==` and `!=` apply to these operands, and both treat `GREATER` like `LESS`.
        Relation { relation: if self.0 == self.1 { EQUAL } else { GREATER }, is_ordered: false }
    }
}

/// `min` and `max`, each of which becomes the other if its mutant is on.
pub trait Extremes: PartialOrd + Sized {
    fn mutant_min(self, mutant: usize, other: Self) -> Self {
        if self == other {
            return self;
        }
        let takes_other = (other < self) != on(mutant);
        if takes_other { other } else { self }
    }

    fn mutant_max(self, mutant: usize, other: Self) -> Self {
        if self == other {
            return other;
        }
        let takes_self = (other < self) != on(mutant);
        if takes_self { self } else { other }
    }
}

impl<T: PartialOrd> Extremes for T {}
