//! Finds the calls that repeat all the time, heartbeats and retries, so that the page can hide
//! them. A retried request is *futile* if it cannot have been executed:
//!
//! ```text
//! client to S1 (follower): Put k, reply WrongLeader    retried and futile
//! client to S0 (leader):   Put k, no reply in time     retried, but it may be in the log
//! client to S0 (leader):   Put k, reply Ok             the last attempt
//! ```

use std::collections::BTreeMap;

use super::{Call, Id as _, Outcome, Timeline};
use crate::text::mask_strings;

/// An AppendEntries counts as empty if its size exceeds that of the run's smallest one by less than
/// this many bytes. Empty ones differ slightly in size as their integers grow, but an entry adds at
/// least 8 bytes: term, length and command.
const MIN_ENTRY_BYTES: u64 = 8;

/// In a reply in lower case, a quoted string after one of these is an error message, not a value.
const ERROR_MARKERS: [&str; 4] = ["err(", "error(", "err: ", "error: "];

impl Timeline {
    /// Recognises the heartbeats of a Raft that does not describe its messages, by their size.
    pub(super) fn mark_heartbeats(&mut self) {
        let is_append = |call: &Call| self.methods[call.method.index()].is_append_entries;
        let appends = self.calls.iter().filter(|call| is_append(call));
        let Some(smallest) = appends.map(|call| call.request_bytes).min() else { return };

        for call in &mut self.calls {
            if is_append(call) && !call.is_described_by_raft {
                call.is_heartbeat = call.request_bytes < smallest + MIN_ENTRY_BYTES;
            }
        }
    }

    /// Sets `is_retried` and `is_futile` of each call. The heartbeats must be marked already.
    pub(super) fn mark_retries(&mut self) {
        let mut latest_on_route = BTreeMap::new();
        for position in 0..self.calls.len() {
            // A server retries with the same peer, but a client goes from one server to the next.
            let call = &self.calls[position];
            let peer = if self.is_server(call.from) { call.to } else { None };
            let Some(previous) = latest_on_route.insert((call.from, peer), position) else {
                continue;
            };

            if is_routine_retry(&self.calls[previous], call) {
                self.calls[previous].is_retried = true;
                self.calls[previous].is_futile = self.had_no_effect(&self.calls[previous]);
            }
        }
    }

    /// Whether a request cannot have been executed: it never arrived, or a follower has refused it.
    fn had_no_effect(&self, call: &Call) -> bool {
        let Some(arrived) = call.arrived else { return true };
        let (Some(reply), Some(receiver)) = (call.reply, call.to) else { return false };

        // The role is not enough, because a faulty follower may execute a request. Nor is the
        // reply, because a leader may log a request, be deposed, and then refuse it.
        looks_like_refusal(without_method(&self.texts[reply], &self.method(call).name))
            && self.state_at(receiver, arrived).is_some_and(|state| !state.is_leader())
    }
}

/// `Ok`, for the stored reply `Get: Ok` to the method `Get` or `KVServer.Get`.
pub(crate) fn without_method<'a>(reply: &'a str, method: &str) -> &'a str {
    match reply.split_once(": ") {
        Some((prefix, rest)) if method.rsplit('.').next() == Some(prefix) => rest,
        _ => reply,
    }
}

/// Whether a reply mentions the leader outside of quoted values. Services word their refusals
/// differently (`WrongLeader`, `not_leader`, `Err("not the leader")`), but all of them do that.
fn looks_like_refusal(reply: &str) -> bool {
    let reply = reply.to_lowercase();
    let structure = mask_strings(&reply);
    let is_in_error_message = |position: usize| {
        let Some((before_string, _)) = structure[..position].rsplit_once('"') else { return false };
        ERROR_MARKERS.iter().any(|marker| before_string.ends_with(marker))
    };
    structure.contains("leader")
        || reply.match_indices("leader").any(|(position, _)| is_in_error_message(position))
}

/// Whether `next` repeats the request of `previous`. A lost reply is often the point of a story, so
/// the retry after one does not count as routine.
fn is_routine_retry(previous: &Call, next: &Call) -> bool {
    let is_same = previous.method == next.method
        && previous.request_bytes == next.request_bytes
        && previous.request == next.request;
    is_same && !previous.is_heartbeat && previous.outcome != Outcome::ReplyLost
}

#[cfg(test)]
mod tests {
    use events::rpc::What::{Delivered, Failed, Reply};

    use super::*;
    use crate::synthetic::{CLIENT, S0, S1, Trace, follower, leader};

    #[test]
    fn only_attempts_that_cannot_have_been_executed_are_hidden() {
        let mut trace = Trace::with_client();
        trace.show(0, S0, leader(1));
        trace.show(0, S1, follower(1));

        let reply = |text: &str| Reply { text: text.to_owned() };
        let failed = Failed { error: String::new() };
        let attempts = [
            (S0, vec![failed.clone()]),                  // it never arrives
            (S1, vec![Delivered, reply("WrongLeader")]), // a follower refuses it
            (S1, vec![Delivered, reply("Ok")]),          // a faulty follower executes it
            (S0, vec![Delivered, failed]),               // the clerk gives up too early
            (S0, vec![Delivered, reply("WrongLeader")]), // the leader logs it, and is deposed
            (S0, vec![Delivered, reply("Ok")]),
        ];
        for (time, (server, events)) in (1..).zip(attempts) {
            let mut call = trace.send(time, CLIENT, server, "Put {k}");
            for event in events {
                call.add_event(time, event);
            }
        }

        let timeline = Timeline::read(trace.records);
        let hidden: Vec<bool> = timeline.calls.iter().map(|call| call.is_futile).collect();
        assert_eq!(
            hidden,
            [true, true, false, false, false, false],
            "only the first two are futile"
        );
    }

    /// Whether a request counts as futile if a follower gives this reply and the client retries.
    fn is_futile(request: &str, reply: &str) -> bool {
        let mut trace = Trace::with_client();
        trace.show(0, S1, follower(1));
        trace.send(1, CLIENT, S1, request).reply_at(2, reply);
        trace.send(3, CLIENT, S0, request);
        Timeline::read(trace.records).calls[0].is_futile
    }

    #[test]
    fn a_value_that_mentions_the_leader_is_no_refusal() {
        assert!(is_futile("Get {k}", r#"Err("not the leader")"#));
        assert!(is_futile("Get {k}", r#"{value: "", err: "ErrWrongLeader"}"#));
        assert!(!is_futile("Get {k}", r#"Ok("leader")"#));
        assert!(!is_futile("Get {k}", r#"{err: "OK", value: "Err(\"leader"}"#));
    }

    #[test]
    fn a_method_that_mentions_the_leader_is_no_refusal() {
        assert!(is_futile("SetLeader {k}", "WrongLeader"));
        assert!(!is_futile("SetLeader {k}", "Ok"));
    }
}
