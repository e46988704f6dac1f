//! The checks for stale data directories must never lock a healthy server out.
//!
//! An *epoch* is a version of a directory, which peers remember in order to recognise a stale copy.
//! `facts` encodes a server's handshake for a peer, and `judge` gives the verdict on one.
//!
//! A [`Group`] has three servers without Raft and without a network, whose handshakes a test
//! exchanges by hand. A server's verdict is `Fits` if it admits the other one, `Refused` if it does
//! not, and `Unfit` if it must exit itself. [`connect`] returns the callee's verdict first.

use std::assert_matches;

use wire::{Introduction as _, Verdict};

use super::fixture::{Group, ID_FREE, ID_IN_USE, both_admit, connect};
use crate::identity::stored::Stored;

/// No sequence of restarts, crashes, new epochs and new disks may lock a server out.
#[test]
fn servers_of_one_cluster_always_admit_each_other() {
    let mut group = Group::with_data();

    for step in 0..600 {
        let id = labrt::random_range(1..=3);
        let other = id % 3 + 1;
        // Most steps are handshakes or restarts. One in 20 is a new disk, and one a new epoch.
        match labrt::random_range(0..20) {
            0..6 => group.restart(id),
            // A server recovers its data only after the others have admitted it.
            6 => {
                group.wipe_disk(id);
                group.connect_all();
                group.give_data(id);
            }
            7 => {
                group.append(id);
                group.server(id).renew_epoch();
            }
            _ => {
                let verdicts = connect(group.server(id), group.server(other));
                assert!(both_admit(&verdicts), "step {step}: {verdicts:?}");
            }
        }
    }
}

/// Two servers have two connections, so a later handshake can overtake an earlier one.
#[test]
fn a_reordered_handshake_is_not_stale() {
    let group = Group::bootstrapped();
    let [one, two] = [1, 2].map(|id| group.server(id));
    let earlier = one.facts(2, None);
    let refusing = one.facts(2, Some("not now"));
    group.give_data(1);
    assert!(one.renew_epoch());

    for handshake in [one.facts(2, None), earlier] {
        let verdict = two.judge(1, &handshake, ID_IN_USE);
        assert_matches!(verdict, Verdict::Fits { .. });
    }

    // A refusal counts even in a handshake that was overtaken.
    assert_matches!(two.judge(1, &refusing, ID_FREE), Verdict::Refused(_));
}

/// Every write of the file fails here, because a directory has the name of the temporary file.
#[test]
fn a_server_that_cannot_write_keeps_its_epoch() {
    let mut group = Group::with_data();
    std::fs::create_dir(group.data_dir(1).join("identity.tmp")).unwrap();
    for _ in 0..2 {
        group.restart(1);
        group.connect_all();
    }
}

/// Heartbeats queue behind a handshake, so the handshake must not wait for a write of the file.
#[test]
fn a_later_epoch_is_accepted_while_the_file_is_being_written() {
    let group = Group::with_data();
    let [one, two] = [group.server(1), group.server(2)];
    assert!(one.renew_epoch());

    let writing = two.file.lock();
    assert!(both_admit(&connect(one, two)));
    drop(writing);

    two.has_changed(); // wire calls this once a second, and it saves the file
    let saved = Stored::read(&group.data_dir(2)).unwrap().unwrap();
    assert_eq!(saved.known[&1], one.stored.lock().epoch);
}
