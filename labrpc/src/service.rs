//! Handlers by name, each with its own argument and reply type.

use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;

use labgob::{Fingerprint, NewFields};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::network::is_same;
use crate::{CallError, Caller, MESSAGE_LIMIT, early_builds};

/// One remote method: its name, its arguments and its reply. Callers and handlers use the same
/// type. The type has no values; it only identifies the method.
///
/// ```
/// struct Add;
/// impl labrpc::Method for Add {
///     const SERVICE: &'static str = "Calculator";
///     const METHOD: &'static str = "Add";
///     type Args = (i64, i64);
///     type Reply = i64;
/// }
/// ```
pub trait Method: 'static {
    /// The name of the service to which the method belongs.
    const SERVICE: &'static str;
    /// The name of the method.
    const METHOD: &'static str;
    /// The type of the arguments.
    type Args: Serialize + DeserializeOwned + Send + 'static;
    /// The type of the reply.
    type Reply: Serialize + DeserializeOwned + Send + 'static;
}

/// Takes the arguments and answers the caller, before it returns or later.
pub(crate) type Run = dyn Fn(&[u8], Box<dyn Caller>) + Send + Sync;

pub(crate) type Quick = dyn Fn(&[u8], Box<dyn Caller>) -> Option<Rest> + Send + Sync;

/// What a task has to do for a request.
pub(crate) type Rest = Box<dyn FnOnce() + Send>;

/// A request that needs a task. See [`Service::quick_method`].
pub type Unhandled<M> = (<M as Method>::Args, Responder<M>);

/// The handler of one method.
pub(crate) struct Handler {
    pub(crate) run: Arc<Run>,
    /// Whether the handler may answer after it has returned. Such a handler rarely blocks.
    pub(crate) deferred: bool,
    /// Handles the request without a task, or returns what a task has to do.
    pub(crate) quick: Option<Box<Quick>>,
}

/// A named set of handlers.
///
/// Each call runs its handler in a task of its own, unless it needs none
/// ([`quick_method`](Service::quick_method)). The number of these tasks is not limited. State that
/// handlers share needs a lock. A handler that would wait for a long time can answer later instead
/// ([`deferred_method`](Service::deferred_method)).
pub struct Service {
    name: &'static str,
    /// A list, because it has few elements and is searched for every request. A map would be
    /// slower.
    methods: Vec<(&'static str, Handler)>,
}

impl Service {
    /// A service without methods.
    pub fn new(name: &'static str) -> Service {
        Service { name, methods: Vec::new() }
    }

    /// Adds a handler for `M`. A second handler for the same method replaces the first. The name of
    /// the service must be [`Method::SERVICE`].
    #[must_use]
    pub fn method<M: Method>(
        self,
        handler: impl Fn(M::Args) -> M::Reply + Send + Sync + 'static,
    ) -> Service {
        self.add::<M>(false, move |args, call| respond::<M>(call, &handler(args)))
    }

    /// Adds a handler that may answer after it has returned, from any task. So a waiting call needs
    /// no task of its own. On threads, such handlers share a few threads
    /// ([`labrt::Node::spawn_brief`]) and must return soon. A responder survives a crash of the
    /// server's node; its call ends when the server is deleted.
    ///
    /// ```
    /// use labrpc::{Method, Responder, Service};
    /// # struct Next;
    /// # impl Method for Next {
    /// #     const SERVICE: &'static str = "Queue";
    /// #     const METHOD: &'static str = "Next";
    /// #     type Args = ();
    /// #     type Reply = String;
    /// # }
    ///
    /// let (waiting, callers) = labrt::channel::unbounded::<Responder<Next>>();
    /// let queue = Service::new("Queue").deferred_method::<Next>(move |(), caller| {
    ///     let _ = waiting.send(caller); // if nobody receives it, it is dropped: no reply
    /// });
    /// // Later, when there is something to return:
    /// if let Ok(caller) = callers.try_recv() {
    ///     caller.respond(&"something".to_owned());
    /// }
    /// # drop(queue);
    /// ```
    #[must_use]
    pub fn deferred_method<M: Method>(
        self,
        handler: impl Fn(M::Args, Responder<M>) + Send + Sync + 'static,
    ) -> Service {
        self.add::<M>(true, move |args, call| {
            handler(args, Responder { call, method: PhantomData });
        })
    }

