//! Makes sure that a server can read what it stores.
//!
//! A service whose types do not round-trip would work until its first snapshot replaces the log,
//! and then never start again. There are two lines of defence:
//!
//! 1. A new group checks the types of its requests and its state, and refuses to start with a
//!    flawed one ([`labgob::check_type`]). A server that has data, or that joins a group, only logs
//!    the flaw, because refusing would make the data inaccessible. On real machines an empty disk
//!    does not show that the group is new, so there the server framework calls [`check_types`].
//! 2. Real values are encoded and decoded on trial. If that fails, a request is rejected, and a
//!    snapshot is skipped, so the log stays.
//!
//! | the type | requests that are tried | snapshots that are tried |
//! |---|---|---|
//! | passed the check | none | the first of this server, and small ones of a service |
//! | passed, but was not covered completely | all | the first, and small ones |
//! | has a flaw | all | all |

use std::sync::atomic::{AtomicUsize, Ordering};

use labgob::{Coverage, Flaw, NO_LIMIT, RoundTrip as _};
use log::error;

use crate::{Error, Options, StateMachine, SubmitError};

/// The largest value, in encoded bytes, that is tried before the first snapshot of a server. The
/// trial pauses the machine and needs memory for a second state.
const FIRST_BYTES_MAX: usize = 64 << 20;

/// The same before later snapshots, and for a [copy](StateMachine::copy_to_save) of the machine,
/// which already takes memory of its own.
const SMALL_BYTES_MAX: usize = 16 << 20;

/// Checks that a group could read back the requests and the state of `machine`.
///
/// # Errors
/// [`Error::Type`], which names the field and the remedy.
pub fn check_types<M: StateMachine>(machine: &M) -> Result<(), Error> {
    labgob::check_type::<M::Request>().map_err(Error::Type)?;
    let values = machine.stored_values();
    values.into_iter().try_for_each(|value| value.check_type().map(drop)).map_err(Error::Type)
}

pub(crate) struct ReadBack {
    tries_requests: bool,
    /// The size up to which the next snapshot is tried. 0 if it is not tried at all.
    next_bytes_max: AtomicUsize,
    /// The same after a successful trial.
    later_bytes_max: usize,
}

impl ReadBack {
    /// Checks the types of a server that is about to start.
    pub(crate) fn new<M: StateMachine>(
        machine: &M,
        options: &Options,
        directory: Option<&raft::Directory>,
    ) -> Result<ReadBack, Error> {
        let requests = labgob::check_type::<M::Request>();
        let mut verdicts = machine.stored_values().into_iter().map(|value| value.check_type());
        let state = verdicts.try_fold(true, |is_complete, verdict| {
            Ok::<_, Flaw>(verdict? == Coverage::Complete && is_complete)
        });

        // Without snapshots, the state is never stored.
        let in_state = state.as_ref().err().filter(|_| options.max_raft_state.is_some());
        if let Some(flaw) = requests.as_ref().err().or(in_state) {
            let may_join = directory.is_some();
            let disk = &options.persister;
            if !may_join && disk.raft_state_size() == 0 && disk.snapshot_size() == 0 {
                return Err(Error::Type(flaw.clone()));
            }
            error!(target: "rsm", "{}", Error::Type(flaw.clone()));
        }

        let later_bytes_max = match state {
            Err(_) => NO_LIMIT,
            // The machines of the labs take a snapshot every few requests.
            Ok(true) if !M::ANNOUNCES => 0,
            Ok(_) => SMALL_BYTES_MAX,
        };
        Ok(ReadBack {
            tries_requests: requests != Ok(Coverage::Complete),
            next_bytes_max: AtomicUsize::new(later_bytes_max.max(FIRST_BYTES_MAX)),
            later_bytes_max,
        })
    }

    /// Rejects a request at which all servers would stop, or that they would misread.
    pub(crate) fn check_request<M: StateMachine>(
        &self,
        request: &M::Request,
    ) -> Result<(), SubmitError> {
        if !self.tries_requests {
            return Ok(());
        }
        Ok(request.check_value(NO_LIMIT)?)
    }

    /// Whether a snapshot of `machine` may replace the log. If not, the reason is logged.
    pub(crate) fn allows_snapshot<M: StateMachine>(&self, machine: &M, is_copy: bool) -> bool {
        let bytes_max = match self.next_bytes_max.load(Ordering::Relaxed) {
            0 => return true,
            FIRST_BYTES_MAX if is_copy => SMALL_BYTES_MAX,
            bytes_max => bytes_max,
        };
        for value in machine.stored_values() {
            let problem = match value.check_value(bytes_max) {
                Ok(()) | Err(labgob::Error::TooLarge { .. }) => continue,
                Err(problem) => problem,
            };
            let cause =
                value.check_type().map_or_else(|it| it.to_string(), |_| problem.to_string());
            error!(
                target: "rsm",
                "skipping a snapshot because it could not be read back: {cause}. No data is lost, \
                 but the log grows until this is fixed (see docs/stored-types.md)"
            );
            // The offending value must not escape later trials by the growth of the state.
            self.next_bytes_max.store(NO_LIMIT, Ordering::Relaxed);
            return false;
        }
        self.next_bytes_max.store(self.later_bytes_max, Ordering::Relaxed);
        true
    }
}
