//! Decides what becomes of each request on an incoming connection.
//!
//! A request goes to the endpoint's server, or is [forwarded](crate::forward) to the leader. It is
//! answered with `NoReply` instead if the connection has too many requests in progress, if no
//! server is installed, or if it comes from a peer whose [introduction] was refused.

use std::sync::Arc;

use labrt::events::rpc;
use log::warn;

use crate::accepted::ConnectionId;
use crate::call_events::Direction;
use crate::connection::CloseReason;
use crate::forward::Route;
use crate::frame::Kind;
use crate::hello::{CLIENT, Greeting};
use crate::introduction;
use crate::outbox::{Message, Outbox};
use crate::remote_caller::{Load, RemoteCaller};
use crate::request::{self, Decoded};
use crate::shared::Shared;

/// Whether the requests of a connection are served. Those of a client always are.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Admission {
    /// The other server has not sent its first request, which decides.
    Undecided,
    Accepted,
    /// The other server's latest introduction was refused.
    Refused,
}

/// The state of the thread that reads one incoming connection.
pub(crate) struct Dispatcher<'a> {
    shared: &'a Shared,
    connection: ConnectionId,
    greeting: Greeting,
    /// The queue for the replies.
    outbox: &'a Arc<Outbox>,
    load: Arc<Load>,
    admission: Admission,
    /// Used only for a client, because calls of servers are never forwarded.
    route: Route,
}

impl<'a> Dispatcher<'a> {
    pub(crate) fn new(
        shared: &'a Shared,
        connection: ConnectionId,
        greeting: Greeting,
        outbox: &'a Arc<Outbox>,
    ) -> Dispatcher<'a> {
        let admission =
            if greeting.from == CLIENT { Admission::Accepted } else { Admission::Undecided };
        Dispatcher {
            shared,
            connection,
            greeting,
            outbox,
            load: Arc::default(),
            admission,
            route: Route::default(),
        }
    }

    pub(crate) fn is_accepted(&self) -> bool {
        self.admission == Admission::Accepted
    }

    /// Handles one complete message. An error closes the connection.
    pub(crate) fn on_message(&mut self, message: Message) -> Result<(), CloseReason> {
        let Message { kind, call, body } = message;
        if kind != Kind::Request {
            return Err(CloseReason::Unexpected(kind));
        }

        let is_introduction = self.shared.introduction.is_some()
            && self.greeting.from != CLIENT
            && call == introduction::CALL
            && introduction::is_request(&body);
        if is_introduction {
            let admission = self.answer_introduction(body);
            self.set_admission(admission);
            return Ok(());
        }

        // An older build does not introduce itself, and is served nevertheless.
        if self.admission == Admission::Undecided {
            if let Some(introduction) = &self.shared.introduction {
                introduction.is_missing();
            }
            self.set_admission(Admission::Accepted);
        }
        self.dispatch(call, body)
    }

    /// Records a decision about the other server. If its first request is accepted, this connection
    /// replaces its older ones.
    fn set_admission(&mut self, admission: Admission) {
        let previous = std::mem::replace(&mut self.admission, admission);
        if previous == Admission::Undecided && admission == Admission::Accepted {
            self.shared.incoming.close_older(self.connection, self.greeting.from);
            self.shared.on_peer_up(self.greeting.from);
        }
    }

    /// Judges the facts that the other server has sent about itself, and replies with ours.
    fn answer_introduction(&self, body: Vec<u8>) -> Admission {
        let Some(Decoded { args: facts, .. }) = request::decode(body) else {
            return Admission::Refused;
        };
        let Some(introduction) = &self.shared.introduction else { return Admission::Refused };
        let from = self.greeting.from;

        let is_connected = self.shared.incoming.has_other(self.connection, from);
        let verdict = introduction.judge(from, &facts, is_connected);
        let outcome = self.shared.enforce(&**introduction, verdict);

        let refusal = outcome.as_ref().err().map(String::as_str);
        let body = introduction.facts(from, refusal);
        self.outbox.push(Message { kind: Kind::Reply, call: introduction::CALL, body });

        let link = self.shared.link(from);
        match outcome {
            Ok(advertised) => {
                if let Some(link) = link {
                    link.set_advertised(advertised);
                }
                Admission::Accepted
            }
            Err(reason) => {
                if let Some(link) = link
                    && link.record_refusal(&reason)
                {
                    warn!(target: "wire", "server {from} is refused: {reason}");
                }
                Admission::Refused
            }
        }
    }

    /// Passes an ordinary request on. Each early return drops `caller`, which answers `NoReply`.
    fn dispatch(&mut self, call: u64, body: Vec<u8>) -> Result<(), CloseReason> {
        let Greeting { from, flags } = self.greeting;
        let direction = Direction { from, to: self.shared.options.me };
        direction.emit(call, || rpc::What::Delivered);

        let bytes = body.len();
        let limits = &self.shared.options.limits;
        let is_within_limits = self.load.add(bytes, limits.handled_calls, limits.handled_bytes);
        let caller = Box::new(RemoteCaller {
            direction,
            flags,
            call,
            bytes,
            outbox: Arc::clone(self.outbox),
            load: Arc::clone(&self.load),
            reply_kind: Kind::Reply,
            answer: None,
        });
        let Some(Decoded { service, method, args }) = request::decode(body) else {
            return Err(CloseReason::Unexpected(Kind::Request));
        };

        let is_allowed =
            from == CLIENT || (self.is_accepted() && self.shared.has_tried_all_peers());
        let server = self.shared.server.lock().clone();
        let Some(server) = server else { return Ok(()) };
        if !is_within_limits || !is_allowed {
            return Ok(());
        }

        if from != CLIENT {
            // If two of Raft's pipelined requests swapped places, it would resend all of them.
            server.serve_promptly(&service, &method, args, caller);
        } else if let Some(leader) = self.route.choose_link(self.shared, &service, &method, bytes) {
            leader.call(service.into(), method.into(), args, caller.relay());
        } else {
            server.serve(&service, &method, args, caller);
        }
        Ok(())
    }
}