    /// [`deferred_method`](Service::deferred_method) for requests that usually need no wait. In a
    /// simulation, the network calls `quick` first, without a task. If it returns the request, a
    /// task calls `handler` with it. On threads, only `handler` is called.
    ///
    /// `quick` must not block, not even on a lock that another task may hold across a switch point:
    /// take it with [`try_lock`](labrt::Mutex::try_lock).
    #[must_use]
    pub fn quick_method<M: Method>(
        self,
        quick: impl Fn(M::Args, Responder<M>) -> Result<(), Unhandled<M>> + Send + Sync + 'static,
        handler: impl Fn(M::Args, Responder<M>) + Send + Sync + 'static,
    ) -> Service {
        let handler = Arc::new(handler);
        let later = Arc::clone(&handler);
        let quick = move |args: &[u8], call: Box<dyn Caller>| -> Option<Rest> {
            let args = match decode::<M>(args) {
                Ok(args) => args,
                Err(error) => {
                    call.answer(Err(error));
                    return None;
                }
            };
            let (args, caller) = quick(args, Responder { call, method: PhantomData }).err()?;
            let handler = Arc::clone(&later);
            Some(Box::new(move || handler(args, caller)))
        };
        let mut service = self.deferred_method::<M>(move |args, caller| handler(args, caller));
        if let Some((_, added)) = service.methods.last_mut() {
            added.quick = Some(Box::new(quick));
        }
        service
    }

    fn add<M: Method>(
        mut self,
        deferred: bool,
        handler: impl Fn(M::Args, Box<dyn Caller>) + Send + Sync + 'static,
    ) -> Service {
        let run = move |args: &[u8], call: Box<dyn Caller>| match decode::<M>(args) {
            Ok(args) => handler(args, call),
            Err(error) => call.answer(Err(error)),
        };
        self.methods.retain(|(name, _)| *name != M::METHOD);
        self.methods.push((M::METHOD, Handler { run: Arc::new(run), deferred, quick: None }));
        self
    }

    /// The name of the service.
    pub fn name(&self) -> &'static str {
        self.name
    }

    /// The names of its methods, sorted.
    pub fn methods(&self) -> Vec<&'static str> {
        let mut names: Vec<_> = self.methods.iter().map(|(name, _)| *name).collect();
        names.sort_unstable();
        names
    }

    /// The handler of this method, and its name.
    pub(crate) fn handler(&self, method: &str) -> Result<(&'static str, &Handler), CallError> {
        match self.methods.iter().find(|(name, _)| is_same(name, method)) {
            Some((name, handler)) => Ok((name, handler)),
            None => {
                let known = self.methods().into_iter().map(str::to_owned).collect();
                let (service, method) = (self.name.to_owned(), method.to_owned());
                Err(CallError::UnknownMethod { service, method, known })
            }
        }
    }
}

fn decode<M: Method>(args: &[u8]) -> Result<M::Args, CallError> {
    labgob::decode_with_limit(args, MESSAGE_LIMIT)
        .map_err(|source| CallError::Decode { what: "arguments", source })
}

fn respond<M: Method>(call: Box<dyn Caller>, reply: &M::Reply) {
    if call.may_be_early_build()
        && let Some(encoded) = early_builds::encode_reply::<M>(reply)
    {
        return call.answer(Ok(encoded));
    }
    call.answer(encode::<M>(reply));
}

fn encode<M: Method>(reply: &M::Reply) -> Result<Vec<u8>, CallError> {
    labgob::encode_with_limit(reply, MESSAGE_LIMIT)
        .map_err(|source| CallError::Encode { what: "reply", source })
}

/// The right to answer one call of `M` once, from any task. If it is dropped without an answer, the
/// call ends with [`CallError::NoReply`].
#[must_use = "a responder that is dropped leaves its caller without a reply"]
pub struct Responder<M: Method> {
    call: Box<dyn Caller>,
    method: PhantomData<fn(M)>,
}

impl<M: Method> Responder<M> {
    /// Whether the caller may still wait. The server can skip work for a caller that has given up
    /// or crashed.
    pub fn is_awaited(&self) -> bool {
        self.call.is_awaited()
    }

    /// Sends the reply to the caller. Never blocks.
    pub fn respond(self, reply: &M::Reply) {
        respond::<M>(self.call, reply);
    }

    /// Sends the reply to a caller of another build, which knows `definition` of the reply. Fields
    /// that are new since are left out. If the reply needs a newer variant, the caller gets an
    /// error that names it.
    pub fn respond_as(self, reply: &M::Reply, definition: Fingerprint) {
        let encoded = match labgob::encode_as(reply, definition, NewFields::Drop, MESSAGE_LIMIT) {
            // A newer definition: such a caller also reads this one.
            Err(labgob::Error::WrongType { .. }) => encode::<M>(reply),
            encoded => encoded.map_err(|source| CallError::Encode { what: "reply", source }),
        };
        self.call.answer(encoded);
    }
}

impl<M: Method> fmt::Debug for Responder<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Responder({}.{})", M::SERVICE, M::METHOD)
    }
}

impl fmt::Debug for Service {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Service")
            .field("name", &self.name)
            .field("methods", &self.methods())
            .finish()
    }
}
