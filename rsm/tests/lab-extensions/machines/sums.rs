//! The builds of a machine that adds up numbers: three that can follow each other, and four that
//! must refuse the data of the last of those.
//!
//! Each build is a module of its own, so that its types can have the same names as in the others.
//! A build that *announces* writes a log entry when it activates a new release.

use rsm::StateMachine;
use serde::{Deserialize, Serialize};

/// A request of any build. The reply to each is the sum after it.
trait AnyRequest {
    fn amount(self) -> Option<u64>;
}

#[derive(Serialize, Deserialize)]
pub enum Request {
    Add(u64),
}

impl AnyRequest for Request {
    fn amount(self) -> Option<u64> {
        let Request::Add(amount) = self;
        Some(amount)
    }
}

/// The requests from the second build on.
#[derive(Serialize, Deserialize)]
#[serde(rename = "Request")]
pub enum GrownRequest {
    Add(u64),
    Read,
}

impl AnyRequest for GrownRequest {
    fn amount(self) -> Option<u64> {
        match self {
            GrownRequest::Add(amount) => Some(amount),
            GrownRequest::Read => None,
        }
    }
}

/// Defines a module with one build. `counter` adds a field that counts the additions.
macro_rules! build {
    (
        $build:ident, version: $version:expr, announces: $announces:expr, $request:ident
        $(, counter: $field:ident as $type:ty)?
    ) => {
        pub mod $build {
            use super::*;

            #[derive(Default, Serialize, Deserialize)]
            pub struct Sum { pub sum: u64, $(#[serde(default)] pub $field: $type)? }

            impl StateMachine for Sum {
                type Request = $request;
                type Reply = u64;
                const VERSION: u32 = $version;
                const ANNOUNCES: bool = $announces;

                fn do_op(&mut self, request: $request) -> u64 {
                    if let Some(amount) = request.amount() {
                        self.sum += amount;
                        $(self.$field += 1;)?
                    }
                    self.sum
                }
            }

            impl AnySum for Sum {
                fn sum(&self) -> u64 {
                    self.sum
                }
            }
        }
    };
}

/// The machine of any build.
pub trait AnySum: StateMachine<Reply = u64> + Default {
    fn sum(&self) -> u64;
}

build!(first, version: 0, announces: false, Request);
build!(announcing, version: 0, announces: true, Request);
build!(second, version: 1, announces: true, GrownRequest, counter: additions as u64);

// Later builds, each of which lacks a part of the second one by mistake.
build!(without_request, version: 1, announces: true, Request, counter: additions as u64);
build!(without_field, version: 1, announces: true, GrownRequest);
build!(with_other_field, version: 1, announces: true, GrownRequest, counter: additions as i8);
build!(with_lower_version, version: 0, announces: true, GrownRequest, counter: additions as u64);
