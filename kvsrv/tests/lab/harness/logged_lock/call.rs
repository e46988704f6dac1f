//! One call of a lock's method, with the Gets and Puts that it has made, and how reports word them.

use std::fmt;
use std::time::Duration;

use kvapi::{Error, Version};
use tester::safety::Finding;
use tester::timeline::run_time;

use crate::witness::describe_outcome;

/// A call keeps this many different operations, and drops the oldest.
const MAX_OPERATIONS: usize = 32;
/// A report shows this many operations of one call.
const MAX_SHOWN_OPERATIONS: usize = 4;

#[derive(Clone, Copy, PartialEq)]
pub enum Method {
    New,
    Acquire,
    AcquireUntil,
    Release,
}

impl fmt::Display for Method {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Method::New => "`Lock::new`",
            Method::Acquire => "`acquire`",
            Method::AcquireUntil => "`acquire_until`",
            Method::Release => "`release`",
        })
    }
}

/// A call that the lock has made to its clerk, with the result.
#[derive(PartialEq)]
pub enum Operation {
    Get { key: String, result: Result<(String, Version), Error> },
    Put(Put),
}

#[derive(PartialEq)]
pub struct Put {
    pub key: String,
    pub value: String,
    pub version: Version,
    pub result: Result<(), Error>,
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Operation::Get { key, result: Ok((value, version)) } => {
                write!(f, "Get({key}) → {value:?} at version {version}")
            }
            Operation::Get { key, result: Err(error) } => write!(f, "Get({key}) → {error}"),
            Operation::Put(Put { key, value, version, result }) => {
                let result = describe_outcome(*result);
                write!(f, "Put({key}, {value:?}, version {version}) → {result}")
            }
        }
    }
}

/// All equal operations of a call. The times are those at which the first and the last returned.
struct Repeated {
    operation: Operation,
    count: u64,
    first_at: Duration,
    last_at: Duration,
}

impl Repeated {
    /// The operation, if it is a Put that has taken effect, or may have.
    fn as_write(&self) -> Option<&Put> {
        let Operation::Put(put) = &self.operation else { return None };
        matches!(put.result, Ok(()) | Err(Error::Maybe | Error::TimedOut)).then_some(put)
    }
}

impl fmt::Display for Repeated {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.operation)?;
        if self.count > 1 {
            write!(f, " ({} times, until {:.4} s)", self.count, self.last_at.as_secs_f64())?;
        }
        Ok(())
    }
}

pub struct Call {
    pub node: String,
    pub method: Method,
    pub called_at: Duration,
    /// In the order of their first occurrence.
    operations: Vec<Repeated>,
}

impl Call {
    /// A call that begins now.
    pub fn new(node: &str, method: Method) -> Call {
        Call { node: node.to_owned(), method, called_at: run_time(), operations: Vec::new() }
    }

    /// Adds an operation that has just returned.
    pub fn add(&mut self, operation: Operation) {
        let now = run_time();
        if let Some(equal) = self.operations.iter_mut().rfind(|old| old.operation == operation) {
            equal.count += 1;
            equal.last_at = now;
            return;
        }

        if self.operations.len() == MAX_OPERATIONS {
            self.operations.remove(0);
        }
        self.operations.push(Repeated { operation, count: 1, first_at: now, last_at: now });
    }

    pub fn has_used_clerk(&self) -> bool {
        !self.operations.is_empty()
    }

    /// The last Put that has taken effect, or may have.
    pub fn last_write(&self) -> Option<&Put> {
        self.operations.iter().rev().find_map(Repeated::as_write)
    }

    /// Whether the call's newest operation is a Get that shows the effect of its last write.
    pub fn sees_own_write(&self) -> bool {
        let newest = self.operations.last().map(|newest| &newest.operation);
        let Some(Operation::Get { result: Ok((value, version)), .. }) = newest else {
            return false;
        };
        self.last_write().is_some_and(|put| put.value == *value && put.version.next() == *version)
    }

    /// The last operations, as the end of a sentence about the call's return.
    pub fn describe_last_operations(&self) -> String {
        if !self.has_used_clerk() {
            return "without a Get or Put".to_owned();
        }
        let skipped = self.operations.len().saturating_sub(MAX_SHOWN_OPERATIONS);
        let shown: Vec<String> =
            self.operations[skipped..].iter().map(Repeated::to_string).collect();
        format!("after {}", shown.join("; "))
    }

    /// Adds a step for the call's last write and for each operation after it. If there is no write,
    /// or too much has happened since, the steps are the Get and the Put that it may be repeating.
    pub fn with_retries(&self, mut story: Finding) -> Finding {
        let Call { node, method, operations, .. } = self;
        let last_write = operations.iter().rposition(|repeated| repeated.as_write().is_some());
        let first_shown = match last_write {
            Some(index) if operations.len() - index <= MAX_SHOWN_OPERATIONS => index,
            _ => operations.len().saturating_sub(2),
        };
        for repeated in &operations[first_shown..] {
            let text = format!("in {node}'s {method}, {repeated}");
            story = story.step(repeated.first_at, [node], text);
        }
        story
    }
}
