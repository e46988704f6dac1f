//! What a link reports about itself, through [`Endpoint::peers`](crate::Endpoint::peers).

/// The state of the connection to one server.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct PeerStats {
    pub peer: u32,
    pub connected: bool,
    /// The reason why the last attempt to connect failed, or why the last connection ended. `None`
    /// while connected.
    pub problem: Option<String>,
    /// Connections made so far.
    pub connects: u64,
    /// Bytes that wait to be sent.
    pub queue_bytes: usize,
    /// Calls that wait for a reply.
    pub calls: usize,
    /// Calls that failed immediately because a queue was full.
    pub dropped: u64,
    /// Calls that timed out.
    pub expired: u64,
}

impl PeerStats {
    /// Whether the server at the peer's address has said, or its certificate shows, that it has
    /// another id or belongs to a cluster of another name. A refusal crosses the network only as
    /// text, so this looks for phrases, which the last release must send too.
    #[doc(hidden)] // for daemon
    pub fn is_another_server(&self) -> bool {
        let phrases =
            [", but this is server ", ", but this server belongs to ", "not valid for name"];
        self.problem
            .as_ref()
            .is_some_and(|problem| phrases.iter().any(|phrase| problem.contains(phrase)))
    }
}
