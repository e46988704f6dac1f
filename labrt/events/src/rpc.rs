//! The steps of a remote procedure call, from the request to the answer.
//!
//! The network emits one event for each step, and the number of the call ties them together. A call
//! without faults is `Sent`, `Delivered`, `Handled` and `Answered`. Saved traces contain the names
//! of all variants and fields, so those must not change.

use std::borrow::Cow;
use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

/// A step of one call.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Rpc {
    /// The number of the call in its network, from 1.
    pub call: u64,
    pub what: What,
}

/// The steps of a call, in the order in which they occur in a successful call.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum What {
    /// The caller sends the request. This is the first event of every call.
    Sent {
        #[serde(with = "crate::node_name")]
        from: Arc<str>,
        /// The server that is called; `None` if the client end is connected to no server.
        #[serde(default, with = "crate::node_name::optional")]
        to: Option<Arc<str>>,
        service: Cow<'static, str>,
        method: Cow<'static, str>,
        /// Size of the encoded arguments.
        bytes: u64,
        fate: Fate,
    },
    /// The request has arrived. A duplicated request arrives twice.
    Delivered,
    /// The handler has returned, and the reply is sent.
    Handled,
    /// The request or the reply arrives damaged, and the receiver drops it.
    Corrupted { reply: bool },
    /// The reply is lost, perhaps because the connection back is cut.
    ReplyLost { cut: bool },
    /// The network delays the reply, so that later ones can overtake it.
    ReplyHeld,
    /// The reply has arrived after the call had ended.
    ReplyLate,
    /// The caller has received its answer of this size, and the call has ended.
    Answered { bytes: u64 },
    /// The call has ended with this error.
    Failed { error: String },
    /// The arguments, shortened. Follows [`Sent`](What::Sent).
    Request { text: String },
    /// The reply, shortened. Follows [`Handled`](What::Handled).
    Reply { text: String },
}

/// How the network treats a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Fate {
    /// The request is on its way to the server.
    Delivered,
    /// The network drops the request.
    Lost,
    /// The server does not exist, or the connection to it is cut.
    Unreachable,
}

impl fmt::Display for Rpc {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "call {}: {}", self.call, self.what)
    }
}

impl fmt::Display for What {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            What::Sent { from, to, service, method, bytes, fate } => {
                let to = to.as_deref().unwrap_or("?");
                let fate = match fate {
                    Fate::Delivered => "sent",
                    Fate::Lost => "lost",
                    Fate::Unreachable => "unreachable",
                };
                write!(f, "{from} -> {to} {service}.{method}, {bytes} bytes, {fate}")
            }
            What::Delivered => f.write_str("arrives"),
            What::Corrupted { reply: false } => f.write_str("arrives damaged, and is dropped"),
            What::Corrupted { reply: true } => {
                f.write_str("the reply arrives damaged, and is dropped")
            }
            What::Handled => f.write_str("the reply leaves"),
            What::ReplyLost { cut: false } => f.write_str("the reply is lost"),
            What::ReplyLost { cut: true } => f.write_str("the reply is lost: the way back is cut"),
            What::ReplyHeld => f.write_str("the reply is held back"),
            What::ReplyLate => f.write_str("the reply comes too late"),
            What::Answered { bytes } => write!(f, "answered, {bytes} bytes"),
            What::Failed { error } => f.write_str(error),
            What::Request { text } => write!(f, "request {text}"),
            What::Reply { text } => write!(f, "reply {text}"),
        }
    }
}
