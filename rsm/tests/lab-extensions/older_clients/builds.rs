//! Builds of a cloakroom, which hands out numbered tickets until it has none left.

use rsm::exactly_once::Service;
use rsm::queries::Queries;
use rsm::timed::{LogTime, Timed};
use serde::{Deserialize, Serialize};

/// The number of tickets.
pub const CAPACITY: u64 = 40;

/// Defines a module with one build, whose types have the given further parts at their ends.
/// `$refusal` is the reply to [`Deposit`](old::Deposit) once the room is full.
macro_rules! build {
    (
        $build:ident,
        ticket_fields: [$($ticket_field:ident)*],
        deposit_fields: [$($deposit_field:ident)*],
        problems: [$($problem:ident)*],
        requests: [$($request:ident)*],
        refusal: $refusal:ident $(,)?
    ) => {
        pub mod $build {
            use super::*;

            #[derive(Default, Serialize, Deserialize)]
            pub struct Room { tickets: u64 }

            #[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
            pub struct Ticket {
                pub number: u64,
                pub label: String,
                $(#[serde(default)] pub $ticket_field: u64,)*
            }

            #[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
            pub enum Problem { Closed, $($problem),* }

            #[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
            pub struct Deposit {
                pub label: String,
                $(#[serde(default)] pub $deposit_field: u64,)*
            }

            impl rsm::typed::Request<Room> for Deposit {
                type Reply = Result<Ticket, Problem>;

                fn execute(self, room: &mut Room) -> Self::Reply {
                    room.tickets += 1;
                    room.last_ticket(self.label)
                }
            }

            $(
                #[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
                pub struct $request;

                impl rsm::typed::Request<Room> for $request {
                    type Reply = u64;

                    fn execute(self, room: &mut Room) -> u64 {
                        room.tickets
                    }
                }
            )*

            rsm::requests! {
                pub enum Request for Room => #[derive(Serialize, Deserialize)] Reply {
                    Deposit(Deposit),
                    $($request($request),)*
                }
            }

            impl Room {
                fn last_ticket(&self, label: String) -> Result<Ticket, Problem> {
                    if self.tickets > CAPACITY {
                        return Err(Problem::$refusal);
                    }
                    Ok(Ticket { number: self.tickets, label, $($ticket_field: 7,)* })
                }
            }

            impl Service for Room {
                const NAME: &'static str = "Room";
            }

            impl Queries for Room {
                /// The least number of tickets for which there is an answer.
                type Query = u64;
                type Answer = Result<Ticket, Problem>;

                fn query(&self, least: &u64) -> Option<Self::Answer> {
                    (self.tickets >= *least).then(|| self.last_ticket(String::new()))
                }
            }

            impl Timed for Room {
                fn advance(&mut self, _: LogTime) {}

                fn next_deadline(&self) -> Option<LogTime> {
                    None
                }
            }

            /// The RPC of a server without sessions. Its reply is `None` unless the server leads.
            pub struct PlainDeposit;

            impl labrpc::Method for PlainDeposit {
                const SERVICE: &'static str = "Room";
                const METHOD: &'static str = "Deposit";
                type Args = Deposit;
                type Reply = Option<Result<Ticket, Problem>>;
            }
        }
    };
}

build!(old, ticket_fields: [], deposit_fields: [], problems: [], requests: [], refusal: Closed);

// Its requests equal the old ones, so nothing in them shows which build a client has.
build!(
    longer_replies,
    ticket_fields: [hook],
    deposit_fields: [],
    problems: [Full],
    requests: [],
    refusal: Full,
);

build!(
    more_requests,
    ticket_fields: [],
    deposit_fields: [tip],
    problems: [Full],
    requests: [Count],
    refusal: Closed,
);
