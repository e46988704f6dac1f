//! Detects a read that returns a written value with another type.
//!
//! For example, some databases return the string "1" after the number 1 was written. No call wrote
//! that string, so the check would report a violation where the real problem is the format of the
//! file.

use super::micro_op::{TRANSACTION, parse_transaction};
use super::{Error, Problem, Value};

/// Collects the arguments and answers of a whole file, and then compares them.
#[derive(Default)]
pub(super) struct TypeCheck<'a> {
    /// The numbers and names in the arguments of all calls.
    written: Vec<&'a Value>,
    /// The answers, each with its line number.
    answers: Vec<(&'a Value, u32)>,
}

impl<'a> TypeCheck<'a> {
    /// Adds the argument of a call. Of a transaction, only the writes count.
    pub(super) fn add_argument(&mut self, function: &str, argument: &'a Value) {
        if function == TRANSACTION {
            let steps = parse_transaction(argument).unwrap_or_default();
            for write in steps.iter().filter(|step| !step.is_read()) {
                write.value.collect_scalars(&mut self.written);
            }
        } else {
            argument.collect_scalars(&mut self.written);
        }
    }

    /// Adds the answer of a read. Of a transaction, only the reads count.
    pub(super) fn add_answer(&mut self, function: &str, answer: &'a Value, line: u32) {
        if function == TRANSACTION {
            let steps = parse_transaction(answer).unwrap_or_default();
            let reads = steps.iter().filter(|step| step.is_read());
            self.answers.extend(reads.map(|read| (read.value, line)));
        } else {
            self.answers.push((answer, line));
        }
    }

    /// Fails at the first value that was read, but was written only with another type.
    pub(super) fn check(self) -> Result<(), Error> {
        let TypeCheck { mut written, answers } = self;
        written.sort_unstable();
        written.dedup();
        let is_written = |value: &&Value| written.binary_search(value).is_ok();

        let mut scalars = Vec::new();
        for (answer, line) in answers {
            answer.collect_scalars(&mut scalars);
            for scalar in scalars.drain(..).filter(|scalar| !is_written(scalar)) {
                if let Some(original) = lookalikes(scalar).iter().find(is_written) {
                    let text =
                        format!("the answer {scalar} has another type than the written {original}");
                    return Err(Error::at(line, Problem::Syntax(text)));
                }
            }
        }
        Ok(())
    }
}

/// The number (or else nil), the string and the keyword that are spelt like `scalar`.
fn lookalikes(scalar: &Value) -> [Value; 3] {
    let spelling = scalar.as_name().map_or_else(|| scalar.to_string(), str::to_owned);
    let number = spelling.parse().map_or(Value::Nil, Value::Int);
    [number, Value::text(&spelling), Value::Keyword(spelling.into())]
}
