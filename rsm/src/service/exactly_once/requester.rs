//! Typed requests through any kind of clerk.

use super::{CallError, Clerk, Service};
use crate::typed::{Accepts, Request};

/// Sends blocking requests to one group. A clerk and a test's clerk are `Requester`s, and so is a
/// closure, such as `move |request| client.call_within(timeout, request)` around a
/// `daemon::Client`. Code that sends queries or is async takes a [`Clerk`] instead.
///
/// If the machine is written with [`requests!`](crate::requests), [`request`](Requester::request)
/// gives each kind of request its own type of reply:
///
/// ```
/// use rsm::exactly_once::{CallError, Requester, Service};
/// use serde::{Deserialize, Serialize};
///
/// #[derive(Default, Serialize, Deserialize)]
/// struct Counter(u64);
///
/// #[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
/// struct Add(u64);
///
/// impl rsm::typed::Request<Counter> for Add {
///     type Reply = u64;
///     fn execute(self, counter: &mut Counter) -> u64 {
///         counter.0 = counter.0.saturating_add(self.0);
///         counter.0
///     }
/// }
///
/// rsm::requests! {
///     enum Request for Counter => #[derive(Serialize, Deserialize)] Reply {
///         Add(Add),
///     }
/// }
///
/// impl Service for Counter {
///     const NAME: &'static str = "Counter";
/// }
///
/// fn increment(group: &impl Requester<Counter>) -> Result<u64, CallError> {
///     group.request(Add(1))
/// }
/// ```
pub trait Requester<M: Service> {
    /// Blocks until the group has executed the request, and returns its reply.
    ///
    /// # Errors
    /// Those of [`Clerk::call_until`].
    fn call(&self, request: M::Request) -> Result<M::Reply, CallError>;

    /// Like [`call`](Requester::call), for one kind of request.
    ///
    /// # Errors
    /// Those of [`call`](Requester::call).
    ///
    /// # Panics
    /// If `call` returns the reply to another kind of request, which no clerk does.
    fn request<Q: Request<M>>(&self, request: Q) -> Result<Q::Reply, CallError>
    where
        M: Accepts<Q>,
    {
        self.call(M::request(request)).map(M::reply)
    }
}

impl<M: Service> Requester<M> for Clerk<M> {
    fn call(&self, request: M::Request) -> Result<M::Reply, CallError> {
        Clerk::call(self, request)
    }
}

impl<M: Service, F: Fn(M::Request) -> Result<M::Reply, CallError>> Requester<M> for F {
    fn call(&self, request: M::Request) -> Result<M::Reply, CallError> {
        self(request)
    }
}
