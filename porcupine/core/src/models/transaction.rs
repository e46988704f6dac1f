//! Code shared by the models of transactions, which execute several steps on keys atomically.

use std::fmt::Debug;

/// One step of a transaction.
pub(super) trait Access {
    type Key: PartialEq + Debug;
    type Value;

    /// The key that the step uses, and the value that it writes. A step without a value is a read.
    fn parts(&self) -> (&Self::Key, Option<&Self::Value>);

    fn is_read(&self) -> bool {
        self.parts().1.is_none()
    }
}

/// Defines the steps of a model: reads, and another kind that changes the value of a key.
macro_rules! access {
    ($change:ident) => {
        /// One step of a transaction, with its key.
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub enum Access<K = i64, V = i64> {
            Read(K),
            $change(K, V),
        }

        impl<K, V> Access<K, V> {
            pub fn key(&self) -> &K {
                match self {
                    Access::Read(key) | Access::$change(key, _) => key,
                }
            }
        }

        impl<K: PartialEq + Debug, V> transaction::Access for Access<K, V> {
            type Key = K;
            type Value = V;

            fn parts(&self) -> (&K, Option<&V>) {
                match self {
                    Access::Read(key) => (key, None),
                    Access::$change(key, value) => (key, Some(value)),
                }
            }
        }
    };
}
pub(super) use access;

pub(super) fn is_read_only(transaction: &[impl Access]) -> bool {
    transaction.iter().all(Access::is_read)
}

pub(super) fn reads_and_writes(transaction: &[impl Access]) -> bool {
    transaction.iter().any(Access::is_read) && !is_read_only(transaction)
}

/// For each write of a transaction, calls `compare` with the written value and with each result
/// that `found` has for a read of the same key.
pub(super) fn seen_by<A: Access, V, R>(
    transaction: &[A],
    found: &[(&Vec<A>, &Vec<V>)],
    compare: impl Fn(&A::Value, &V) -> R,
) -> Vec<Vec<R>> {
    let reads = || {
        found
            .iter()
            .flat_map(|(steps, answers)| steps.iter().filter(|it| it.is_read()).zip(*answers))
    };
    let writes =
        transaction.iter().filter_map(|access| Some((access.parts().0, access.parts().1?)));
    let seen = |(key, value)| {
        let own = reads().filter(|(read, _)| read.parts().0 == key);
        own.map(|(_, answer)| compare(value, answer)).collect()
    };
    writes.map(seen).collect()
}

/// Whether neither transaction writes a key that the other one uses.
pub(super) fn are_independent<A: Access>(one: &[A], other: &[A]) -> bool {
    let clash = |a: &A, b: &A| a.parts().0 == b.parts().0 && !(a.is_read() && b.is_read());
    !one.iter().any(|a| other.iter().any(|b| clash(a, b)))
}

/// Whether the answers to the reads of a transaction are correct: there are as many answers as
/// reads, and `step` accepts each one.
///
/// `step` gets the steps in order. Each read comes with its answer if the transaction has returned.
pub(super) fn is_right<'a, A: Access, V>(
    transaction: &'a [A],
    found: Option<&[V]>,
    mut step: impl FnMut(&'a A, Option<&V>) -> bool,
) -> bool {
    let reads = transaction.iter().filter(|access| access.is_read()).count();
    let mut answers = found.into_iter().flatten();
    let mut answer = |access: &A| if access.is_read() { answers.next() } else { None };
    found.is_none_or(|found| found.len() == reads)
        && transaction.iter().all(|access| step(access, answer(access)))
}

/// The text of a transaction with the results of its reads.
pub(super) fn describe<A: Access, V>(
    transaction: &[A],
    found: Option<&[V]>,
    write: impl Fn(&A::Key, &A::Value) -> String,
    answer: impl Fn(&V) -> String,
) -> String {
    let mut answers = found.into_iter().flatten();
    let step = |access: &A| match access.parts() {
        (key, Some(value)) => write(key, value),
        (key, None) if found.is_none() => format!("read {key:?}"),
        (key, None) => {
            format!("read {key:?}: {}", answers.next().map_or("nothing".into(), &answer))
        }
    };
    let steps: Vec<String> = transaction.iter().map(step).collect();
    format!("{}{}", steps.join(", "), if found.is_none() { ": no answer" } else { "" })
}
