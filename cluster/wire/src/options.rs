//! The members of a cluster, and the limits of an endpoint.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::tls::Tls;
use crate::{Error, hello};

/// The options of an endpoint.
#[derive(Clone, Debug)]
pub struct Options {
    /// Name of the cluster, at most [`MAX_CLUSTER_NAME`](crate::MAX_CLUSTER_NAME) bytes. Servers of
    /// other clusters are rejected.
    pub cluster: String,
    /// This server's id, or [`CLIENT`](crate::CLIENT).
    pub me: u32,
    /// The addresses (`host:port`) of all servers by id. The id [`CLIENT`](crate::CLIENT) is
    /// reserved.
    pub members: BTreeMap<u32, String>,
    /// The timeout of a call, counted from when its request has been sent. It starts again while a
    /// connection is being opened, and while a long reply to this or an earlier call is arriving.
    pub deadline: Duration,
    /// Timeouts that override `deadline`, by `Service.Method`.
    pub deadlines: BTreeMap<String, Duration>,
    /// The certificates for all connections. Without them, nothing is encrypted or authenticated.
    pub tls: Option<Tls>,
    pub limits: Limits,
}

impl Options {
    /// Options with a deadline of 2 s for calls, and the default limits.
    pub fn new(cluster: impl Into<String>, me: u32, members: BTreeMap<u32, String>) -> Options {
        Options {
            cluster: cluster.into(),
            me,
            members,
            deadline: Duration::from_secs(2),
            deadlines: BTreeMap::new(),
            tls: None,
            limits: Limits::default(),
        }
    }

    /// Checks the cluster's name and the servers' ids.
    pub(crate) fn validate(&self) -> Result<(), Error> {
        if self.cluster.len() > hello::MAX_CLUSTER_NAME {
            return Err(Error::ClusterName(self.cluster.len()));
        }
        if self.members.contains_key(&hello::CLIENT) {
            return Err(Error::ReservedId);
        }
        if self.me != hello::CLIENT && !self.members.contains_key(&self.me) {
            return Err(Error::NotAMember(self.me));
        }
        Ok(())
    }

    pub(crate) fn shortest_deadline(&self) -> Duration {
        self.deadlines.values().copied().fold(self.deadline, Duration::min)
    }

    /// The timeout of a call to `service.method`.
    pub(crate) fn deadline(&self, service: &str, method: &str) -> Duration {
        // Every call asks this, and few methods have a deadline of their own, so a scan is cheaper
        // than allocating a key.
        let is_for_method = |name: &str| {
            name.strip_prefix(service).and_then(|rest| rest.strip_prefix('.')) == Some(method)
        };
        let own = self.deadlines.iter().find(|(name, _)| is_for_method(name));
        own.map_or(self.deadline, |(_, deadline)| *deadline)
    }
}

/// The limits of one endpoint. When one is exceeded, the call fails with `NoReply` or the
/// connection is closed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Limits {
    /// A send queue rejects new messages once it holds this many bytes. Each connection has two
    /// queues, one for messages up to 64 KiB and one for longer ones, so it buffers at most twice
    /// this number plus two messages.
    pub queue_bytes: usize,
    /// The maximum total size of the partly received messages on one connection, in bytes.
    pub message_bytes: usize,
    /// The maximum number of calls on one connection that are waiting for a reply.
    pub calls: usize,
    /// The maximum number of requests from one connection that are handled concurrently.
    pub handled_calls: usize,
    /// The maximum total size of those requests, in bytes. A single request is accepted whatever
    /// its size.
    pub handled_bytes: usize,
    /// The maximum number of connections that have not sent their hello yet. One more closes the
    /// oldest.
    pub greetings: usize,
    /// The largest number of client connections. Each takes two threads and four file descriptors.
    /// Operators have 16 more ([`Endpoint::for_operator`](crate::Endpoint::for_operator)).
    pub clients: usize,
}

impl Default for Limits {
    fn default() -> Limits {
        Limits {
            queue_bytes: 32 << 20,
            // The extra bytes leave room for the names of service and method.
            message_bytes: labrpc::MESSAGE_LIMIT + 1024,
            calls: 10_000,
            handled_calls: 10_000,
            handled_bytes: 256 << 20,
            greetings: 64,
            clients: 256,
        }
    }
}
