//! The handshake of two servers, called the *introduction*. On a new connection, before the first
//! call, each sends the other some facts about itself, such as its cluster's id. This crate only
//! carries the bytes; the [`Introduction`] decides what they mean.
//!
//! ```text
//!   caller                                     called server
//!   hello: ids, name of the cluster ─────────▶ welcome
//!   request Wire.Introduce: facts ───────────▶ judge(facts) ─┬▶ accepted: serves further requests
//!   judge(facts) ◀──────────────────── facts ◀───────────────┘  refused: serves none
//! ```
//! The facts are an ordinary request. A server without an [`Introduction`] answers it with an
//! error, so servers talk only if both have one, or neither has.
//!
//! If the facts of a server change later, it sends the same request again on its open connections.

pub(crate) const SERVICE: &str = "Wire";
pub(crate) const METHOD: &str = "Introduce";

/// The call id of this request. The ids of ordinary calls start at 1.
pub(crate) const CALL: u64 = 0;

/// Whether `body` is that of a request for `Wire.Introduce`. A body ends with its names.
pub(crate) fn is_request(body: &[u8]) -> bool {
    body.ends_with(&crate::request::encode(Vec::new(), SERVICE, METHOD))
}

/// Decides whether two servers belong to the same cluster and may talk to each other.
pub trait Introduction: Send + Sync {
    /// The facts about this server for server `to`, at most 60 KiB. `refusal` is the reason why
    /// this server has just refused the other one.
    fn facts(&self, to: u32, refusal: Option<&str>) -> Vec<u8>;

    /// Checks the facts of server `from`. `is_connected` tells whether a server with this id
    /// already has another connection open.
    fn judge(&self, from: u32, facts: &[u8], is_connected: bool) -> Verdict;

    /// Like [`judge`](Introduction::judge), for facts that arrive in reply to this server's own
    /// call. Unlike an incoming call, an answer shows that the other server listens at the address
    /// of `from`.
    fn judge_answer(&self, from: u32, facts: &[u8]) -> Verdict {
        self.judge(from, facts, false)
    }

    /// Called after each [`judge`](Introduction::judge). Returns whether something has just changed
    /// that may lift a refusal, in which case the endpoint reconnects immediately.
    fn has_news(&self) -> bool {
        false
    }

    /// Called every second, on a thread that may wait for the disk. Returns whether the facts have
    /// changed, in which case they are sent to all peers again.
    fn has_changed(&self) -> bool {
        false
    }
}

/// The result of an introduction.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Verdict {
    /// The peer is accepted. `address` is the address that it advertises, if any, which is tried
    /// when the configured address fails.
    Fits { address: Option<String> },
    /// The other server is refused for now, with the reason.
    Refused(String),
    /// This server itself must leave the cluster, for the given reason. Its endpoint stops.
    Unfit(String),
}
