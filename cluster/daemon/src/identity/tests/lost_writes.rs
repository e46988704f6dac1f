//! A server keeps committed entries that the others have lost, because it may have the last copy.
//!
//! A [`Group`] has three servers without Raft and without a network, whose handshakes a test
//! exchanges by hand. A server's verdict is `Fits` if it admits the other one, `Refused` if it does
//! not, and `Unfit` if it must exit itself. [`connect`] returns the callee's verdict first.

use std::assert_matches;

use wire::{Introduction as _, Verdict};

use super::fixture::{Group, both_admit, connect};
use crate::identity::Unfit;

#[test]
fn the_commit_index_survives_a_crash() {
    let mut group = Group::bootstrapped();
    group.give_data(1);
    for _ in 0..3 {
        group.append(1);
    }
    group.server(1).note_commit(2);
    group.server(1).has_changed(); // wire calls this once a second

    group.restart(1);
    assert_eq!(group.server(1).last_known_commit(), 2);
}

#[test]
fn a_contradicted_server_does_not_start_again() {
    let group = Group::bootstrapped();
    group.give_data(1);
    group.server(1).finish(Some(1)); // a leader has contradicted entry 1

    let problem = group.try_open(1, &group.server(1).persister).err().expect("the start must fail");
    assert!(problem.is::<Unfit>() && problem.to_string().contains("Delete neither"), "{problem}");
}

/// Servers 2 and 3 have lost entries 6 to 9. Their leader would send server 1 a snapshot.
#[test]
fn a_server_stops_before_a_snapshot_replaces_its_committed_entries() {
    let group = Group::with_data();
    let [one, two, _] = [1, 2, 3].map(|id| group.server(id));
    one.stored.lock().terms.add(1, 1, 9); // entries 1 to 9 are from term 1
    two.stored.lock().terms.add(2, 6, 5_000); // entries from 6 on are from term 2

    assert_matches!(connect(one, two), [Verdict::Fits { .. }, Verdict::Unfit(_)]);

    one.finish(None);
    let problem = group.try_open(1, &one.persister).err().expect("the start must fail").to_string();
    assert!(problem.contains("contradicted entry 6"), "{problem}");
}

/// Server 3 learns from server 1 who led term 7, but server 2 has also led that term.
#[test]
fn servers_with_different_leaders_in_one_term_refuse_each_other() {
    let group = Group::with_data();
    let [one, two, three] = [1, 2, 3].map(|id| group.server(id));
    one.stored.lock().terms.add_leader(7, one.process_id());
    two.stored.lock().terms.add_leader(7, two.process_id());

    assert!(both_admit(&connect(one, three)));
    for verdict in connect(two, three) {
        let names_the_term = matches!(&verdict, Verdict::Refused(why) if why.contains("in term 7"));
        assert!(names_the_term, "{verdict:?}");
    }
}
