//! The run-time switches of *mutants*: numbered small changes to the code, such as `<=` for `<`.
//! This file becomes the module `mutant` of every mutated crate, whose rewritten code calls it.
//!
//! `LAB_MUTANT=n` turns mutant n on. With `LAB_MUTANT_NOTES=file`, a process instead appends the
//! number of each mutant that would have changed a value or skipped a statement. A switch must not
//! use labrt, because that would change the run.

use std::fs::File;
use std::io::Write as _;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

/// The environment variable with the number of the mutant that is on.
pub const ACTIVE: &str = "LAB_MUTANT";
/// The environment variable with the path of the file of notes.
pub const NOTES: &str = "LAB_MUTANT_NOTES";

/// Precedes the note about a mutant that would not compile, because its operands have no order.
pub const INVALID: &str = "invalid ";

/// The largest number of mutants in one build.
pub const MAX_MUTANTS: usize = 1 << 16;

// A comparison operator is encoded as the set of these relations for which it is true. For example,
// `<=` is `LESS | EQUAL`.
pub const LESS: u8 = 1;
pub const EQUAL: u8 = 2;
pub const GREATER: u8 = 4;
const UNEQUAL: u8 = LESS | GREATER;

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
    let value = found.satisfies(original);
    for (mutant, other) in (first..).zip(others) {
        let needs_order = other != EQUAL && other != UNEQUAL;
        if needs_order && !found.is_ordered {
            note(INVALID, mutant);
        } else if found.satisfies(other) != value && on(mutant) {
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

impl Relation {
    fn satisfies(&self, operator: u8) -> bool {
        operator & self.relation != 0
    }
}

/// The two sides of a comparison.
///
/// Mutants are generated from the syntax alone, which does not tell whether the operands of `==`
/// also have `<`. So method resolution decides ("autoref specialisation"):
/// `(&Operands(a, b)).relation()` calls [`Ordered`] if that applies, and only otherwise adds a
/// second `&` and finds [`Unordered`].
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

/// `min` and `max`, each of which becomes the other if its mutant is on. Equal values return early,
/// because the mutant then makes no difference and must not be noted.
pub trait Extremes: PartialOrd + Sized {
    fn mutant_min(self, mutant: usize, other: Self) -> Self {
        if self == other {
            return self;
        }
        let (min, max) = if other < self { (other, self) } else { (self, other) };
        if on(mutant) { max } else { min }
    }

    fn mutant_max(self, mutant: usize, other: Self) -> Self {
        if self == other {
            return other;
        }
        let (min, max) = if other < self { (other, self) } else { (self, other) };
        if on(mutant) { min } else { max }
    }
}

impl<T: PartialOrd> Extremes for T {}
