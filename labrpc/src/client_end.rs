//! The caller's side: encode, send, wait.

use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

use labgob::Fingerprint;
use labrt::oneshot;

use crate::transport::{Answer, Outcome, Request, Transport};
use crate::{CallError, MESSAGE_LIMIT, Method, early_builds, text};

/// A caller's handle to one server. Clones are cheap, and calls on different clones are independent
/// of each other.
#[derive(Clone)]
pub struct ClientEnd {
    transport: Arc<dyn Transport>,
}

impl ClientEnd {
    /// An end that talks through `transport`.
    pub fn new(transport: Arc<dyn Transport>) -> ClientEnd {
        ClientEnd { transport }
    }

    /// The id by which people know the server, if it has one.
    pub fn server_id(&self) -> Option<u32> {
        self.transport.server_id()
    }

    /// Forwards a request without decoding it, for a [`Transport`] that uses this end.
    pub fn forward(&self, request: Request, answer: Answer) {
        self.transport.send(request, answer);
    }

    /// Calls the method `M` and waits for the reply. The documentation of the [crate](crate)
    /// describes the guarantees.
    ///
    /// # Errors
    /// [`CallError::NoReply`] if no reply came, which is normal. Any other error is a mistake in
    /// the program.
    #[track_caller]
    pub fn call<M: Method>(&self, args: &M::Args) -> Result<M::Reply, CallError> {
        let waiting = self.send::<M>(args)?;
        // Not a closure, so that the report of a deadlock shows the caller's line.
        let Ok(outcome) = waiting.recv() else { return Err(CallError::NoReply) };
        match outcome {
            Err(error) => self.call_early_build::<M>(None, args, error),
            outcome => decode::<M>(outcome),
        }
    }

    /// Like [`call`](ClientEnd::call), but waits for at most `patience`. The handler may still run
    /// afterwards.
    ///
    /// # Errors
    /// Those of [`call`](ClientEnd::call); also [`CallError::NoReply`] if `patience` has passed.
    #[track_caller]
    pub fn call_within<M: Method>(
        &self,
        patience: Duration,
        args: &M::Args,
    ) -> Result<M::Reply, CallError> {
        let waiting = self.send::<M>(args)?;
        let Ok(outcome) = waiting.recv_timeout(patience) else { return Err(CallError::NoReply) };
        match outcome {
            Err(error) => self.call_early_build::<M>(Some(patience), args, error),
            outcome => decode::<M>(outcome),
        }
    }

    /// Repeats a call that has failed with `error`, if the server is one of the [`early_builds`].
    /// The second attempt gets its own timeout, because the refusal took only one round trip.
    #[cold]
    #[track_caller]
    fn call_early_build<M: Method>(
        &self,
        timeout: Option<Duration>,
        args: &M::Args,
        error: CallError,
    ) -> Result<M::Reply, CallError> {
        let shallow = early_builds::expected_by_server::<M>(&error);
        let args = shallow.and_then(|shallow| Encoded::<M>::older(args, shallow).ok());
        let args = args.ok_or(error)?.bytes;
        let (answer, waiting) = oneshot::channel();
        self.transport.send(request::<M>(args), Answer::to(answer));
        let outcome = match timeout {
            Some(timeout) => waiting.recv_timeout(timeout).ok(),
            None => waiting.recv().ok(),
        };
        decode::<M>(outcome.ok_or(CallError::NoReply)?)
    }

    /// Calls the method `M` and returns at once. `then` is called once, with the result that
    /// [`call`](ClientEnd::call) would return. It runs on any task or in a timer callback and must
    /// not block. When a run ends, the `then` functions of calls in flight are dropped without
    /// being called.
    pub fn call_then<M: Method>(
        &self,
        args: &M::Args,
        then: impl FnOnce(Result<M::Reply, CallError>) + Send + 'static,
    ) {
        match Encoded::<M>::new(args) {
            Ok(encoded) => self.send_then::<M>(encoded.bytes, then),
            Err(error) => then(Err(error)),
        }
    }

