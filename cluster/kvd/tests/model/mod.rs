//! A model of a correct store. It shares no code with the store.
//!
//! A key's *version* counts the writes of that key, and the store's *revision* grows with every
//! write of any key. The linearizability checker porcupine checks each key against [`StoreModel`].
//! [`check_revisions`] checks all keys together, by the revision that every answer contains.

use std::borrow::Cow;

use porcupine::{Model, Operation, Step};

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Op {
    Get,
    Put(String),
    /// Writes only if the key has this version.
    PutVersion(u64, String),
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Input {
    pub key: String,
    pub op: Op,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Output {
    /// Whether the key was written; `true` for a Get.
    pub done: bool,
    /// The value and version that a Get returned; `None` if the key does not exist.
    pub found: Option<(String, u64)>,
    /// The store's revision after the operation.
    pub revision: u64,
}

/// The rules for a single key, since porcupine checks each key on its own.
pub struct StoreModel;

impl Model for StoreModel {
    /// The key's value and version, as in [`Output::found`]. At version 0, the key does not exist.
    type State = (String, u64);
    type Input = Input;
    type Output = Output;

    fn init(&self) -> Self::State {
        (String::new(), 0)
    }

    /// `output` is `None` if the operation's outcome is unknown.
    fn step(
        &self,
        state: &Self::State,
        input: &Input,
        output: Option<&Output>,
    ) -> Step<Self::State> {
        let (_, version) = state;
        let write = |value: &String| Step::To((value.clone(), version + 1));
        match (&input.op, output) {
            (Op::Get, None) => Step::Unchanged,
            (Op::Get, Some(output)) => {
                let expected = (*version > 0).then(|| state.clone());
                if output.found == expected { Step::Unchanged } else { Step::Illegal }
            }
            (Op::Put(value), Some(Output { done: true, .. }) | None) => write(value),
            (Op::Put(_), Some(_)) => Step::Illegal,
            (Op::PutVersion(expected, value), output) => {
                let has_version = expected == version;
                match output {
                    Some(output) if output.done != has_version => Step::Illegal,
                    _ if has_version => write(value),
                    _ => Step::Unchanged,
                }
            }
        }
    }

    fn read_only(&self, input: &Input, output: Option<&Output>) -> bool {
        input.op == Op::Get || output.is_some_and(|output| !output.done)
    }

    fn partition<'a>(&self, input: &'a Input) -> Cow<'a, str> {
        Cow::Borrowed(&input.key)
    }
}

/// Checks that an operation which began after another one had returned has at least that revision,
/// or a later one if it wrote. Returns the first contradiction.
pub fn check_revisions(history: &[Operation<Input, Output>]) -> Result<(), String> {
    let mut by_return: Vec<_> = history.iter().filter(|op| op.return_time().is_some()).collect();
    by_return.sort_by_key(|op| op.return_time());
    let mut by_call = by_return.clone();
    by_call.sort_by_key(|op| op.call);

    // Go through the calls in order, and track the highest revision returned before each.
    let mut by_return = by_return.into_iter().peekable();
    let mut seen = 0;
    for op in by_call {
        while let Some(earlier) = by_return.next_if(|other| other.return_time() < Some(op.call)) {
            seen = seen.max(earlier.output().map_or(0, |output| output.revision));
        }

        let Some(output) = op.output() else { continue };
        let wrote = output.done && op.input.op != Op::Get;
        let min_revision = if wrote { seen + 1 } else { seen };
        if output.revision < min_revision {
            return Err(format!(
                "client {} saw revision {} after {seen} had been answered: {:?} -> {output:?}",
                op.client, output.revision, op.input
            ));
        }
    }
    Ok(())
}

/// A check that never fails would be useless, so make sure that both reject wrong histories.
#[test]
fn the_checks_reject_wrong_histories() {
    use porcupine::{Options, Verdict, check_operations};

    let input = |op| Input { key: "k".to_owned(), op };
    let output = |found: Option<(&str, u64)>, revision| Output {
        done: true,
        found: found.map(|(value, version)| (value.to_owned(), version)),
        revision,
    };
    // Client 0 writes from time 0 to 10, and client 1 reads from 20 to 30.
    let put = Operation::new(0, 0, input(Op::Put("a".to_owned())), 10, output(None, 2));
    let get = |found, revision| Operation::new(1, 20, input(Op::Get), 30, output(found, revision));
    let verdict = |history: &[_]| {
        check_operations(&StoreModel, history, &Options::default()).unwrap().verdict()
    };

    let correct = [put.clone(), get(Some(("a", 1)), 2)];
    assert_eq!(verdict(&correct), Verdict::Ok);
    assert_eq!(check_revisions(&correct), Ok(()));

    let stale_read = [put.clone(), get(None, 2)];
    assert_eq!(verdict(&stale_read), Verdict::Illegal, "a stale read");
    let stale_revision = [put, get(None, 1)];
    assert!(check_revisions(&stale_revision).is_err(), "a stale revision");
}
