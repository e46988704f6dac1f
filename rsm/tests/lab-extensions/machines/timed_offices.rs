//! An old and a new build of a ticket office, which answers each request with the next number, and
//! a query with the time according to its log. They differ only in the request `New`.

use rsm::StateMachine;
use rsm::exactly_once::Service;
use rsm::queries::Queries;
use rsm::timed::{LogTime, Timed};
use serde::{Deserialize, Serialize};

/// Defines a module with one build, which knows the request `Old` and the given further ones.
macro_rules! build {
    ($build:ident, further_requests: [$($variant:ident)*]) => {
        pub mod $build {
            use super::*;

            #[derive(Clone, Serialize, Deserialize)]
            pub enum Request { Old, $($variant),* }

            #[derive(Default, Serialize, Deserialize)]
            pub struct Office { pub tickets: u64, pub now: LogTime }

            impl StateMachine for Office {
                type Request = Request;
                type Reply = u64;

                fn do_op(&mut self, _: Request) -> u64 {
                    self.tickets += 1;
                    self.tickets
                }
            }

            impl Service for Office {
                const NAME: &'static str = "Office";
            }

            impl Queries for Office {
                type Query = ();
                type Answer = LogTime;

                fn query(&self, (): &()) -> Option<LogTime> {
                    Some(self.now)
                }
            }

            impl Timed for Office {
                fn advance(&mut self, now: LogTime) {
                    self.now = now;
                }

                fn next_deadline(&self) -> Option<LogTime> {
                    None
                }
            }
        }
    };
}

build!(old, further_requests: []);
build!(new, further_requests: [New]);
