//! Checks that the search's reductions are sound: a small group must reach the same states of its
//! servers with merging (`Limits::forget`) as without it.

#![expect(clippy::disallowed_types, reason = "hash sets are compared here, never iterated")]

use std::collections::HashSet;

use raft_core::consensus::Rules;

use super::{Search, StateId};
use crate::Limits;
use crate::core::CoreServer;
use crate::spent::Spent;

/// Groups of servers, each with the events that it took to get there.
type Reached<const N: usize> = HashSet<([CoreServer; N], Spent)>;

/// All combinations of server states that a group reaches, under every permutation of the
/// servers' names.
fn reached<const N: usize>(servers: Vec<CoreServer>, limits: &Limits) -> Reached<N> {
    let mut search =
        Search::<CoreServer, N>::new(servers, Vec::new(), limits, Spent::limits(limits));
    let mut visited = 0;
    while visited < search.states.len() {
        assert!(search.expand(visited as StateId).is_ok());
        visited += 1;
    }

    let mut reached = HashSet::new();
    for stored in search.states.clone().iter() {
        let mut variants = vec![stored];
        for renaming_id in 0..search.renamings.len() {
            variants.push(search.renamed(&stored, renaming_id).expect("the servers are alike"));
        }
        for state in variants {
            let servers = state.servers.map(|id| search.locals.server(id).clone());
            reached.insert((servers, state.spent));
        }
    }
    reached
}

#[track_caller]
fn assert_same<const N: usize>(group: impl Fn() -> Vec<CoreServer>, limits: Limits) {
    let all = reached::<N>(group(), &Limits { forget: false, ..limits });
    let merged = reached::<N>(group(), &limits);
    assert!(all == merged, "{} states, and {} with merging", all.len(), merged.len());
}

/// Neither merging messages nor symmetry reduction hides any state.
#[test]
fn merging_hides_no_state_of_the_servers() {
    let one_election = Limits { elections: 1, commands: 0, ..Limits::SMALL };
    let paper = || CoreServer::group(3, Rules::PAPER).expect("the configuration is valid");
    assert_same::<3>(paper, Limits { elections: 2, ..one_election });
    assert_same::<3>(paper, Limits { commands: 1, ..one_election });
    assert_same::<3>(paper, Limits { snapshots: 1, commands: 1, ..one_election });
    assert_same::<3>(paper, Limits { crashes: 1, ..one_election });
    assert_same::<3>(paper, Limits { commands: 1, crashes: 1, ..one_election });

    let all = || CoreServer::group(3, Rules::default()).expect("the configuration is valid");
    assert_same::<3>(all, one_election);

    let changing =
        |learners| move || CoreServer::changing(3, learners).expect("the configuration is valid");
    assert_same::<3>(changing(0), Limits { changes: 1, ..one_election });
    assert_same::<3>(changing(1), Limits { changes: 1, ..one_election });
    assert_same::<3>(paper, Limits { changes: 1, ..one_election });

    let losing = || CoreServer::losing_disks(3).expect("the rules are valid");
    assert_same::<3>(losing, Limits { crashes: 1, ..one_election });
}
