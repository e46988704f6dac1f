//! The facts that two servers exchange on a new connection, before their first call.
//!
//! ```text
//!   caller                                     called server
//!   hello: ids, name of the cluster ─────────▶ welcome
//!   request Wire.Introduce: facts ───────────▶ check(facts) ─┬▶ accepted: serves further requests
//!   check(facts) ◀──────────────────── facts ◀───────────────┘  refused: serves none
//! ```
//! The hello has no room for further facts, and another version of it would keep older builds out.
//! Builds without this request answer it with an error. They are then served as before, so the
//! servers of a cluster can get a new build one after the other.
//!
//! If the facts of a server change later, it sends the same request again on its open connections.

/// The service and the method of the request.
pub(crate) const NAMES: (&str, &str) = ("Wire", "Introduce");

/// The number of this request. Those of other calls begin with 1.
pub(crate) const CALL: u64 = 0;

pub(crate) fn is(request: &[u8]) -> bool {
    let (service, method) = NAMES;
    let lengths = [service.len() as u8, method.len() as u8];
    request.ends_with(&[service.as_bytes(), method.as_bytes(), &lengths].concat())
}

/// Decides which servers belong together.
pub trait Introduction: Send + Sync {
    /// The facts about this server for server `to`, at most 60 KiB. `refusal` is the reason why
    /// this server has just refused the other one.
    fn facts(&self, to: u32, refusal: Option<&str>) -> Vec<u8>;

    /// Judges the facts of server `from`. `is_connected`: another connection of a server with this
    /// id is open.
    fn judge(&self, from: u32, facts: &[u8], is_connected: bool) -> Verdict;

    /// [`judge`](Introduction::judge) for facts that answer this server's own call. Unlike an
    /// incoming call, an answer shows that the other server listens at the address of `from`.
    fn judge_answer(&self, from: u32, facts: &[u8]) -> Verdict {
        self.judge(from, facts, false)
    }

    /// Called after each [`judge`](Introduction::judge). Returns whether something has just changed
    /// that may end a refusal. Connections are then tried again at once.
    fn has_news(&self) -> bool {
        false
    }

    /// Another server runs a build without introductions.
    fn is_missing(&self) {}

    /// Called every second, on a thread that may wait for the disk. Returns whether the facts have
    /// changed, so that the others must get them again.
    fn has_changed(&self) -> bool {
        false
    }
}

/// The result of an introduction.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Verdict {
    /// The two servers belong together. `address`: where the other one can be reached, if it has
    /// told. It counts after the address in the options.
    Fits { address: Option<String> },
    /// The other server is refused for now, with the reason.
    Refused(String),
    /// This server itself must not take part, with the reason. Its endpoint ends.
    Unfit(String),
}
