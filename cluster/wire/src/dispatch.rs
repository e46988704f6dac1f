//! Decides what becomes of each request on an incoming connection.
//!
//! A request goes to the endpoint's server, or is [forwarded](crate::forward) to the leader. It is
//! answered with `NoReply` instead if the connection has too many requests in progress, if no
//! server is installed, or if it comes from a peer whose [introduction] was refused.

use std::sync::Arc;

use labrpc::{CallError, Caller, Server};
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
    /// Who is calling, according to the connection's first frame.
    greeting: Greeting,
    /// The queue for the replies.
    outbox: &'a Arc<Outbox>,
    /// The requests that are being handled.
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

    /// Handles one complete message. An error closes the connection.
    pub(crate) fn on_message(&mut self, message: Message) -> Result<(), CloseReason> {
        let Message { kind, call, body } = message;
        if kind != Kind::Request {
            return Err(CloseReason::Unexpected(kind));
        }

        if self.is_introduction(call, &body) {
            let admission = self.answer_introduction(body);
            self.set_admission(admission);
            return Ok(());
        }

        if self.admission == Admission::Undecided {
            self.accept_without_introduction();
        }
        self.dispatch(call, body)
    }

    /// Passes an ordinary request on, or rejects it.
    fn dispatch(&mut self, call: u64, body: Vec<u8>) -> Result<(), CloseReason> {
        self.direction().emit(call, || rpc::What::Delivered);

        // Even a rejected request counts towards the load, until its `caller` is gone.
        let limits = &self.shared.options.limits;
        let has_room = self.load.add(body.len(), limits.handled_calls, limits.handled_bytes);
        let caller = self.new_caller(call, body.len());
        let request = request::decode(body).ok_or(CloseReason::Unexpected(Kind::Request))?;

        let may_serve = self.may_serve();
        let server = self.shared.server.lock().clone();
        if let Some(server) = server
            && has_room
            && may_serve
        {
            self.serve_or_forward(&server, request, caller);
        } else {
            caller.answer(Err(CallError::NoReply));
        }
        Ok(())
    }

    fn serve_or_forward(&mut self, server: &Server, request: Decoded, caller: Box<RemoteCaller>) {
        let Decoded { service, method, args } = request;
        if !self.is_from_client() {
            // If two of Raft's pipelined requests swapped places, it would resend all of them.
            server.serve_promptly(&service, &method, args, caller);
            return;
        }

        match self.route.choose_link(self.shared, &service, &method, caller.bytes) {
            Some(leader) => leader.call(service.into(), method.into(), args, caller.relay()),
            None => server.serve(&service, &method, args, caller),
        }
    }

    /// Creates the handle through which a request of this size is answered.
    fn new_caller(&self, call: u64, bytes: usize) -> Box<RemoteCaller> {
        Box::new(RemoteCaller {
            direction: self.direction(),
            flags: self.greeting.flags,
            call,
            bytes,
            outbox: Arc::clone(self.outbox),
            load: Arc::clone(&self.load),
            reply_kind: Kind::Reply,
            answer: None,
        })
    }

    fn direction(&self) -> Direction {
        Direction { from: self.greeting.from, to: self.shared.options.me }
    }

    fn is_from_client(&self) -> bool {
        self.greeting.from == CLIENT
    }
}

/// Deciding whether the other side is served.
impl Dispatcher<'_> {
    pub(crate) fn is_accepted(&self) -> bool {
        self.admission == Admission::Accepted
    }

    /// A starting server serves no peer until each one has had a chance to refuse it.
    fn may_serve(&self) -> bool {
        self.is_from_client() || (self.is_accepted() && self.shared.has_tried_all_peers())
    }

    fn is_introduction(&self, call: u64, body: &[u8]) -> bool {
        self.shared.introduction.is_some()
            && !self.is_from_client()
            && call == introduction::CALL
            && introduction::is_request(body)
    }

    /// Accepts a server whose first request is an ordinary one, as that of an older build is.
    fn accept_without_introduction(&mut self) {
        if let Some(introduction) = &self.shared.introduction {
            introduction.is_missing(); // This is a notification, despite its name.
        }
        self.set_admission(Admission::Accepted);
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
}
