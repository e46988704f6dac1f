//! Several builds of a service that sells seats, up to a capacity that its `main` has set.
//!
//! A request asks for some seats, and the reply is the number that has been sold in total. The
//! builds differ only in what they store. All are named "Sum", because the fixture expects that.

use std::collections::{HashMap, HashSet};

use rsm::StateMachine;
use rsm::exactly_once::Service;
use serde::{Deserialize, Serialize};

/// Defines one build of a machine that sells seats. All builds must give it the same name.
macro_rules! build {
    ($module:ident, version: $version:literal $(, new_field: $new_field:ident)?) => {
        pub mod $module {
            use super::{Deserialize, HashMap, HashSet, Serialize, Service, StateMachine};

            #[derive(Default, Serialize, Deserialize)]
            pub struct Seats {
                pub capacity: u64,
                /// Further capacity that no snapshot contains, so the servers must reset it.
                #[serde(skip)]
                pub unstored_capacity: u64,
                pub sold: u64,
                /// Hash tables make the bytes of equal states differ.
                pub prices: HashMap<u64, HashSet<u64>>,
                pub upgrades: u64,
                $(#[serde(default)] pub $new_field: u64,)?
            }

            impl StateMachine for Seats {
                type Request = (u64, String);
                type Reply = u64;
                const VERSION: u32 = $version;

                fn do_op(&mut self, (seats, _): (u64, String)) -> u64 {
                    if self.sold + seats <= self.capacity + self.unstored_capacity {
                        self.sold += seats;
                    }
                    self.sold
                }

                fn upgraded(&mut self, _: std::ops::RangeInclusive<u32>) {
                    self.upgrades += 1;
                }
            }

            impl Service for Seats {
                const NAME: &'static str = "Sum";
            }
        }
    };
}

build!(first, version: 0);
build!(versioned, version: 1);
build!(grown, version: 0, new_field: fee);

/// Has a hand-written snapshot that lists no stored values.
pub struct ByHand(pub first::Seats);

impl rsm::Snapshot for ByHand {
    fn snapshot(&self) -> Vec<u8> {
        self.0.snapshot()
    }

    fn restore(&mut self, snapshot: &[u8]) -> Result<(), rsm::RestoreError> {
        self.0.restore(snapshot)
    }

    fn definitions() -> Vec<labgob::Description> {
        first::Seats::definitions()
    }
}

impl StateMachine for ByHand {
    type Request = (u64, String);
    type Reply = u64;

    fn do_op(&mut self, request: (u64, String)) -> u64 {
        self.0.do_op(request)
    }
}

impl Service for ByHand {
    const NAME: &'static str = "Sum";
}

/// Each call returns the same tables in another order.
pub fn prices() -> HashMap<u64, HashSet<u64>> {
    (0..8).map(|row| (row, (row..row + 8).collect())).collect()
}

/// The initial state of the first build, with a capacity that is stored.
pub fn seats(capacity: u64) -> first::Seats {
    first::Seats { capacity, prices: prices(), ..Default::default() }
}
