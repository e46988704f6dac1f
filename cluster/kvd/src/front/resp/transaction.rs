//! MULTI and EXEC: the commands between them become one transaction of the store.
//!
//! If a command is refused before EXEC, the whole transaction is refused. If one fails during EXEC,
//! such as INCR of a value that is not a number, nothing takes effect.
//!
//! A [`Queue`] concatenates the operations of all commands, and the keys of an earlier WATCH become
//! the transaction's comparisons. The results are then divided among the commands again.

use std::sync::Arc;

use grpc::Share;

use super::batch::STEP_BYTES;
use super::commands::{AnswerFormat, StoreCommand};
use super::failures::{out_of_memory, reserve_memory};
use super::results::write_answer;
use super::setback::{LastSetback, Refusal, Setback};
use super::writer::Writer;
use crate::front::answer::Answer;
use crate::front::protocol::Context;
use crate::front::reading::{PendingRead, ReadFailure};
use crate::router::{Ending, Failure, Outcome};
use crate::store::{self, Compare, MAX_STEPS, Op, Reply, Txn};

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
    format: AnswerFormat,
}

impl Queue {
    /// Drops the queued commands, and makes EXEC fail.
    pub(super) fn refuse(&mut self) {
        *self = Queue { is_refused: true, ..Queue::default() };
    }

    /// Adds a command whose arguments have `argument_bytes`. The queue may use up to `max_bytes`.
    ///
    /// # Errors
    /// If the command is invalid, has a condition of its own, or makes the transaction too large.
    pub(super) fn add(
        &mut self,
        command: StoreCommand,
        argument_bytes: usize,
        max_bytes: usize,
    ) -> Result<(), String> {
        let StoreCommand { txn, format } = command;
        if self.is_refused {
            return Ok(());
        }
        store::check(&txn).map_err(|problem| problem.to_string())?;
        if !txn.compares.is_empty() {
            return Err("a transaction cannot contain NX and XX: use WATCH".to_owned());
        }

        let answer_bytes =
            if let AnswerFormat::Known(answer) = &format { answer.capacity() } else { 0 };
        self.bytes += argument_bytes.max(answer_bytes) + STEP_BYTES * txn.then.len().max(1);
        self.commands.push(QueuedCommand { step_count: txn.then.len(), format });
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
        output: Writer,
        setback: &LastSetback,
        context: &Context<'_>,
    ) {
        let deadline = context.deadline();
        let exec = PendingExec {
            commands: self.commands,
            has_watches: !watched.is_empty(),
            output,
            client: context.answer(),
            share: context.share.clone(),
            setback: Arc::clone(setback),
        };
        let txn = Txn { compares: watched, then: self.steps, otherwise: Vec::new() };

        let router = &context.service.router;
        if txn.is_read() {
            // A read needs no log entry, but must wait for memory for its reply.
            let on_result = Box::new(move |result| exec.finish_read(result));
            PendingRead::new(router, vec![txn.into()], &context.share, deadline, on_result).begin();
        } else {
            router.anywhere_until(txn, deadline, move |ending| exec.finish(ending));
        }
    }
}

/// An EXEC that is waiting for its result, with everything needed to answer it on another thread.
struct PendingExec {
    commands: Vec<QueuedCommand>,
    has_watches: bool,
    output: Writer,
    client: Answer,
    /// The connection's share of the memory budget, which must cover the values in the answer.
    share: Share,
    /// Tells the connection's parser if no leader has accepted the transaction.
    setback: LastSetback,
}

impl PendingExec {
    /// Answers a read-only transaction, which was sent as a batch of one.
    fn finish_read(mut self, result: Result<Vec<Outcome>, ReadFailure>) {
        match result {
            Ok(mut outcomes) => {
                self.finish(outcomes.pop().map_or(Ending::UNAVAILABLE, Ending::from))
            }
            Err(ReadFailure::NoLeader) => self.finish(Ending::UNAVAILABLE),
            Err(ReadFailure::OutOfMemory) => {
                self.output.bytes.push_value(out_of_memory(self.has_watches).bytes.into_vec());
                self.client.give(self.output.into_last());
            }
        }
    }

    /// Sends the answer to EXEC.
    fn finish(mut self, ending: Ending) {
        if let Some(refusal) = Refusal::of(&ending) {
            // Refuse the commands after EXEC too, so that they cannot overtake it.
            *self.setback.lock() = Some(Setback::Refused(refusal));
            self.output.write_exec_refusal(refusal, self.has_watches);
            return self.client.give(self.output.bytes);
        }

        match ending.into_outcome() {
            Ok(reply) => self.write_reply(reply),
            Err(problem @ (Failure::Rejected(_) | Failure::NotYet(_))) => {
                self.output.line(format_args!("-EXECABORT nothing took effect: {problem}"));
            }
            Err(problem) => self.output.write_failure(&problem),
        }
        self.client.give(self.output.bytes);
    }

    /// Writes a list with the answer to each queued command, or null if a watched key has changed.
    fn write_reply(&mut self, reply: Reply) {
        let returns_values = self.commands.iter().any(|command| command.format.returns_values());
        if returns_values && !reserve_memory(&reply, &self.share) {
            return self.output.out_of_memory_after_write();
        }
        if !reply.succeeded {
            return self.output.null_list();
        }

        self.output.list(self.commands.len());
        let mut results = reply.results.into_iter();
        for QueuedCommand { step_count, format } in self.commands.drain(..) {
            let own_results = results.by_ref().take(step_count).collect();
            write_answer(&mut self.output, format, reply.succeeded, own_results);
        }
    }
}
