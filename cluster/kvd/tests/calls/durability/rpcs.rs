//! Finds the RPCs that a traced server has answered. The formats are those of `frame.rs` and
//! `request.rs` in the crate `wire`, for messages that fit into one frame.

use std::collections::BTreeMap;
use std::path::Path;

use labrpc::Method;

use crate::strace::{Action, Call, Trace};

// The layout of a frame's header, which begins with the length of the body.
const KIND_OFFSET: usize = 4;
const ID_OFFSET: usize = 5;
const HEADER_BYTES: usize = 17;

// Two kinds of frames.
const REQUEST: u8 = 4;
const REPLY: u8 = 5;

/// A request, and the server's reply to it.
pub struct Rpc<'a, M: Method> {
    pub args: M::Args,
    pub reply: M::Reply,
    /// The system call that sent the reply.
    pub sent_by: &'a Call,
}

struct Frame<'a> {
    kind: u8,
    /// Equal in a request and its reply.
    id: u64,
    body: Vec<u8>,
    /// The system call that carried the last byte.
    call: &'a Call,
}

/// All answered calls of the method `M`.
pub fn answered<M: Method>(trace: &Trace) -> Vec<Rpc<'_, M>> {
    let lengths = [M::SERVICE.len() as u8, M::METHOD.len() as u8];
    let names = [M::SERVICE.as_bytes(), M::METHOD.as_bytes(), &lengths].concat();
    let received = trace.select(Action::Receive, "socket");
    let greetings = received.iter().filter(|call| call.data.starts_with(&wire::MAGIC));

    let mut rpcs = Vec::new();
    for Call { path: socket, .. } in greetings {
        let sent = frames(trace, socket, Action::Send).into_iter();
        let replies: BTreeMap<u64, Frame<'_>> =
            sent.filter(|frame| frame.kind == REPLY).map(|frame| (frame.id, frame)).collect();

        for request in frames(trace, socket, Action::Receive) {
            if request.kind == REQUEST
                && let Some(args) = request.body.strip_suffix(&names[..])
                && let Some(reply) = replies.get(&request.id)
            {
                rpcs.push(Rpc {
                    args: labgob::decode(args).unwrap(),
                    reply: labgob::decode(&reply.body).unwrap(),
                    sent_by: reply.call,
                });
            }
        }
    }
    rpcs
}

/// The frames that have passed through `socket` in one direction.
fn frames<'a>(trace: &'a Trace, socket: &Path, direction: Action) -> Vec<Frame<'a>> {
    let mut frames = Vec::new();
    let mut unparsed = Vec::new();
    for call in trace.calls.iter().filter(|call| call.action == direction && call.path == socket) {
        unparsed.extend(call.data.trim_prefix(&wire::MAGIC));
        while let Some(frame) = first_frame(&unparsed, call) {
            unparsed.drain(..HEADER_BYTES + frame.body.len());
            frames.push(frame);
        }
    }
    frames
}

/// The frame with which `bytes` begin, if `call` has completed it.
fn first_frame<'a>(bytes: &[u8], call: &'a Call) -> Option<Frame<'a>> {
    let (header, rest) = bytes.split_at_checked(HEADER_BYTES)?;
    let length = u32::from_le_bytes(*header.first_chunk()?) as usize;
    let id = u64::from_le_bytes(*header[ID_OFFSET..].first_chunk()?);
    Some(Frame { kind: header[KIND_OFFSET], id, body: rest.get(..length)?.to_vec(), call })
}
