//! Two builds of one program, each of which wraps the service's own machine `M`.
//!
//! Their types have the same names, so labgob takes those in [`after`] for grown definitions of
//! those in [`before`]. The new build adds a request and its reply, a field in the old reply, and
//! two fields in the state.

use std::ops::RangeInclusive;

use rsm::StateMachine;
use rsm::exactly_once::Service;
use rsm::queries::Queries;
use rsm::timed::{LogTime, Timed};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// A service whose upgrade can be tested: its state is a serde type, and can be compared.
pub trait Upgradable: Service + PartialEq + Serialize + DeserializeOwned {}

impl<M: Service + PartialEq + Serialize + DeserializeOwned> Upgradable for M {}

/// Implements the traits in which the two builds do not differ.
macro_rules! implement_service {
    () => {
        impl<M: Upgradable> Service for Machine<M> {
            const NAME: &'static str = "Upgraded";
        }

        impl<M: Upgradable> Queries for Machine<M> {
            type Query = ();
            type Answer = ();

            fn query(&self, (): &()) -> Option<()> {
                None
            }
        }

        impl<M: Upgradable + Timed> Timed for Machine<M> {
            fn advance(&mut self, now: LogTime) {
                self.own.advance(now);
            }

            fn next_deadline(&self) -> Option<LogTime> {
                self.own.next_deadline()
            }
        }
    };
}

/// The old build. It has the service's own version, whose behaviour the model describes.
pub(super) mod before {
    use super::*;

    #[derive(Clone, Serialize, Deserialize)]
    pub(crate) enum Input<Q> {
        /// A request of the service's own machine.
        Own(Q),
    }

    #[derive(Clone, PartialEq, Serialize, Deserialize)]
    pub(crate) enum Output<R> {
        Own { reply: R },
    }

    #[derive(Serialize, Deserialize)]
    pub(crate) struct Machine<M> {
        own: M,
    }

    impl<M> Machine<M> {
        pub(crate) fn new(own: M) -> Machine<M> {
            Machine { own }
        }
    }

    impl<M: Upgradable> StateMachine for Machine<M> {
        type Request = Input<M::Request>;
        type Reply = Output<M::Reply>;

        const VERSION: u32 = M::VERSION;

        fn upgraded(&mut self, versions: RangeInclusive<u32>) {
            self.own.upgraded(versions);
        }

        fn do_op(&mut self, Input::Own(request): Self::Request) -> Self::Reply {
            Output::Own { reply: self.own.do_op(request) }
        }
    }

    implement_service!();
}

/// The new build.
pub(super) mod after {
    use std::collections::BTreeMap;

    use labrt::Mutex;
    use rsm::Snapshot as _;

    use super::*;

    #[derive(Clone, Serialize, Deserialize)]
    pub(crate) enum Input<Q> {
        /// A request of the service's own machine.
        Own(Q),
        /// A request that the old build does not know, and that has no effect.
        New,
    }

    #[derive(Clone, PartialEq, Serialize, Deserialize)]
    pub(crate) enum Output<R> {
        Own {
            reply: R,
            /// Always 0. If labgob cannot see all of the service's requests, old clients are
            /// refused any other value, because they might write it back.
            #[serde(default)]
            added: u8,
        },
        New,
    }

    #[derive(PartialEq, Serialize, Deserialize)]
    pub(crate) struct Machine<M> {
        own: M,
        /// The number of `Own` requests that this build has counted.
        #[serde(default)]
        requests: u64,
        /// This becomes true once all servers have this build.
        #[serde(default)]
        is_upgraded: bool,
    }

    impl<M> Machine<M> {
        pub(crate) fn new(own: M) -> Machine<M> {
            Machine { own, requests: 0, is_upgraded: false }
        }
    }

    impl<M: Upgradable> StateMachine for Machine<M> {
        type Request = Input<M::Request>;
        type Reply = Output<M::Reply>;

        const VERSION: u32 = M::VERSION + 1;

        /// The service's own machine gets those of the versions that it knows. At this build's
        /// activation that is none, so the tests fail if an unrelated version repeats or undoes one
        /// of its steps.
        fn upgraded(&mut self, versions: RangeInclusive<u32>) {
            self.own.upgraded(*versions.start()..=M::VERSION.min(*versions.end()));
            if versions.contains(&Self::VERSION) {
                self.is_upgraded = true;
            }
        }

        fn do_op(&mut self, input: Self::Request) -> Self::Reply {
            let Input::Own(request) = input else { return Output::New };
            let reply = self.own.do_op(request);
            self.requests += 1;
            if self.is_upgraded {
                self.check_state();
            }
            Output::Own { reply, added: 0 }
        }
    }

    implement_service!();

    /// The state after each request since the upgrade, on the first server that has executed it.
    #[derive(Default)]
    struct States {
        by_request_count: Mutex<BTreeMap<u64, Vec<u8>>>,
    }

    impl<M: Upgradable> Machine<M> {
        /// Checks that all servers have the same state after the same number of requests.
        fn check_state(&self) {
            let Some(states) = labrt::sim::local::<States>() else { return }; // on threads
            let state = self.snapshot();
            let mut states = states.by_request_count.lock();
            let first = states.entry(self.requests).or_insert_with(|| state.clone());

            // Equal states can have different snapshots, because a `HashMap` has no fixed order.
            let is_equal = *first == state || Self::restored(first) == Self::restored(&state);
            assert!(is_equal, "the states of two servers differ after {} requests", self.requests);
        }

        fn restored(snapshot: &[u8]) -> Machine<M> {
            labgob::decode_with_limit(snapshot, labgob::NO_LIMIT)
                .expect("the state can be read back")
        }
    }
}
