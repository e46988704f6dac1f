//! An old client reads a value and writes it back, as a mover does with a shard. The servers'
//! shards have gained savings, which that client cannot see and must not lose.

use std::assert_matches;
use std::collections::BTreeMap;

use labrpc::{NEVER, Servers, Unanswered};
use rsm::exactly_once::{CallError, Clerk, Service};
use rsm::queries::Queries;
use rsm::{Rsm, StateMachine};
use serde::{Deserialize, Serialize};
use tester::{Cluster, ClusterOptions, hosted};

use super::{new_clerk, start_with_queries};
use crate::seeds::for_seeds;
use crate::support::{GROUP_SIZE, new_client_ends, server_options};

/// The places between which a shard moves.
const SOURCE: u8 = 0;
const DESTINATION: u8 = 1;

const BALANCE: u64 = 100;
const SAVINGS: u64 = 700;

const LACKS_SAVINGS: &str =
    "`savings` of Shard does not exist in the older definition; upgrade the client";

/// Defines a module with one build of a bank, whose structs have the given further fields.
macro_rules! build {
    ($build:ident, shard: [$($shard_field:ident)*], search: [$($search_field:ident)*]) => {
        #[allow(dead_code, reason = "no test uses all parts of each build")]
        mod $build {
            use super::*;

            #[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
            pub struct Shard {
                pub balance: u64,
                $(#[serde(default)] pub $shard_field: u64,)*
            }

            /// Occurs in queries and in answers, but in no request.
            #[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
            pub struct Search {
                pub place: u8,
                $(#[serde(default)] pub $search_field: u64,)*
            }

            #[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
            pub enum Request { Fetch(u8), Install(u8, Shard), Delete(u8) }

            #[derive(Default, Serialize, Deserialize)]
            pub struct Bank { shards: BTreeMap<u8, Shard> }

            impl StateMachine for Bank {
                type Request = Request;
                type Reply = Option<Shard>;

                fn do_op(&mut self, request: Request) -> Option<Shard> {
                    match request {
                        Request::Fetch(place) => return self.shards.get(&place).cloned(),
                        Request::Install(place, shard) => self.shards.insert(place, shard),
                        Request::Delete(place) => self.shards.remove(&place),
                    };
                    None
                }
            }

            impl Service for Bank {
                const NAME: &'static str = "Bank";
            }

            impl Queries for Bank {
                type Query = Search;
                type Answer = (Search, Shard);

                fn query(&self, search: &Search) -> Option<(Search, Shard)> {
                    let shard = self.shards.get(&search.place)?.clone();
                    Some((Search { place: search.place, $($search_field: 7,)* }, shard))
                }
            }

            pub fn move_shard(clerk: &Clerk<Bank>) -> Result<(), CallError> {
                let shard = clerk.call(Request::Fetch(SOURCE))?.expect("the shard has not left");
                clerk.call(Request::Install(DESTINATION, shard))?;
                clerk.call(Request::Delete(SOURCE))?;
                Ok(())
            }

            /// The RPC with which a server of another group fetches a shard, to install it itself.
            pub struct Pull;

            impl labrpc::Method for Pull {
                const SERVICE: &'static str = "Bank";
                const METHOD: &'static str = "Pull";
                type Args = ();
                type Reply = Shard;
            }
        }
    };
}

build!(old, shard: [], search: []);
build!(new, shard: [savings], search: [steps]);

fn shard_with(savings: u64) -> new::Shard {
    new::Shard { balance: BALANCE, savings }
}

/// Starts new servers with a shard at [`SOURCE`].
fn start_bank(savings: u64) -> Cluster {
    let cluster = start_with_queries::<new::Bank>();
    let install = new::Request::Install(SOURCE, shard_with(savings));
    new_clerk::<new::Bank>(&cluster).call(install).unwrap();
    cluster
}

/// What a new client finds at the source and at the destination.
fn shards_of(cluster: &Cluster) -> [Option<new::Shard>; 2] {
    let clerk = new_clerk::<new::Bank>(cluster);
    [SOURCE, DESTINATION].map(|place| clerk.call(new::Request::Fetch(place)).unwrap())
}

/// Each mover asks for a conversion first, and then names its definition. Lost replies make it
/// retry, so many of its replies are those that its session remembers.
#[test]
fn an_old_mover_is_refused_and_a_new_one_finishes_the_move() {
    for_seeds(4, |_| {
        let cluster = start_bank(SAVINGS);
        cluster.set_reliable(false);

        let refusal = Err(CallError::NewerReply(LACKS_SAVINGS.to_owned()));
        for _mover in 0..5 {
            let clerk = new_clerk(&cluster);
            for _attempt in 0..3 {
                assert_eq!(old::move_shard(&clerk), refusal);
            }
        }
        assert_eq!(shards_of(&cluster), [Some(shard_with(SAVINGS)), None]);

        new::move_shard(&new_clerk(&cluster)).unwrap();
        assert_eq!(shards_of(&cluster), [None, Some(shard_with(SAVINGS))]);
        cluster.cleanup();
    });
}

#[test]
fn an_old_mover_moves_a_shard_that_uses_nothing_new() {
    for_seeds(1, |_| {
        let cluster = start_bank(0);
        old::move_shard(&new_clerk(&cluster)).unwrap();
        assert_eq!(shards_of(&cluster), [None, Some(shard_with(0))]);
        cluster.cleanup();
    });
}

#[test]
fn an_answer_keeps_what_a_request_could_write_back() {
    for_seeds(1, |_| {
        let cluster = start_bank(SAVINGS);
        let clerk = new_clerk::<old::Bank>(&cluster);
        let search = old::Search { place: SOURCE };

        let refusal = CallError::NewerReply(LACKS_SAVINGS.to_owned());
        assert_eq!(clerk.query(search.clone()).unwrap_err(), refusal);
        assert_eq!(clerk.wait(search).unwrap_err(), refusal);
        cluster.cleanup();
    });
}

/// The answer's `Search` has `steps` of 7, but a query that sends it back stores nothing.
#[test]
fn an_answer_loses_the_new_fields_of_a_query() {
    for_seeds(1, |_| {
        let cluster = start_bank(0);
        let search = old::Search { place: SOURCE };
        let answer = new_clerk::<old::Bank>(&cluster).query(search.clone());
        assert_eq!(answer, Ok(Some((search, old::Shard { balance: BALANCE }))));
        cluster.cleanup();
    });
}

/// No RPC has a shard in its arguments, because each server submits the ones that it has pulled.
#[test]
fn an_old_server_cannot_pull_a_part_of_a_shard() {
    for_seeds(1, |_| {
        let cluster = Cluster::new(ClusterOptions::new(GROUP_SIZE), |setup| {
            let rsm = Rsm::start(server_options(setup, None), new::Bank::default()).unwrap();
            let own = labrpc::Service::new("Bank").method::<new::Pull>(|()| shard_with(SAVINGS));
            vec![hosted(rsm.services(own), move || rsm.kill())]
        });

        let servers = Servers::new(new_client_ends(&cluster)).unwrap();
        assert_matches!(
            servers.ask_until::<old::Pull, _>(NEVER, &(), Some).err(),
            Some(Unanswered::Rejected(labrpc::CallError::OlderClient { reason }))
                if reason == LACKS_SAVINGS
        );
        cluster.cleanup();
    });
}
