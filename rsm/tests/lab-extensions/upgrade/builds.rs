//! The builds of a machine that adds up numbers: three that can follow each other, and four that
//! must refuse the data of the last of those.
//!
//! Each build is a module of its own, so that its types can have the same names as in the others.
//! A build that *announces* writes a log entry when it activates a new release.

use rsm::StateMachine;
use serde::{Deserialize, Serialize};

/// Defines a module with one build of the machine. `request` adds a variant to its requests, and
/// `counter` adds a field that counts the additions.
macro_rules! build {
    (
        $build:ident, version: $version:expr, announces: $announces:expr
        $(, request: $variant:ident)? $(, counter: $field:ident as $type:ty)?
    ) => {
        pub mod $build {
            use super::*;

            #[derive(Serialize, Deserialize)]
            pub enum Request { Add(u64), $($variant)? }

            #[derive(Default, Serialize, Deserialize)]
            pub struct Sum { pub sum: u64, $(#[serde(default)] pub $field: $type)? }

            impl StateMachine for Sum {
                type Request = Request;
                type Reply = u64;
                const VERSION: u32 = $version;
                const ANNOUNCES: bool = $announces;

                #[allow(irrefutable_let_patterns, reason = "some builds have no other request")]
                fn do_op(&mut self, request: Request) -> u64 {
                    if let Request::Add(amount) = request {
                        self.sum += amount;
                        $(self.$field += 1;)?
                    }
                    self.sum
                }
            }
        }
    };
}

build!(first, version: 0, announces: false);
build!(announcing, version: 0, announces: true);
build!(second, version: 1, announces: true, request: Read, counter: additions as u64);

// Later builds, each of which lacks a part of the second one by mistake.
build!(without_request, version: 1, announces: true, counter: additions as u64);
build!(without_field, version: 1, announces: true, request: Read);
build!(with_other_field, version: 1, announces: true, request: Read, counter: additions as i8);
build!(with_lower_version, version: 0, announces: true, request: Read, counter: additions as u64);

/// Selects one of the modules above.
#[derive(Clone, Copy, Debug)]
pub enum Build {
    First,
    Announcing,
    Second,
    WithoutRequest,
    WithoutField,
    WithOtherField,
    WithLowerVersion,
}
