//! The server, whose two RPC handlers pass their requests to the replicated state machine.

use kvapi::{Error, Get, GetReply, Put, PutReply};
use labrpc::{Method, Service};
use rsm::SubmitError;

use super::machine::Machine;
use crate::marks::Mark;
use crate::replica::Replica;

pub use rsm::Options;

/// One server of the replicated store. Clones are handles to the same one.
pub type KvServer = Replica<Machine>;

/// The methods of `versioned::KvServer`, the service with Get and a versioned Put.
impl Replica<Machine> {
    /// Starts the server from the state on its disk, and returns without waiting for a leader. This
    /// service has no settings of its own, so `Options` is a re-export of [`rsm::Options`].
    ///
    /// # Errors
    /// [`rsm::Error`] if the saved state cannot be read.
    pub fn start(options: Options) -> Result<KvServer, rsm::Error> {
        Mark::declare();
        Replica::launch(options, Machine::default())
    }

    /// The services to register under the server's name.
    pub fn services(&self) -> [Service; 2] {
        let rsm = self.rsm();
        let service = Service::new(Get::SERVICE);
        let service = rsm.serve::<Put>(service, |done| PutReply { outcome: decided(done) });
        let service = rsm
            .serve_read::<Get>(self.reads(), service, |found| GetReply { outcome: decided(found) });
        rsm.services(service)
    }
}

/// The machine's reply or, if rsm has none, an error that tells the clerk what to do next.
fn decided<R>(outcome: Result<Result<R, Error>, SubmitError>) -> Result<R, Error> {
    match outcome {
        Ok(reply) => reply,
        // Every server would reject this request, so a retry is pointless.
        Err(SubmitError::TooLarge { .. } | SubmitError::Encode(_)) => Err(Error::TooLarge),
        // The request may still be executed, so the clerk has to ask another server.
        Err(_) => Err(Error::WrongLeader),
    }
}
