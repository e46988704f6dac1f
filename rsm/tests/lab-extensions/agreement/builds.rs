//! Builds of a counter. Their types have the same names, as in a real upgrade.
//!
//! [`Old`] and [`New`] have equal definitions, and a [`Style`] says how they reply. The builds in
//! the modules below them differ in their definitions.
#![expect(clippy::disallowed_types, reason = "the order of hash tables is the subject")]

use std::collections::{BTreeSet, HashMap, HashSet};
use std::marker::PhantomData;

use labgob_json::Json;
use rsm::StateMachine;
use rsm::exactly_once::{Saved, Server, Service};
use rsm::queries::Queries;
use serde::{Deserialize, Serialize};

/// A build whose default request adds 1 to its count.
pub trait Build: Service<Request: Default> + Clone {
    fn services(server: &Server<Self>) -> [labrpc::Service; 2] {
        server.services()
    }
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub enum Request {
    #[default]
    Add,
}

/// The requests of a build that has added one.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(rename = "Request")]
pub enum GrownRequest {
    #[default]
    Add,
    Other,
}

// ---- Builds with equal definitions ----

/// The kind of replies that a group gives, and how those of [`New`] differ from those of [`Old`].
#[derive(Clone, Copy, Serialize, Deserialize)]
pub enum Style {
    /// The count, to which the new build adds 100.
    Edited,
    Tables,
    TableInJson,
    Floats,
    /// A list, which is a set in the new build.
    Numbers,
    /// A list in the order of a hash table.
    HashOrder,
    KeysInText,
    RandomText,
    /// The count, and a text that the new build rewords.
    Reworded,
    /// The same, but the new build also adds 1 to the count.
    RewordedAndEdited,
}

#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum Reply<List> {
    Count { count: u64 },
    CountAndText(u64, String),
    Floats(f64, f64),
    Numbers(List),
    Tables(HashMap<String, u64>, HashSet<u64>),
    Text(String),
    Json(Json<HashMap<String, u64>>),
}

#[derive(Clone, Serialize, Deserialize)]
pub struct Counter<List, const IS_NEW: bool> {
    count: u64,
    style: Style,
    list: PhantomData<List>,
}

pub type Old = Counter<Vec<u64>, false>;
pub type New = Counter<BTreeSet<u64>, true>;

/// A collection of numbers in a reply.
pub trait Numbers: Saved + FromIterator<u64> + Send + 'static {}
impl Numbers for Vec<u64> {}
impl Numbers for BTreeSet<u64> {}

impl<List, const IS_NEW: bool> Counter<List, IS_NEW> {
    pub fn new(style: Style) -> Self {
        Counter { count: 0, style, list: PhantomData }
    }
}

impl<List: Numbers, const IS_NEW: bool> StateMachine for Counter<List, IS_NEW> {
    type Request = Request;
    type Reply = Reply<List>;

    fn do_op(&mut self, _: Request) -> Reply<List> {
        self.count += 1;
        let count = self.count;
        let edited_by = |amount| if IS_NEW { count + amount } else { count };
        let wording = if IS_NEW { "too few" } else { "not enuogh" };

        match self.style {
            Style::Edited => Reply::Count { count: edited_by(100) },
            Style::Tables => Reply::Tables(table(count), (0..6).collect()),
            Style::TableInJson => Reply::Json(Json(table(count))),
            Style::Floats => Reply::Floats(wobbling_nan(), wobble(count as f64)),
            Style::Numbers => Reply::Numbers(List::from_iter([0, count])),
            Style::HashOrder => Reply::Numbers(table(count).into_values().collect()),
            Style::KeysInText => Reply::Text(format!("one of {:?}", table(count).keys())),
            Style::RandomText => Reply::Text(labrt::random_u64().to_string()),
            Style::Reworded => Reply::CountAndText(count, wording.to_owned()),
            Style::RewordedAndEdited => Reply::CountAndText(edited_by(1), wording.to_owned()),
        }
    }
}

