//! One server of a replicated store.

use std::fmt;

use rsm::Reads;
use rsm::{Rsm, StateMachine};

/// One server of a replicated store, running the state machine `M` of its service. Clones are
/// handles to the same server.
///
/// Begin with `start` on your service's alias of this type, such as
/// [`versioned::KvServer`](crate::versioned::KvServer). The server runs as long as its [`Rsm`],
/// which its handles and its RPC services keep alive unless it is killed.
pub struct Replica<M: StateMachine> {
    rsm: Rsm<M>,
    reads: Reads,
}

impl<M: StateMachine> Replica<M> {
    /// Starts Raft and the state machine. Each service calls this from its own `start`.
    pub(crate) fn launch(options: rsm::Options, machine: M) -> Result<Replica<M>, rsm::Error> {
        Ok(Replica { rsm: Rsm::start(options, machine)?, reads: Reads::default() })
    }

    /// Selects how this server answers Gets.
    ///
    /// It applies to the services that you get from the returned handle, not to earlier ones.
    #[must_use]
    pub fn with_reads(mut self, reads: Reads) -> Replica<M> {
        self.reads = reads;
        self
    }

    pub(crate) fn reads(&self) -> Reads {
        self.reads
    }

    /// The replicated state machine on which this server is built.
    pub fn rsm(&self) -> &Rsm<M> {
        &self.rsm
    }

    /// Stops this server and its Raft.
    pub fn kill(&self) {
        self.rsm.kill();
    }
}

impl<M: StateMachine> Clone for Replica<M> {
    fn clone(&self) -> Replica<M> {
        Replica { rsm: self.rsm.clone(), reads: self.reads }
    }
}

impl<M: StateMachine> fmt::Debug for Replica<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Replica").field("rsm", &self.rsm).finish_non_exhaustive()
    }
}
