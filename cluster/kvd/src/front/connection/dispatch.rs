//! Finds out which protocol a connection speaks, and whether its client may use it.
//!
//! All protocols share one port, so they are told apart in two stages:
//!
//! 1. [`Connection::admit`] peeks at the first bytes. Connections of other servers and of gRPC
//!    clients are handed over with nothing read from them.
//! 2. For the rest, [`Connection::dispatch`] tells HTTP from Redis' RESP by the first line, which
//!    may arrive over TLS. From then on it passes each request to that protocol.

use std::io;

use super::{Connection, NextStep, Protocol, redis_error};
use crate::front::answer::Output;
use crate::front::http::{self, Routes};
use crate::front::protocol::{Context, Parsed};
use crate::front::resp;
use crate::front::stream::ConnectionType;

impl Connection {
    /// Finds out who has connected. If it is a client of Redis or HTTP, checks the limit of
    /// connections.
    pub(super) fn admit(&mut self, context: &Context<'_>) -> NextStep {
        match self.detect_type(context) {
            Ok(NextStep::Continue) => {
                self.is_over_limit = context.clients > context.limits.connections;
                if self.is_over_limit && !self.is_monitoring_only {
                    context.service.stats.refused.add(1);
                }
                NextStep::Continue // end the turn, so that the next context has `is_over_limit`
            }
            Ok(next_step) => next_step,
            Err(problem) => self.fail(&problem),
        }
    }

    /// Peeks at the first bytes to decide who handles the connection, and starts TLS if needed.
    fn detect_type(&mut self, context: &Context<'_>) -> io::Result<NextStep> {
        if !self.may_have_input {
            return Ok(NextStep::AwaitEvent);
        }
        let access = context.service.access.as_ref().filter(|_| !self.is_monitoring_only);
        let Some(connection_type) = self.stream.connection_type(access.is_some())? else {
            self.may_have_input = false; // until more comes
            return Ok(NextStep::AwaitEvent);
        };

        match connection_type {
            ConnectionType::Peer | ConnectionType::Grpc if self.is_monitoring_only => {
                Ok(NextStep::Close)
            }
            ConnectionType::Peer => Ok(NextStep::Peer),
            ConnectionType::Grpc => Ok(NextStep::Grpc),
            ConnectionType::Text | ConnectionType::SecureText => {
                if let (ConnectionType::SecureText, Some(access)) = (connection_type, access) {
                    self.stream.secure(&access.resp_and_http)?;
                }
                self.protocol = Protocol::Text;
                Ok(NextStep::Continue)
            }
        }
    }

    /// Passes the input to its protocol, unless the client should have used TLS.
    pub(super) fn dispatch(&mut self, context: &Context<'_>) -> Parsed {
        if self.protocol == Protocol::Text {
            // Empty lines before a request are ignored (RFC 9112, 2.2).
            let blank = self.input.iter().take_while(|byte| b"\r\n".contains(byte)).count();
            self.input.drain(..blank);
            if is_binary(&self.input) {
                let text = "these bytes are neither HTTP nor Redis' protocol: if they are TLS, \
                            connect without it";
                return self.reject_input(redis_error(text));
            }
            let Some(protocol) = text_protocol_of(&self.input) else { return Parsed::Incomplete };
            self.protocol = protocol;
        }
        let is_http = self.protocol == Protocol::Http;

        let needs_tls = context.service.access.is_some() && !self.is_monitoring_only;
        if needs_tls && !self.stream.is_secure() {
            let text = "this port accepts TLS only, and this is plain text";
            let error =
                if is_http { http::refuse("400 Bad Request", text) } else { redis_error(text) };
            return self.reject_input(error);
        }

        context.trusted.set(!needs_tls || self.knows_token || self.stream.is_certified());
        if is_http { self.serve_http(context) } else { self.serve_resp(context) }
    }

    fn serve_http(&mut self, context: &Context<'_>) -> Parsed {
        let is_restricted = self.is_monitoring_only || self.is_over_limit;
        let routes = if is_restricted { Routes::MonitoringOnly } else { Routes::All };
        http::serve(&self.input, routes, &mut self.partial_http, context)
    }

    fn serve_resp(&mut self, context: &Context<'_>) -> Parsed {
        if self.is_monitoring_only {
            return self.reject_input(redis_error("this port is for monitoring over HTTP"));
        }
        if self.is_over_limit {
            return self.reject_input(redis_error("max number of clients reached"));
        }

        let parsed = resp::serve(&self.input, &mut self.session, context);
        self.knows_token = context.trusted.get(); // the client may just have sent AUTH
        parsed
    }

    /// Answers everything that the client has sent with a single error.
    fn reject_input(&self, error: Output) -> Parsed {
        Parsed::Done { consumed: self.input.len(), output: error }
    }
}

/// Whether the input begins with something other than text, as a handshake of TLS or STUN does. A
/// web page can have a browser send those with lines of its own inside, which must not be taken for
/// Redis' inline commands.
fn is_binary(input: &[u8]) -> bool {
    input.first().is_some_and(|byte| !byte.is_ascii_graphic() && !byte.is_ascii_whitespace())
}

/// Tells HTTP from RESP by the first line. Returns `None` if more input is needed.
fn text_protocol_of(input: &[u8]) -> Option<Protocol> {
    const HTTP_MARKER: &[u8] = b" HTTP/1.";

    if input.starts_with(b"*") {
        return Some(Protocol::Resp);
    }
    let line_end = input.iter().position(|byte| *byte == b'\n')?;
    let is_http = input[..line_end].windows(HTTP_MARKER.len()).any(|word| word == HTTP_MARKER);
    Some(if is_http { Protocol::Http } else { Protocol::Resp })
}