impl<List: Numbers, const IS_NEW: bool> Service for Counter<List, IS_NEW> {
    const NAME: &'static str = "Counter";
}

impl<List: Numbers, const IS_NEW: bool> Queries for Counter<List, IS_NEW> {
    type Query = ();
    type Answer = u64;

    fn query(&self, (): &()) -> Option<u64> {
        Some(self.count)
    }
}

impl<List: Numbers, const IS_NEW: bool> Build for Counter<List, IS_NEW> {
    fn services(server: &Server<Self>) -> [labrpc::Service; 2] {
        server.services_with_queries()
    }
}

/// Stands for processors that differ in the sign of a NaN.
fn wobbling_nan() -> f64 {
    if labrt::random_bool(0.5) { f64::NAN } else { -f64::NAN }
}

/// Stands for libraries that differ in the last digit of a result.
fn wobble(value: f64) -> f64 {
    if labrt::random_bool(0.5) { value } else { value.next_up() }
}

fn table(count: u64) -> HashMap<String, u64> {
    (0..6).map(|key| (key.to_string(), count + key)).collect()
}

// ---- Builds whose definitions grow ----

/// Defines a build in a module. Its reply is computed from the state after the request. `types`
/// are definitions for the reply, and `new field` adds a second count to the state.
macro_rules! build {
    (
        $(#[$doc:meta])*
        $module:ident: |$state:ident, $request:ident| -> $reply_type:ty $reply:block
        $(types { $($definition:item)* })?
        $(new field $field:ident)?
    ) => {
        $(#[$doc])*
        pub mod $module {
            use super::*;

            $($(#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)] $definition)*)?

            #[derive(Clone, Default, Serialize, Deserialize)]
            pub struct Counter {
                pub count: u64,
                /// Only [`two_variants`] adds this to its replies, which makes it an edited build.
                pub bonus: u64,
                $(#[serde(default)] pub $field: u64,)?
            }

            impl StateMachine for Counter {
                type Request = $request;
                type Reply = $reply_type;

                fn do_op(&mut self, _: $request) -> $reply_type {
                    self.count += 1;
                    $(self.$field += 1;)?
                    let $state = &*self;
                    $reply
                }
            }

            impl Service for Counter {
                const NAME: &'static str = "Counter";
            }

            impl Build for Counter {}
        }
    };
}

build! {
    /// The predecessor of the next four builds.
    first: |state, Request| -> Reply { Reply::Total(Total { count: state.count }) }
    types {
        pub enum Reply { Total(Total) }
        pub struct Total { count: u64 }
    }
}
build! {
    two_fields: |state, Request| -> Reply {
        Reply::Total(Total { count: state.count, more: 2 * state.count })
    }
    types {
        pub enum Reply { Total(Total) }
        pub struct Total { pub count: u64, #[serde(default)] pub more: u64 }
    }
}
build! {
    /// Its servers disagree on `sold` until the release is activated.
    sales: |state, Request| -> two_fields::Reply {
        two_fields::Reply::Total(two_fields::Total { count: state.count, more: state.sold })
    }
    new field sold
}
build! {
    sales_with_request: |state, GrownRequest| -> two_fields::Reply {
        two_fields::Reply::Total(two_fields::Total { count: state.count, more: state.sold })
    }
    new field sold
}
build! {
    two_variants: |state, GrownRequest| -> Reply {
        Reply::Total(Total { count: state.count + state.bonus })
    }
    types {
        pub enum Reply { Total(Total), Other { why: String } }
        pub struct Total { count: u64 }
    }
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

build! {
    short_item: |state, Request| -> Vec<(Id, Item)> { vec![(id(), Item { count: state.count })] }
    types { pub struct Item { count: u64 } }
}
build! {
    long_item: |state, Request| -> Vec<(Id, Item)> {
        vec![(id(), Item { count: state.count, more: 7 })]
    }
    types { pub struct Item { count: u64, #[serde(default)] more: u64 } }
}
