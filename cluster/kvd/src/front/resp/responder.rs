//! Answers a batch of pipelined Redis commands, on whichever thread receives their results.
//!
//! An answer may cover only the first commands of its batch. It says how much of the connection's
//! input they occupy, and the rest is parsed again. For example, if a busy leader accepts only the
//! second of three writes:
//!
//! ```text
//!   SET a 1   not accepted   -SKIPPED, because a retry would take effect after the second write
//!   SET a 2   executed       +OK
//!   SET a 3   not accepted   stays in the input, and is retried if there is time
//! ```

use std::sync::Arc;

use grpc::Share;

use super::commands::AnswerFormat;
use super::failures::{out_of_memory, reserve_memory};
use super::results::write_answer;
use super::session::Session;
use super::setback::{LastSetback, Refusal, Setback};
use super::writer::Writer;
use crate::front::answer::{Answer, Output};
use crate::front::protocol::Context;
use crate::router::{Deadline, Ending, Outcome};
use crate::stats::Stats;

/// The answer to a write whose wait in the leader's queue ended just before there was room for the
/// next one. `-ERR` would suggest that the command is invalid, and `-TRYAGAIN` would make some
/// libraries send the whole pipeline again.
const SKIPPED: &str = "-SKIPPED this command had no effect, but later ones were accepted";

/// A command that is waiting for its result.
pub(super) struct PendingCommand {
    /// The position at which the command ends in the connection's input.
    pub(super) end: usize,
    pub(super) format: AnswerFormat,
}

/// Builds the answer to a batch, and sends it to the connection.
pub(super) struct Responder {
    output: Writer,
    client: Answer,
    /// The connection's share of the memory budget, which must cover the values in the answer.
    share: Share,
    /// Tells the parser what to do with the commands that stay in the input.
    setback: LastSetback,
    stats: Arc<Stats>,
    /// The number of commands that `output` answers.
    answered: u64,
    /// The bytes of input that those commands occupy.
    consumed: usize,
}

impl Responder {
    pub(super) fn new(session: &Session, context: &Context<'_>) -> Responder {
        Responder {
            output: session.writer(),
            client: context.answer(),
            share: context.share.clone(),
            setback: Arc::clone(&session.setback),
            stats: Arc::clone(&context.service.stats),
            answered: 0,
            consumed: 0,
        }
    }

    /// Answers the first commands, one for each outcome.
    pub(super) fn answer(
        mut self,
        commands: Vec<PendingCommand>,
        outcomes: impl IntoIterator<Item = Outcome>,
    ) {
        for (command, outcome) in commands.into_iter().zip(outcomes) {
            self.write_outcome(command, outcome);
        }
        self.send();
    }

    /// Leaves all commands in the input, where they are refused when they are parsed again.
    pub(super) fn refuse(self, refusal: Refusal) {
        *self.setback.lock() = Some(Setback::Refused(refusal));
        self.client.give(Output::default());
    }

    /// Sends an error, after which the connection is closed.
    pub(super) fn report_out_of_memory(self, is_in_transaction: bool) {
        self.client.give(out_of_memory(is_in_transaction));
    }

    fn write_outcome(&mut self, command: PendingCommand, outcome: Outcome) {
        self.mark_answered(&command);
        let reply = match outcome {
            Ok(reply) => reply,
            Err(failure) => return self.output.write_failure(&failure),
        };
        if command.format.returns_values() && !reserve_memory(&reply, &self.share) {
            return self.output.out_of_memory_after_write();
        }
        write_answer(&mut self.output, command.format, reply.succeeded, reply.results);
    }

    fn write_skipped(&mut self, command: &PendingCommand) {
        self.mark_answered(command);
        self.output.line(SKIPPED);
    }

    fn mark_answered(&mut self, command: &PendingCommand) {
        self.answered += 1;
        self.consumed = command.end;
    }

    fn send(self) {
        self.stats.resp.add(self.answered);
        self.client.give(Output { bytes: self.output.bytes, used: self.consumed, close: false });
    }
}

/// Collects the results of writes that were submitted together, which may arrive in any order.
pub(super) struct PendingWrites {
    commands: Vec<PendingCommand>,
    /// The result of each command, which is unknown until it is recorded.
    endings: Vec<Ending>,
    /// The number of writes that have not ended yet.
    outstanding: usize,
    deadline: Deadline,
    /// `None` once the batch has been answered.
    responder: Option<Responder>,
}

impl PendingWrites {
    pub(super) fn new(
        commands: Vec<PendingCommand>,
        responder: Responder,
        deadline: Deadline,
    ) -> PendingWrites {
        PendingWrites {
            endings: vec![Ending::UNKNOWN; commands.len()],
            outstanding: commands.len(),
            commands,
            deadline,
            responder: Some(responder),
        }
    }

    /// Records how the write at `index` has ended, and answers the batch if it was the last.
    pub(super) fn record(&mut self, index: usize, ending: Ending) {
        self.endings[index] = ending;
        self.outstanding -= 1;
        if self.outstanding > 0 {
            return;
        }

        let Some(mut responder) = self.responder.take() else { return };
        self.put_back_trailing_refusals(&responder.setback);
        for (command, ending) in self.commands.drain(..).zip(self.endings.drain(..)) {
            match Refusal::of(&ending) {
                Some(_) => responder.write_skipped(&command),
                None => responder.write_outcome(command, ending.into_outcome()),
            }
        }
        responder.send();
    }

    /// Leaves the writes after the last accepted one unanswered, so that they are parsed again. The
    /// earliest of them decides whether they are then retried or refused.
    fn put_back_trailing_refusals(&mut self, setback: &LastSetback) {
        while let Some(refusal) = self.endings.last().and_then(Refusal::of) {
            self.endings.pop();
            let has_time = match refusal {
                Refusal::NoLeader => self.deadline.may_try_again(),
                Refusal::Overloaded => self.deadline.may_wait_for_room(),
            };
            *setback.lock() =
                Some(if has_time { Setback::NotAccepted } else { Setback::Refused(refusal) });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::front::answer::{AnswerQueue, ConnectionId};
    use crate::store::Reply;

    #[test]
    fn an_overtaken_write_is_neither_called_wrong_nor_retried_with_its_pipeline() {
        let poll = mio::Poll::new().unwrap();
        let ready =
            Arc::new(AnswerQueue::new(mio::Waker::new(poll.registry(), mio::Token(0)).unwrap()));
        let responder = Responder {
            output: Writer::default(),
            client: Answer::new(ConnectionId { slot: 0, serial: 0 }, &ready),
            share: grpc::Budget::new(1000).share(),
            setback: LastSetback::default(),
            stats: Arc::default(),
            answered: 0,
            consumed: 0,
        };
        let commands =
            (1..=3).map(|end| PendingCommand { end, format: AnswerFormat::Ok }).collect();
        let mut writes = PendingWrites::new(commands, responder, Deadline::start());

        // Of three writes, only the second is accepted.
        let reply = Reply { succeeded: true, revision: 1, results: Vec::new() };
        writes.record(0, Ending::Overloaded);
        writes.record(2, Ending::Overloaded);
        writes.record(1, Ending::Replied(reply));

        let (_, output) = ready.take().remove(0);
        let text = String::from_utf8(output.bytes.into_vec()).unwrap();
        assert!(text.starts_with("-SKIPPED ") && text.ends_with("\r\n+OK\r\n"), "{text}");
        assert_eq!(output.used, 2, "the last write is parsed again");
    }
}
