//! Turns a wrong value into a [`Finding`]: the broken rule, what was observed, and perhaps a hint.
//!
//! Every write of these tests is one letter, and each scenario has a key of its own. So a value
//! shows which writes were executed, in which order, and how often. If "ab" is expected, then "aba"
//! means that a write was repeated, "b" that one was lost, and "ba" that the two were reordered.

use tester::safety::Finding;

use super::calls::Retry;

/// How the letters of a wrong value differ from the expected ones.
#[derive(Clone, Copy, PartialEq)]
pub enum Mismatch {
    /// A letter occurs too often.
    Repeated,
    /// This letter does not occur often enough.
    Missing(char),
    Reordered,
}

impl Mismatch {
    /// Classifies two values that are known to differ.
    pub fn between(found: &str, expected: &str) -> Mismatch {
        if surplus_letter(found, expected).is_some() {
            return Mismatch::Repeated;
        }
        surplus_letter(expected, found).map_or(Mismatch::Reordered, Mismatch::Missing)
    }

    /// The finding for a wrong `get` that followed `write`. Both are given as a report shows them.
    pub fn finding(self, write: &str, get: &str, hints: Hints) -> Finding {
        let (rule, hint) = match self {
            Mismatch::Repeated => ("a write is executed only once", hints.if_twice),
            Mismatch::Reordered => ("writes take effect in their order", None),
            Mismatch::Missing(_) if hints.is_unacknowledged => {
                ("a write takes effect even if its reply is lost", None)
            }
            Mismatch::Missing(_) => ("an acknowledged write is not lost", hints.if_lost),
        };

        // If the missing letter is not the one that `write` has, another write was lost.
        let write = match self {
            Mismatch::Missing(letter) if !write.contains(&format!("\"{letter}\"")) => {
                format!("an acknowledged write of \"{letter}\"")
            }
            _ => write.to_owned(),
        };
        let finding = Finding::new(rule, format!("after {write}, {get}"));
        match hint {
            Some(hint) => finding.hint(hint),
            None => finding,
        }
    }
}

/// The first letter that occurs more often in `value` than in `other`.
fn surplus_letter(value: &str, other: &str) -> Option<char> {
    value.chars().find(|&letter| value.matches(letter).count() > other.matches(letter).count())
}

/// The finding for a Get that a deposed leader has answered.
pub fn stale_get_finding(observed: String) -> Finding {
    Finding::new("a server without a majority answers no Get", observed)
        .hint("does each Get go through the log?")
}

/// What a test knows about the likely cause of a wrong value.
#[derive(Clone, Copy, Default)]
pub struct Hints {
    /// Shown if a write was executed twice.
    pub if_twice: Option<&'static str>,
    /// Shown if an acknowledged write has had no effect.
    pub if_lost: Option<&'static str>,
    /// Whether the write in question has had no reply, so that it cannot be called lost.
    pub is_unacknowledged: bool,
}

impl Hints {
    pub fn if_twice(hint: &'static str) -> Hints {
        Hints { if_twice: Some(hint), ..Hints::default() }
    }

    pub fn if_lost(hint: &'static str) -> Hints {
        Hints { if_lost: Some(hint), ..Hints::default() }
    }

    /// For a retry that is executed: `hint`, unless the clerk has changed its request.
    pub fn of_retry(retry: Retry, hint: &'static str) -> Hints {
        match retry {
            Retry::Unchanged => Hints::if_twice(hint),
            Retry::Changed => Hints::if_twice(
                "the retry differs from the first request: how can a server recognise it?",
            ),
        }
    }
}
