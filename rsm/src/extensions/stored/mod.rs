//! Makes sure that a server can read what it stores.
//!
//! A service whose types do not round-trip would work until its first snapshot replaces the log,
//! and then never start again. There are two lines of defence:
//!
//! 1. A new group checks the types of its requests and its state, and refuses to start with a
//!    flawed one ([`labgob::check_type`]). A server that has data, or that joins a group, only logs
//!    the flaw, because refusing would make the data inaccessible. On real machines an empty disk
//!    does not show that the group is new, so there the server framework calls [`check_types`].
//! 2. Real values go through a trial round trip, in which they are encoded and decoded again. If
//!    that fails, a request is rejected, and a snapshot is skipped, so the log stays. A skipped
//!    snapshot fails a simulated test, because real servers would only log it and count it while
//!    their logs grow.
//!
//! | the type | requests that are tried | snapshots that are tried |
//! |---|---|---|
//! | passed the check | all are decoded | the first of this server, and small ones |
//! | passed, but was not covered completely | all are decoded and compared | the first, and small ones |
//! | has a flaw | all are decoded and compared | all |
//!
//! Even a type that has passed may reject a real value, for example by a limit on a length.
//!
//! A later build can add a flawed type to a running service, whose servers then skip their
//! snapshots. So does a flawed type of reply, which sessions store but a new group does not check.
//! docs/services/stored-types.md has the repair.

mod checked;
pub(crate) mod restoration;
pub(crate) mod user_types;

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use labgob::{Coverage, NO_LIMIT, RoundTrip};
use labrpc::user_codec;
use labrt::panics::contain;
use log::error;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::entry::Operation;
use crate::{Error, Options, StateMachine};
pub(crate) use checked::Checked;
use user_types::UserTypes;

/// The largest value, in encoded bytes, that gets a trial round trip before a server's first
/// snapshot. There is a limit because the trial pauses the machine and needs memory for a second
/// state.
const FIRST_BYTES_MAX: usize = 64 << 20;

/// The limit for later snapshots, and for a [copy](StateMachine::copy_to_save) of the machine,
/// which already takes extra memory.
const SMALL_BYTES_MAX: usize = 16 << 20;

/// Checks that a group could read back the requests and the state of `machine`.
///
/// # Errors
/// [`Error::Type`], which names the field and the remedy.
pub fn check_types<M: StateMachine>(machine: &M) -> Result<(), Error> {
    labgob::check_type::<M::Request>().map_err(Error::Type)?;
    let values = machine.stored_values();
    for value in values {
        value.check_type().map_err(Error::Type)?;
    }
    Ok(())
}

/// What a snapshot is encoded from.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Source {
    /// The machine itself, which executes nothing meanwhile.
    Machine,
    /// A [copy](StateMachine::copy_to_save), which is encoded in the background.
    Copy,
}

/// Which values of a snapshot get a trial round trip, from the fewest to the most.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum TrialScope {
    Nothing,
    SmallValues,
    FirstSnapshot,
    Everything,
}

impl TrialScope {
    /// The encoded size up to which values get a trial, if any do.
    fn bytes_max(self, source: Source) -> Option<usize> {
        match self {
            TrialScope::Nothing => None,
            TrialScope::FirstSnapshot if source == Source::Machine => Some(FIRST_BYTES_MAX),
            TrialScope::FirstSnapshot | TrialScope::SmallValues => Some(SMALL_BYTES_MAX),
            TrialScope::Everything => Some(NO_LIMIT),
        }
    }
}

/// Decides which requests and snapshots of one server get a trial round trip, and runs the trials.
pub(crate) struct ReadBack {
    user_types: UserTypes,
    /// Whether requests are compared after their trial, as their type's check was inconclusive.
    compares_requests: bool,
    /// The scope that applies after a successful snapshot.
    routine_scope: TrialScope,
    next_scope: labrt::Mutex<TrialScope>,
    /// The number of snapshots that this server has skipped since it started.
    skipped: AtomicU64,
}

impl ReadBack {
    /// Checks the types of a server that is about to start.
    pub(crate) fn new<M: StateMachine>(
        machine: &M,
        options: &Options,
        directory: Option<&raft::membership::Directory>,
    ) -> Result<ReadBack, Error> {
        let user_types = UserTypes::of::<M>();
        let request_verdict = user_types.check_requests::<M>();
        let state_verdict = user_types.check_state(machine);

        let takes_snapshots = options.max_raft_state.is_some();
        let flaw = match (&request_verdict, &state_verdict) {
            (Err(flaw), _) => Some(flaw),
            (_, Err(flaw)) if takes_snapshots => Some(flaw), // otherwise the state is never stored
            _ => None,
        };
        if let Some(flaw) = flaw {
            let problem = Error::Type(flaw.clone());
            if is_new_group(options, directory) {
                return Err(problem);
            }
            error!(target: "rsm", "{problem}");
        }

        // The labs' machines, which have no rolling upgrades, take a snapshot every few requests,
        // so trials would slow their simulated tests.
        let skips_trials = !M::ANNOUNCES && labrt::is_simulated();
        let routine_scope = match state_verdict {
            Ok(Coverage::Complete) if skips_trials => TrialScope::Nothing,
            Ok(_) => TrialScope::SmallValues,
            Err(_) => TrialScope::Everything,
        };
        Ok(ReadBack {
            user_types,
            compares_requests: request_verdict != Ok(Coverage::Complete),
            routine_scope,
            next_scope: labrt::Mutex::new(routine_scope.max(TrialScope::FirstSnapshot)),
            skipped: AtomicU64::new(0),
        })
    }

