//! Two builds of a machine whose state is a linked list, which becomes too deep to be stored.

use rsm::StateMachine;
use rsm::exactly_once::Service;
use serde::{Deserialize, Serialize};

/// A number of links at which a chain exceeds labgob's limit for nested values.
pub const TOO_DEEP: usize = 300;

/// A build of a machine whose state gains a level with each request.
macro_rules! chain_build {
    ($build:ident, version: $version:expr, new_fields: { $($field:tt)* }) => {
        pub mod $build {
            use super::*;

            #[derive(Default, Serialize, Deserialize)]
            pub struct Link(Option<Box<Link>>);

            #[derive(Default, Serialize, Deserialize)]
            pub struct Chain { first: Link, $($field)* }

            impl StateMachine for Chain {
                type Request = u64;
                /// The number of links.
                type Reply = usize;
                const VERSION: u32 = $version;

                fn do_op(&mut self, _: u64) -> usize {
                    self.first = Link(Some(Box::new(std::mem::take(&mut self.first))));
                    std::iter::successors(self.first.0.as_ref(), |link| link.0.as_ref()).count()
                }
            }

            impl Service for Chain {
                const NAME: &'static str = "Chain";
            }
        }
    };
}

chain_build!(first, version: 0, new_fields: {});
chain_build!(grown, version: 1, new_fields: { #[serde(default)] new: u8 });
