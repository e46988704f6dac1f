//! Requests of several kinds, each with the type of its reply.
//!
//! All log entries have one type. A machine with several kinds of requests therefore needs an enum
//! of requests and an enum of replies. With enums written by hand, each caller must handle replies
//! of the wrong kind, although these cannot occur. [`requests!`](crate::requests) writes both enums
//! and connects each request with its reply type.

use crate::state_machine::StateMachine;

/// One kind of request to the machine `M`.
pub trait Request<M>: Send + 'static {
    type Reply: Send + 'static;

    /// Executes the request. The rules of [`StateMachine::do_op`] hold.
    fn execute(self, machine: &mut M) -> Self::Reply;
}

/// A request that does not change the machine. It can be answered without a log entry, by
/// [`Rsm::serve_read`](crate::Rsm::serve_read). The queries of a clerk do not use this trait.
pub trait Query<M>: Request<M> {
    /// Returns the reply that [`execute`](Request::execute) would give.
    fn look(&self, machine: &M) -> Self::Reply;
}

/// The machine accepts requests of type `Q`. [`requests!`](crate::requests) implements it.
pub trait Accepts<Q: Request<Self>>: StateMachine + Sized {
    /// Wraps a request of this kind in the machine's enum of requests.
    fn request(request: Q) -> Self::Request;

    /// Unwraps the reply to such a request. Panics if it is the reply to another kind.
    fn reply(reply: Self::Reply) -> Q::Reply;
}

/// Implements [`StateMachine`] for a type, given a list of its kinds of request.
///
/// ```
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
///         counter.0 += self.0;
///         counter.0
///     }
/// }
///
/// #[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
/// struct IsZero;
///
/// impl rsm::typed::Request<Counter> for IsZero {
///     type Reply = bool;
///     fn execute(self, counter: &mut Counter) -> bool {
///         counter.0 == 0
///     }
/// }
///
/// rsm::requests! {
///     /// The log entries.
///     enum Request for Counter => Reply {
///         /// Adds to the counter.
///         Add(Add),
///         /// Reads it.
///         IsZero(IsZero),
///     }
/// }
///
/// use rsm::StateMachine as _;
/// let mut counter = Counter::default();
/// assert_eq!(counter.do_op(Request::Add(Add(2))), Reply::Add(2));
/// assert_eq!(counter.do_op(Request::IsZero(IsZero)), Reply::IsZero(false));
/// ```
///
/// Further items of [`StateMachine`] may follow the enum, in a block `impl { … }`.
///
/// Attributes before the name of the replies apply to their enum. A service with sessions stores
/// its replies and sends them to clerks, so it needs serde's traits there:
///
/// ```text
/// enum Request for Counter => #[derive(Serialize, Deserialize)] Reply { … }
/// ```
#[macro_export]
macro_rules! requests {
    (
        $(#[$meta:meta])*
        $vis:vis enum $request:ident for $machine:ty => $(#[$reply_meta:meta])* $reply:ident {
            $($(#[$doc:meta])* $kind:ident($args:ty)),+ $(,)?
        }
        $(impl { $($item:tt)* })?
    ) => {
        $(#[$meta])*
        #[derive(Clone, PartialEq, Debug, ::serde::Serialize, ::serde::Deserialize)]
        $vis enum $request {
            $($(#[$doc])* $kind($args)),+
        }

        /// The replies to the requests, each under the name of its request.
        #[derive(Clone, PartialEq, Debug)]
        $(#[$reply_meta])*
        $vis enum $reply {
            $($(#[$doc])* $kind(<$args as $crate::typed::Request<$machine>>::Reply)),+
        }

        impl $crate::StateMachine for $machine {
            type Request = $request;
            type Reply = $reply;

            $($($item)*)?

            fn do_op(&mut self, request: $request) -> $reply {
                match request {
                    $($request::$kind(args) => {
                        $reply::$kind($crate::typed::Request::execute(args, self))
                    })+
                }
            }
        }

        $(
            impl $crate::typed::Accepts<$args> for $machine {
                fn request(request: $args) -> $request {
                    $request::$kind(request)
                }

                #[allow(unreachable_patterns)]
                fn reply(reply: $reply) -> <$args as $crate::typed::Request<$machine>>::Reply {
                    match reply {
                        $reply::$kind(reply) => reply,
                        _ => unreachable!("do_op gives each request the reply of its kind"),
                    }
                }
            }
        )+
    };
}
