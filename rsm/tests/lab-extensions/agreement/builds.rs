//! Builds of a counter. Each is a module with the same names of types, as in a real upgrade.
#![expect(clippy::disallowed_types, reason = "the order of hash tables is the subject")]

use std::collections::{BTreeSet, HashMap, HashSet};

use labgob_json::Json;
use rsm::StateMachine;
use rsm::exactly_once::Service;
use rsm::queries::Queries;
use rsm::timed::{LogTime, Timed};
use serde::{Deserialize, Serialize};

/// A build whose default request adds 1 to its count.
pub trait Build: Timed<Query = (), Answer = u64, Request: Default> + Default {}

/// Defines a build in a module. Its reply is computed from the state after the request. `types`
/// are definitions for the reply, `new request` adds a variant to the requests, and `new field`
/// adds a second count to the state.
macro_rules! build {
    (
        $(#[$doc:meta])*
        $module:ident: |$state:ident| -> $reply_type:ty $reply:block
        $(types { $($definition:item)* })?
        $(new request $request:ident)?
        $(, new field $field:ident)?
    ) => {
        $(#[$doc])*
        pub mod $module {
            use super::*;

            $($(#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)] $definition)*)?

            #[derive(Clone, Default, Serialize, Deserialize)]
            pub enum Request {
                #[default]
                Add,
                $($request,)?
            }

            #[derive(Default, Serialize, Deserialize)]
            pub struct Counter {
                pub count: u64,
                $(#[serde(default)] $field: u64,)?
            }

            impl StateMachine for Counter {
                type Request = Request;
                type Reply = $reply_type;

                fn do_op(&mut self, _: Request) -> $reply_type {
                    self.count += 1;
                    $(self.$field += 1;)?
                    let $state = &*self;
                    $reply
                }
            }

            impl Service for Counter {
                const NAME: &'static str = "Counter";
            }

            impl Queries for Counter {
                type Query = ();
                type Answer = u64;

                fn query(&self, (): &()) -> Option<u64> {
                    Some(self.count)
                }
            }

            impl Timed for Counter {
                fn advance(&mut self, _: LogTime) {}

                fn next_deadline(&self) -> Option<LogTime> {
                    None
                }
            }

            impl Build for Counter {}
        }
    };
}

/// A text that rejects all made-up values, so that a fingerprint cannot see the types behind it.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(try_from = "String")]
pub struct Id(String);

impl TryFrom<String> for Id {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Id, &'static str> {
        if text.starts_with("item-") { Ok(Id(text)) } else { Err("no id") }
    }
}

fn id() -> Id {
    Id("item-1".to_owned())
}

/// Stands for processors and libraries that differ in the sign of a NaN and in a last digit.
fn wobble(value: f64) -> (f64, f64) {
    let bit = labrt::random_u64() % 2;
    (f64::from_bits(f64::NAN.to_bits() | bit << 63), f64::from_bits(value.to_bits() ^ bit))
}

fn table(count: u64) -> HashMap<String, u64> {
    (0..6).map(|key| (key.to_string(), count + key)).collect()
}

build!(plain: |state| -> u64 { state.count });
build!(plain_edited: |state| -> u64 { state.count + 100 });

build!(tables: |state| -> (HashMap<String, u64>, HashSet<u64>) {
    (table(state.count), (0..6).collect())
});
build!(json: |state| -> Json<HashMap<String, u64>> { Json(table(state.count)) });
build!(floats: |state| -> (f64, f64) { wobble(state.count as f64) });
build!(hash_order: |state| -> Vec<u64> { table(state.count).into_values().collect() });
build!(keys_in_text: |state| -> String { format!("one of {:?}", table(state.count).keys()) });
build!(random_text: |_state| -> String { labrt::random_u64().to_string() });

build!(typo: |state| -> (u64, String) { (state.count, "not enuogh".to_owned()) });
build!(reworded: |state| -> (u64, String) { (state.count, "too few".to_owned()) });
build!(reworded_edited: |state| -> (u64, String) { (state.count + 1, "too few".to_owned()) });

build!(list: |state| -> Vec<u64> { vec![0, state.count] });
build!(set: |state| -> BTreeSet<u64> { BTreeSet::from([0, state.count]) });

build! {
    one_field: |state| -> Reply { Reply { count: state.count } }
    types { pub struct Reply { count: u64 } }
}
build! {
    one_field_edited: |state| -> Reply { Reply { count: state.count + 1 } }
    types { pub struct Reply { count: u64 } }
}
build! {
    two_fields: |state| -> Reply { Reply { count: state.count, twice: 2 * state.count } }
    types { pub struct Reply { count: u64, #[serde(default)] twice: u64 } }
}
build! {
    /// Its servers disagree on `sold` until the release is activated.
    sales: |state| -> Reply { Reply { count: state.count, sold: state.sold } }
    types { pub struct Reply { count: u64, #[serde(default)] sold: u64 } },
    new field sold
}
build! {
    sales_with_request: |state| -> Reply { Reply { count: state.count, sold: state.sold } }
    types { pub struct Reply { count: u64, #[serde(default)] sold: u64 } }
    new request Sold,
    new field sold
}

build! {
    one_variant: |state| -> Reply { Reply::Count { count: state.count } }
    types { pub enum Reply { Count { count: u64 } } }
}
build! {
    two_variants: |state| -> Reply { Reply::Count { count: state.count } }
    types { pub enum Reply { Count { count: u64 }, Other { why: String } } }
    new request Other
}
build! {
    two_variants_edited: |state| -> Reply { Reply::Count { count: state.count + 1 } }
    types { pub enum Reply { Count { count: u64 }, Other { why: String } } }
    new request Other
}

build! {
    short_item: |state| -> Vec<(Id, Item)> { vec![(id(), Item { count: state.count })] }
    types { pub struct Item { count: u64 } }
}
build! {
    long_item: |state| -> Vec<(Id, Item)> { vec![(id(), Item { count: state.count, more: 7 })] }
    types { pub struct Item { count: u64, #[serde(default)] more: u64 } }
}
