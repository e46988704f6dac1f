//! MULTI and EXEC: the commands between them become one transaction of the store.
//!
//! If a command is refused before EXEC, the whole transaction is refused. If one fails during EXEC,
//! such as INCR of a value that is not a number, nothing takes effect.

use std::sync::Arc;

use grpc::Share;

use super::batch::{LastSetback, Refusal, STEP_BYTES, Setback};
use super::commands::{Form, Step, answer};
use super::failures::out_of_memory;
use super::writer::Writer;
use crate::front::protocol::Context;
use crate::front::reading::{ReadFailure, Reading};
use crate::router::{Ending, Failure, Outcome, outcome_of};
use crate::store::{self, Compare, MAX_STEPS, Op, Txn};

/// The commands since MULTI.
#[derive(Default)]
pub(super) struct Queue {
    steps: Vec<Op>,
    commands: Vec<QueuedCommand>,
    /// The memory of the commands and of the answers that are already known, in bytes.
    pub(super) bytes: usize,
    /// A command was refused, so the transaction will be.
    pub(super) is_refused: bool,
}

/// What is needed to answer one command from the results of the whole transaction.
struct QueuedCommand {
    /// How many of the transaction's steps, and thus of its results, belong to this command.
    step_count: usize,
    form: Form,
}

impl Queue {
    /// Drops the queued commands, and makes EXEC fail.
    pub(super) fn refuse(&mut self) {
        *self = Queue { is_refused: true, ..Queue::default() };
    }

    /// Adds a command of this size.
    ///
    /// # Errors
    /// If the transaction could not be executed.
    pub(super) fn add(&mut self, step: Step, bytes: usize, max_bytes: usize) -> Result<(), String> {
        let Step { txn, form } = step;
        if self.is_refused {
            return Ok(());
        }
        store::check(&txn).map_err(|problem| problem.to_string())?;
        if !txn.compares.is_empty() {
            return Err("a transaction cannot contain NX and XX: use WATCH".to_owned());
        }

        let answer_bytes = if let Form::Known(answer) = &form { answer.capacity() } else { 0 };
        self.bytes += bytes.max(answer_bytes) + STEP_BYTES * txn.then.len().max(1);
        self.commands.push(QueuedCommand { step_count: txn.then.len(), form });
        self.steps.extend(txn.then);

        if self.steps.len() > MAX_STEPS || self.bytes > max_bytes {
            let limits = format!("{MAX_STEPS} operations and {max_bytes} bytes");
            return Err(format!("a transaction has at most {limits}"));
        }
        Ok(())
    }

    /// Executes the transaction if the watched keys have not changed. `output` has the answers to
    /// earlier commands.
    pub(super) fn execute(
        self,
        watched: Vec<Compare>,
        mut output: Writer,
        setback: &LastSetback,
        context: &Context<'_>,
    ) {
        let setback = Arc::clone(setback);
        let deadline = context.deadline();
        let client = context.answer();
        let share = context.share.clone();
        let has_watches = !watched.is_empty();
        let txn = Txn { compares: watched, then: self.steps, otherwise: Vec::new() };
        let router = &context.service.router;
        let commands = self.commands;

        // A refusal is recorded as a setback, so that the commands after EXEC cannot overtake it.
        let finish = move |mut output: Writer, ending: Ending| match Refusal::of(&ending) {
            Some(refusal) => {
                *setback.lock() = Some(Setback::Refused(refusal));
                output.refusal_of_exec(refusal, has_watches);
                output.bytes
            }
            None => write_exec_answer(output, commands, outcome_of(ending), &share),
        };

        if !txn.is_read() {
            let then = move |ending| client.give(finish(output, ending));
            return router.anywhere_until(txn, deadline, then);
        }

        // A transaction that only reads needs no log entry, but must wait for memory for its reply.
        let then = move |read: Result<Vec<Outcome>, ReadFailure>| match read {
            Err(ReadFailure::OutOfMemory) => {
                output.bytes.extend(out_of_memory(has_watches).bytes);
                client.give(output.into_last());
            }
            Err(ReadFailure::NoLeader) => {
                client.give(finish(output, Ok(Err(Failure::Unavailable))))
            }
            Ok(mut outcomes) => {
                let outcome = outcomes.pop().unwrap_or(Err(Failure::Unavailable));
                client.give(finish(output, Ok(outcome)));
            }
        };
        Reading::new(router, vec![txn.into()], &context.share, deadline, Box::new(then)).begin();
    }
}

/// Appends the answer to EXEC.
fn write_exec_answer(
    mut output: Writer,
    commands: Vec<QueuedCommand>,
    outcome: Outcome,
    share: &Share,
) -> Vec<u8> {
    let returns_values = commands.iter().any(|command| command.form.returns_values());
    match outcome {
        Ok(reply) if returns_values && !output.reserve_memory(&reply, share) => {
            output.out_of_memory_after_write();
        }
        Ok(reply) if reply.succeeded => {
            output.list(commands.len());
            let mut results = reply.results.into_iter();
            for QueuedCommand { step_count, form } in commands {
                let own_results = results.by_ref().take(step_count).collect();
                answer(&mut output, form, reply.succeeded, own_results);
            }
        }
        Ok(_) => output.null_list(), // a watched key has changed
        Err(problem @ (Failure::Rejected(_) | Failure::NotYet(_))) => {
            output.line(format_args!("-EXECABORT nothing took effect: {problem}"));
        }
        Err(problem) => output.failure(&problem),
    }
    output.bytes
}
