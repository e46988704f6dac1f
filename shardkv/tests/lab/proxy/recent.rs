//! What a proxy remembers of the RPCs of its clerk or controller.
//!
//! Failure reports use this to say which server has given a wrong answer, or whom a stuck caller is
//! asking. Traffic with the *store*, the server that keeps the configuration, is noted separately,
//! so that a query does not hide the last exchange with a group.

use std::time::Duration;

use kvapi::{Error, Get, GetReply, Put, PutReply};
use labrpc::Method;
use tester::ServerName;
use tester::timeline::run_time;

use super::STORE_SERVER;

/// Errors are short, so longer replies than this are not decoded to look for one.
const MAX_ERROR_REPLY_BYTES: usize = 64;

/// The latest traffic through a proxy. All times are those of [`run_time`].
#[derive(Clone, Copy, Default)]
pub struct RecentCalls {
    /// The last request to a server of a group.
    pub request: Option<SentRequest>,
    /// The last reply from a server of a group, not counting `WrongLeader`.
    pub reply: Option<Reply>,
    /// The time of the last reply from the store.
    pub store_replied_at: Option<Duration>,
    /// The value that `store_replied_at` had at the last request to a group. It shows how old the
    /// configuration was by which the caller has chosen that group.
    pub informed_at: Option<Duration>,
    pub counts: RequestCounts,
}

/// How many requests a caller has sent since its latest function was called.
#[derive(Clone, Copy, Default)]
pub struct RequestCounts {
    pub since: Duration,
    pub to_groups: u64,
    pub to_store: u64,
}

/// A request that has passed the gate.
#[derive(Clone, Copy)]
pub struct SentRequest {
    pub server: ServerName,
    pub method: &'static str,
    pub sent_at: Duration,
}

/// A reply that has come back through the network.
#[derive(Clone, Copy)]
pub struct Reply {
    pub server: ServerName,
    pub received_at: Duration,
    /// The error in the reply, if any. A proxy can decode only replies to the Get and Put of
    /// `kvapi`.
    pub error: Option<Error>,
}

impl RecentCalls {
    /// The server of a group that was called last.
    pub fn last_server(&self) -> Option<ServerName> {
        self.request.map(|request| request.server)
    }

    /// Notes that a call of `method` is being sent to `server`.
    pub(super) fn record_request(&mut self, server: ServerName, method: &'static str) {
        if server == STORE_SERVER {
            self.counts.to_store += 1;
            return;
        }
        self.counts.to_groups += 1;
        self.request = Some(SentRequest { server, method, sent_at: run_time() });
        self.informed_at = self.store_replied_at;
    }

    /// Notes that `server` has just sent this encoded reply to a call of `method`.
    pub(super) fn record_reply(&mut self, server: ServerName, method: &str, reply: &[u8]) {
        if server == STORE_SERVER {
            self.store_replied_at = Some(run_time());
            return;
        }
        let error = decode_error(method, reply);
        if error != Some(Error::WrongLeader) {
            self.reply = Some(Reply { server, received_at: run_time(), error });
        }
    }
}

/// The error in a reply to the Get or Put of `kvapi`. `None` for a success, and for any other RPC.
fn decode_error(method: &str, reply: &[u8]) -> Option<Error> {
    if reply.len() > MAX_ERROR_REPLY_BYTES {
        return None;
    }
    match method {
        Get::METHOD => labgob::decode::<GetReply>(reply).ok()?.outcome.err(),
        Put::METHOD => labgob::decode::<PutReply>(reply).ok()?.outcome.err(),
        _ => None,
    }
}
