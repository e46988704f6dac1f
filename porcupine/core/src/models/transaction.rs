//! Code shared by the models of transactions, which execute several steps on keys atomically.
//!
//! A transaction is a list of [`Access`]es. Its output has one *answer* for each read, in order:
//! `[read x, write y 1, read y]` may return `[5, 1]`.

use std::fmt::Debug;

/// One step of a transaction. Each model implements this for its own public enum of steps.
pub(super) trait Access {
    type Key: PartialEq + Debug;
    type Value;

    fn key(&self) -> &Self::Key;

    /// The value that the step writes, or `None` if it is a read.
    fn written_value(&self) -> Option<&Self::Value>;

    fn is_read(&self) -> bool {
        self.written_value().is_none()
    }
}

pub(super) fn is_read_only(transaction: &[impl Access]) -> bool {
    transaction.iter().all(Access::is_read)
}

pub(super) fn reads_and_writes(transaction: &[impl Access]) -> bool {
    transaction.iter().any(Access::is_read) && !is_read_only(transaction)
}

/// Compares each value that `transaction` writes with each answer that the `readers` got for the
/// same key. Returns one list of results for each write.
pub(super) fn compare_with_reads<A: Access, Answer, Comparison>(
    transaction: &[A],
    readers: &[(&Vec<A>, &Vec<Answer>)],
    compare: impl Fn(&A::Value, &Answer) -> Comparison,
) -> Vec<Vec<Comparison>> {
    let mut results = Vec::new();
    for write in transaction {
        let Some(value) = write.written_value() else { continue };
        let reads = readers.iter().flat_map(|(steps, answers)| with_answers(steps, Some(answers)));
        let answers =
            reads.filter(|(read, _)| read.key() == write.key()).filter_map(|(_, answer)| answer);
        results.push(answers.map(|answer| compare(value, answer)).collect());
    }
    results
}

/// Whether neither transaction writes a key that the other one uses.
pub(super) fn are_independent<A: Access>(one: &[A], other: &[A]) -> bool {
    let conflict = |a: &A, b: &A| a.key() == b.key() && !(a.is_read() && b.is_read());
    !one.iter().any(|a| other.iter().any(|b| conflict(a, b)))
}

/// Whether the output, if there is one, has exactly one answer for each read.
pub(super) fn is_well_formed<Answer>(
    transaction: &[impl Access],
    output: Option<&Vec<Answer>>,
) -> bool {
    let read_count = transaction.iter().filter(|access| access.is_read()).count();
    output.is_none_or(|answers| answers.len() == read_count)
}

/// Pairs each step with its answer. Only the reads of a transaction that returned have one.
pub(super) fn with_answers<'a, A: Access, Answer>(
    transaction: &'a [A],
    output: Option<&'a Vec<Answer>>,
) -> impl Iterator<Item = (&'a A, Option<&'a Answer>)> {
    let mut answers = output.map(Vec::as_slice).unwrap_or_default().iter();
    transaction.iter().map(move |access| {
        let answer = if access.is_read() { answers.next() } else { None };
        (access, answer)
    })
}

/// Describes a transaction with the results of its reads, as in "read 1: 5, write 2 7".
pub(super) fn describe<A: Access, Answer>(
    transaction: &[A],
    output: Option<&Vec<Answer>>,
    describe_write: impl Fn(&A::Key, &A::Value) -> String,
    describe_answer: impl Fn(&Answer) -> String,
) -> String {
    let mut steps = Vec::new();
    for (access, answer) in with_answers(transaction, output) {
        let key = access.key();
        steps.push(match access.written_value() {
            Some(value) => describe_write(key, value),
            None if output.is_none() => format!("read {key:?}"),
            None => {
                let answer = answer.map_or("nothing".into(), &describe_answer);
                format!("read {key:?}: {answer}")
            }
        });
    }

    let steps = steps.join(", ");
    if output.is_some() { steps } else { format!("{steps}: no answer") }
}
