//! The answers to commands that the store has not executed, or whose results do not fit in memory.
//!
//! Client libraries act on the first word of an error, and many retry by themselves. So that word
//! must invite a retry only where one is safe:
//!
//! | word | effect of the command | what the client should do |
//! |---|---|---|
//! | `ERR` | none | report the error |
//! | `TRYAGAIN` | none | send the command again |
//! | `CLUSTERDOWN` | none | find the leader, and send the command again |
//! | `EXECABORT` | none | begin its transaction again |
//! | `UNKNOWN` | possible | find out before it repeats a write |
//!
//! All connections draw on one memory budget, of which each holds a [`Share`].

use grpc::Share;

use super::setback::Refusal;
use super::writer::Writer;
use crate::front::answer::Output;
use crate::router::Failure;
use crate::store::Reply;

impl Writer {
    /// Writes the error for a failed transaction. Its first word tells clients whether to retry.
    pub(super) fn write_failure(&mut self, problem: &Failure) {
        let kind = match problem {
            Failure::Rejected(_) | Failure::NotYet(_) => "ERR",
            Failure::Unavailable => "TRYAGAIN",
            Failure::Unknown => "UNKNOWN",
        };
        self.line(format_args!("-{kind} {problem}"));
    }

    /// Writes the error for a command that has had no effect. An overload is not CLUSTERDOWN, which
    /// makes a cluster client ask for the slots again, and so would only add to the load.
    pub(super) fn write_refusal(&mut self, refusal: Refusal) {
        match refusal {
            Refusal::NoLeader => self.line(format_args!("-CLUSTERDOWN {}", Failure::Unavailable)),
            Refusal::Overloaded => {
                self.line("-TRYAGAIN kvd is overloaded: nothing happened, try again");
            }
        }
    }

    /// Refuses an EXEC, which ends its watches. Some libraries answer a refusal by sending MULTI
    /// and EXEC again, which would then be unconditional. So if keys were watched, this gives the
    /// answer for a changed key, after which clients begin again with WATCH.
    pub(super) fn write_exec_refusal(&mut self, refusal: Refusal, has_watches: bool) {
        if has_watches { self.null_list() } else { self.write_refusal(refusal) }
    }

    /// Writes the error for a write whose reply `reserve_memory` could not make room for.
    pub(super) fn out_of_memory_after_write(&mut self) {
        self.line("-UNKNOWN the command was executed, but there is no memory for its answer");
    }
}

/// Reserves memory for the values of a reply. Returns `false` if the budget is exhausted. That can
/// happen only after a write, because a read has already grown the share.
pub(super) fn reserve_memory(reply: &Reply, share: &Share) -> bool {
    // Short values exist twice: in the reply, and in the answer.
    share.grow_to(2 * reply.weight())
}

/// An answer that closes the connection because the command exceeds the memory budget. That ends a
/// WATCH or a MULTI, so in a transaction it must not invite a retry of this one command.
pub(in crate::front) fn out_of_memory(is_in_transaction: bool) -> Output {
    let mut output = Writer::default();
    let problem = grpc::no_room();
    if is_in_transaction {
        output.line(format_args!("-EXECABORT {} from WATCH or MULTI on", problem.message()));
    } else {
        output.line(format_args!("-TRYAGAIN {}", problem.message()));
    }
    output.into_last()
}