    /// Rejects a request that the servers would misread, or fail to decode and stop at. `command`
    /// is the encoding of its operation. Returns what the servers will decode from that.
    pub(crate) fn check_request<Q: Serialize + DeserializeOwned + 'static>(
        &self,
        request: &Q,
        command: &[u8],
    ) -> Result<Operation<Q>, labgob::Error> {
        if self.compares_requests {
            let compare = || request.check_value(NO_LIMIT);
            let outcome = contain(&"the `Serialize` or `Deserialize` of a request", compare);
            let on_panic =
                |message| Err(labgob::Error::Refused { what: format!("it panics: {message}") });
            outcome.unwrap_or_else(on_panic)?;
        }
        user_codec::decode(|| labgob::decode_with_limit(command, NO_LIMIT))
    }

    /// Returns the snapshot that `encode` makes of `machine`, or `None` if it must not replace the
    /// log because it could not be restored.
    pub(crate) fn checked_snapshot<M: StateMachine>(
        &self,
        machine: &M,
        source: Source,
        encode: impl FnOnce(&M) -> Result<Vec<u8>, labgob::Error>,
    ) -> Option<Vec<u8>> {
        let scope = *self.next_scope.lock_briefly();
        let trial = match scope.bytes_max(source) {
            Some(bytes_max) => self.try_values(&machine.stored_values(), bytes_max),
            None => Ok(()),
        };

        // Encoding can still fail, because large states skip the trial.
        match trial.and_then(|()| encode(machine).map_err(|problem| problem.to_string())) {
            Ok(snapshot) => {
                self.record_success();
                Some(snapshot)
            }
            Err(cause) => {
                self.skip_snapshot(&cause);
                None
            }
        }
    }

    /// The number of snapshots that this server has skipped since it started.
    pub(crate) fn skipped_snapshots(&self) -> u64 {
        self.skipped.load(Ordering::Relaxed)
    }

    /// Narrows the trials after a successful snapshot.
    fn record_success(&self) {
        *self.next_scope.lock_briefly() = self.routine_scope;
    }

    /// Encodes and decodes each value of up to `bytes_max` bytes. Returns the cause of a failure.
    fn try_values(&self, values: &[&dyn RoundTrip], bytes_max: usize) -> Result<(), String> {
        for (position, &value) in values.iter().enumerate() {
            match value.check_value(bytes_max) {
                Ok(()) | Err(labgob::Error::TooLarge { .. }) => {}
                Err(problem @ labgob::Error::TooDeep { .. }) => return Err(problem.to_string()),
                // A flaw of the type explains the problem better than a position in the bytes.
                Err(problem) => {
                    let flaw = self.user_types.check_stored(position, value).err();
                    return Err(flaw.map_or_else(|| problem.to_string(), |flaw| flaw.to_string()));
                }
            }
        }
        Ok(())
    }

    /// Reports a skipped snapshot. Panics in a simulation, so that the test fails.
    fn skip_snapshot(&self, cause: &str) {
        let machine = self.user_types.machine_name;
        let policy = labrt::sim::local::<SkipPolicy>();
        if policy.is_some_and(|policy| !policy.allows_skips.load(Ordering::Relaxed)) {
            panic!(
                "a snapshot of `{machine}` could not be read back: {cause}. Real servers would \
                 skip their snapshots, and their logs would keep growing. See \
                 docs/services/stored-types.md"
            );
        }
        error!(
            target: "rsm",
            "skipping a snapshot of `{machine}` because it could not be read back: {cause}. No \
             data is lost, but the log grows until this is fixed (see \
             docs/services/stored-types.md)"
        );

        self.skipped.fetch_add(1, Ordering::Relaxed);
        // Otherwise the offending value would go unchecked once the state has outgrown the limit.
        *self.next_scope.lock_briefly() = TrialScope::Everything;
    }
}

/// Whether this server begins a new group. If the members can change, which a `directory` shows, a
/// server with an empty disk may instead be joining a group that has data.
fn is_new_group(options: &Options, directory: Option<&raft::membership::Directory>) -> bool {
    let disk = &options.persister;
    directory.is_none() && disk.raft_state_size() == 0 && disk.snapshot_size() == 0
}

/// Lets the servers of the current simulation skip snapshots as real ones do, instead of failing
/// the run. It is for tests of that behaviour.
pub fn allow_skipped_snapshots() {
    if let Some(policy) = labrt::sim::local::<SkipPolicy>() {
        policy.allows_skips.store(true, Ordering::Relaxed);
    }
}

/// How one simulation treats skipped snapshots. By default, they fail the run.
#[derive(Default)]
struct SkipPolicy {
    allows_skips: AtomicBool,
}
