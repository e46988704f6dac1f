//! Shows the test harness what clerks send and what servers execute, when it repeats a failed run
//! for its report. In any other run there is no witness, and nothing is encoded or copied.
//!
//! The harness implements [`Witness`], and installs it in the simulation's [`Stand`]. Clerks then
//! report their calls through `WitnessedCall`, and servers their requests through `execute`.
//! The harness does not know the service's types here, so everything reaches it in encoded form.

use std::any::Any;
use std::sync::{Arc, OnceLock};

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::exactly_once::{CallError, Service};
use crate::queries::Queries;
use crate::sessions::{RequestId, Stamp};

/// A request, a query or a reply.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Value {
    /// The labgob encoding. It is empty if the value cannot be encoded, because a report must not
    /// make the run fail in a new way.
    pub bytes: Vec<u8>,
    /// As the log of a run shows it, which may be abridged.
    pub text: String,
}

impl Value {
    fn encode<T: Serialize + DeserializeOwned + 'static>(value: &T) -> Value {
        let bytes = labgob::encode(value).unwrap_or_default();
        Value { text: labrpc::describe::<T>(&bytes).to_string(), bytes }
    }
}

/// A request or a query, with a way to find out what its reply would be in any state.
#[derive(Clone, Debug)]
pub struct Question {
    pub value: Value,
    /// Restores `snapshot` into `machine`, runs the request or query in `bytes`, and returns the
    /// reply. `None` if the machine has another type, or if the snapshot or the bytes are
    /// unreadable.
    pub ask: fn(machine: &mut dyn Any, snapshot: &[u8], bytes: &[u8]) -> Option<Value>,
}

impl Question {
    fn request<M: Service>(request: &M::Request) -> Question {
        Question { value: Value::encode(request), ask: replay_request::<M> }
    }

    fn query<M: Queries>(query: &M::Query) -> Question {
        let mut value = Value::encode(query);
        value.text.insert_str(0, "query ");
        Question { value, ask: replay_query::<M> }
    }
}

/// [`Question::ask`] for a request.
fn replay_request<M: Service>(
    machine: &mut dyn Any,
    snapshot: &[u8],
    bytes: &[u8],
) -> Option<Value> {
    let machine = restore_as::<M>(machine, snapshot)?;
    let request = labgob::decode(bytes).ok()?;
    Some(Value::encode(&machine.do_op(request)))
}

/// [`Question::ask`] for a query.
fn replay_query<M: Queries>(machine: &mut dyn Any, snapshot: &[u8], bytes: &[u8]) -> Option<Value> {
    let machine = restore_as::<M>(machine, snapshot)?;
    let query = labgob::decode(bytes).ok()?;
    Some(Value::encode(&machine.query(&query)))
}

/// Downcasts `machine` to an `M`, and gives it the state in `snapshot`.
fn restore_as<'a, M: Service>(machine: &'a mut dyn Any, snapshot: &[u8]) -> Option<&'a mut M> {
    let machine = machine.downcast_mut::<M>()?;
    machine.restore(snapshot).ok()?;
    Some(machine)
}

/// Identifies a call in the reports to a witness, which chooses it.
type CallId = usize;

/// An observer of the calls of all clerks, and of the requests that the servers execute.
///
/// Its methods must not let the simulator switch tasks, as a labrt lock or a sleep would. Otherwise
/// the repeated run would differ from the first.
pub trait Witness: Send + Sync {
    /// A clerk of group `gid` begins a call.
    fn begins(&self, gid: u64, question: Question) -> CallId;

    /// The clerk is about to send the request of this call under `id`. Queries have no id.
    fn sends(&self, call: CallId, id: RequestId);

    /// The call returns this reply or error. A cancelled call never does.
    fn ends(&self, call: CallId, outcome: Result<Value, CallError>);

    /// Whether the calling server is the first of its group to reach the request at `time`. All
    /// servers execute the same requests, so only the first one reports each.
    fn is_first(&self, time: Stamp) -> bool;

    /// That server has executed the request, between these two snapshots of its machine.
    fn executes(&self, id: RequestId, request: Question, before_and_after: [Vec<u8>; 2]);
}

/// The slot in which the harness installs its witness (the "witness stand"). Each simulation has
/// its own, as a [local](labrt::sim::local).
#[derive(Default)]
pub struct Stand(pub OnceLock<Arc<dyn Witness>>);

fn installed_witness() -> Option<Arc<dyn Witness>> {
    labrt::sim::local::<Stand>()?.0.get().cloned()
}

/// Executes a request on `machine`, and reports it if there is a witness that has not seen it yet.
pub(crate) fn execute<M: Service>(
    machine: &mut M,
    time: Stamp,
    id: RequestId,
    request: M::Request,
) -> M::Reply {
    let Some(witness) = installed_witness().filter(|witness| witness.is_first(time)) else {
        return machine.do_op(request);
    };

    let question = Question::request::<M>(&request);
    let before = machine.snapshot();
    let reply = machine.do_op(request);
    witness.executes(id, question, [before, machine.snapshot()]);
    reply
}

/// Reports the progress of one call of a clerk to the witness, if there is one.
pub(crate) enum WitnessedCall {
    Unobserved,
    Observed { witness: Arc<dyn Witness>, call: CallId },
}

impl WitnessedCall {
    pub(crate) fn begin_request<M: Service>(gid: Option<u64>, request: &M::Request) -> Self {
        Self::begin(gid, || Question::request::<M>(request))
    }

    pub(crate) fn begin_query<M: Queries>(gid: Option<u64>, query: &M::Query) -> Self {
        Self::begin(gid, || Question::query::<M>(query))
    }

    /// Reports the start of a call to group `gid`, which is `None` unless the clerk belongs to a
    /// test harness. `question` is evaluated only if there is a witness.
    fn begin(gid: Option<u64>, question: impl FnOnce() -> Question) -> WitnessedCall {
        let Some(gid) = gid else { return WitnessedCall::Unobserved };
        let Some(witness) = installed_witness() else { return WitnessedCall::Unobserved };
        let call = witness.begins(gid, question());
        WitnessedCall::Observed { witness, call }
    }

    /// Reports the id under which the request is sent.
    pub(crate) fn record_send(&self, id: RequestId) {
        if let WitnessedCall::Observed { witness, call } = self {
            witness.sends(*call, id);
        }
    }

    /// Reports the outcome of the call, and passes it on.
    pub(crate) fn end<R>(self, outcome: Result<R, CallError>) -> Result<R, CallError>
    where
        R: Serialize + DeserializeOwned + 'static,
    {
        if let WitnessedCall::Observed { witness, call } = self {
            witness.ends(call, outcome.as_ref().map(Value::encode).map_err(Clone::clone));
        }
        outcome
    }
}