    /// [`call_then`](ClientEnd::call_then) with arguments that were encoded before.
    pub fn call_encoded_then<M: Method>(
        &self,
        args: &Encoded<M>,
        then: impl FnOnce(Result<M::Reply, CallError>) + Send + 'static,
    ) {
        self.send_then::<M>(args.bytes.clone(), then);
    }

    fn send_then<M: Method>(
        &self,
        args: Vec<u8>,
        then: impl FnOnce(Result<M::Reply, CallError>) + Send + 'static,
    ) {
        let then = Box::new(move |outcome| then(decode::<M>(outcome)));
        let answer = match Fingerprint::shallow_of::<M::Args>() {
            None => Answer::call(then),
            Some(_) => self.repeating_for_early_build::<M>(args.clone(), then),
        };
        self.transport.send(request::<M>(args), answer);
    }

    /// An answer for `then` that first repeats the call if the server is one of the
    /// [`early_builds`].
    #[cold]
    fn repeating_for_early_build<M: Method>(
        &self,
        args: Vec<u8>,
        then: Box<dyn FnOnce(Outcome) + Send>,
    ) -> Answer {
        // Weak, because the transport owns this answer until the call ends.
        let transport = Arc::downgrade(&self.transport);
        Answer::from_fn(move |outcome| {
            let refusal = outcome.as_ref().err();
            let args = refusal.and_then(|error| early_builds::convert_arguments::<M>(&args, error));
            match args.and_then(|args| Some((args, transport.upgrade()?))) {
                Some((args, transport)) => transport.send(request::<M>(args), Answer::call(then)),
                None => then(outcome),
            }
        })
    }

    fn send<M: Method>(&self, args: &M::Args) -> Result<oneshot::Receiver<Outcome>, CallError> {
        let args = Encoded::<M>::new(args)?.bytes;
        let (answer, waiting) = oneshot::channel();
        self.transport.send(request::<M>(args), Answer::to(answer));
        Ok(waiting)
    }
}

/// The encoded arguments of the method `M`, for calls of several servers with the same arguments.
pub struct Encoded<M: Method> {
    bytes: Vec<u8>,
    method: PhantomData<fn(M)>,
}

impl<M: Method> Encoded<M> {
    /// Encodes the arguments.
    ///
    /// # Errors
    /// [`CallError::Encode`].
    pub fn new(args: &M::Args) -> Result<Encoded<M>, CallError> {
        let bytes = labgob::encode_with_limit(args, MESSAGE_LIMIT)
            .map_err(|source| CallError::Encode { what: "arguments", source })?;
        Ok(Encoded { bytes, method: PhantomData })
    }

    /// Encodes the arguments with an older definition of their type, for a server that knows only
    /// this one ([`CallError::known_arguments`]).
    ///
    /// # Errors
    /// Those of [`labgob::encode_as`].
    pub fn older(
        args: &M::Args,
        definition: labgob::Fingerprint,
    ) -> Result<Encoded<M>, labgob::Error> {
        let bytes = labgob::encode_as(args, definition, labgob::NewFields::Refuse, MESSAGE_LIMIT)?;
        Ok(Encoded { bytes, method: PhantomData })
    }
}

impl<M: Method> fmt::Debug for Encoded<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Encoded({}, {} bytes)", M::METHOD, self.bytes.len())
    }
}

fn request<M: Method>(args: Vec<u8>) -> Request {
    Request { service: M::SERVICE, method: M::METHOD, args, describe: text::describe::<M> }
}

fn decode<M: Method>(outcome: Outcome) -> Result<M::Reply, CallError> {
    labgob::decode_with_limit(&outcome?, MESSAGE_LIMIT)
        .map_err(|source| CallError::Decode { what: "reply", source })
}

impl fmt::Debug for ClientEnd {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClientEnd").finish_non_exhaustive()
    }
}
