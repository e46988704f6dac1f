//! Successive builds of a ticket office, for the tests of rolling upgrades.
//!
//! Each build is a module of its own, so that its types can have the same names as in the others,
//! just as they would in successive versions of a program.

use std::ops::RangeInclusive;

use rsm::StateMachine;
use rsm::exactly_once::Service;
use serde::{Deserialize, Serialize};

/// The state of any build.
#[derive(Clone, PartialEq, Debug)]
pub struct State {
    /// The number of requests so far. Each gets the next number as its reply, or *ticket*.
    pub tickets: u64,
    /// Each version that `upgraded` has got, and the number of tickets before it.
    pub upgrades: Vec<(u32, u64)>,
    /// The fields that builds 1, 2 and 3 have added, as far as this build has them.
    pub counters: Vec<u64>,
}

/// The machine of any build.
pub trait AnyOffice: Service + Default {
    fn state(&self) -> State;
}

/// Defines the requests of one or more builds.
macro_rules! requests {
    ($name:ident: $($variant:ident)*) => {
        #[derive(Clone, Serialize, Deserialize)]
        #[serde(rename = "Request")]
        pub enum $name { $($variant),* }
    };
}

requests!(OneRequest: Old);
requests!(TwoRequests: Old Third);
requests!(ThreeRequests: Old Third Fourth);

/// A build of a machine that answers every request with the next number. Each further field counts
/// requests, so it shows when it was reset.
macro_rules! build {
    (
        $build:ident, version: $version:expr, requests: $request:ident, fields: [$($field:ident)*]
    ) => {
        pub mod $build {
            use super::*;

            pub use super::$request as Request;

            #[derive(Clone, Default, Serialize, Deserialize)]
            pub struct Office {
                tickets: u64,
                /// Each version that `upgraded` has got, with the number of tickets before it.
                upgrades: Vec<(u32, u64)>,
                $(#[serde(default)] $field: u64,)*
            }

            impl StateMachine for Office {
                type Request = Request;
                type Reply = u64;
                const VERSION: u32 = $version;

                fn do_op(&mut self, _: Request) -> u64 {
                    $(self.$field += 1;)*
                    self.tickets += 1;
                    self.tickets
                }

                fn upgraded(&mut self, versions: RangeInclusive<u32>) {
                    self.upgrades.extend(versions.map(|version| (version, self.tickets)));
                }

                /// Covers both ways of taking a snapshot: from a copy, and in place.
                fn copy_to_save(&self) -> Option<Office> {
                    self.tickets.is_multiple_of(2).then(|| self.clone())
                }

                fn discard(&mut self) {
                    *self = Office::default();
                }
            }

            impl Service for Office {
                const NAME: &'static str = "Office";
            }

            impl AnyOffice for Office {
                fn state(&self) -> State {
                    let counters = vec![$(self.$field),*];
                    State { tickets: self.tickets, upgrades: self.upgrades.clone(), counters }
                }
            }
        }
    };
}

build!(build_0, version: 0, requests: OneRequest, fields: []);
// Build 1 has a new version, but no new request.
build!(build_1, version: 1, requests: OneRequest, fields: [a]);
// Build 2 has a new version, and adds a request.
build!(build_2, version: 2, requests: TwoRequests, fields: [a b]);
// Build 3 adds another request, and keeps the version.
build!(build_3, version: 2, requests: ThreeRequests, fields: [a b c]);

// Another successor of build 0, which differs from it only in a field.
build!(same_version, version: 0, requests: OneRequest, fields: [a]);
