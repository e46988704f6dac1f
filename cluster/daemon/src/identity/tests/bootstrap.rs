//! When a data directory bootstraps a cluster, joins one, or keeps waiting.
//!
//! The directories that bootstrap a cluster are its *founders*.
//!
//! A [`Group`] has three servers without Raft and without a network, whose handshakes a test
//! exchanges by hand. A server's verdict is `Fits` if it admits the other one, `Refused` if it does
//! not, and `Unfit` if it must exit itself. [`connect`] returns the callee's verdict first.

use std::assert_matches;

use labrt::Write;
use wire::Verdict;

use super::fixture::{Group, both_admit, connect};
use crate::advice::Advice;
use crate::config::Members;
use crate::identity::disk::DiskSummary;
use crate::identity::handshakes::HANDSHAKE_LIFETIME;
use crate::identity::stored::{Origin, Stored};
use crate::identity::{Identity, join};
use crate::peer::Peer;

/// Skips the time that a new server gives all running servers to call it.
fn stop_waiting_for_peers(server: &Identity) {
    server.handshakes.lock().waits_until = labrt::now();
}

/// A bootstrap is started over by periodic work, which a program need not do. This one does none.
#[test]
fn a_failed_bootstrap_stops_a_program_that_cannot_start_over() {
    let mut group = Group::bootstrapped();

    // Servers 1 and 2 bootstrap a second cluster, without waiting for server 3.
    for id in [1, 2] {
        group.init_again(id);
    }
    let [one, two, three] = [1, 2, 3].map(|id| group.server(id));
    let calls_until_admitted = (1..=3).find(|_| both_admit(&connect(one, two)));
    assert!(calls_until_admitted.is_some(), "three calls must complete a bootstrap");
    for id in 1..=2 {
        group.give_data(id);
    }

    // Server 3 learns that both other founders have left its cluster.
    connect(one, three);
    let [verdict, _] = connect(two, three);
    assert_matches!(verdict, Verdict::Unfit(_));
}

/// A member's pre-vote begins a recovery without changing the term.
#[test]
fn a_server_that_recovers_in_term_0_keeps_its_cluster() {
    let mut group = Group::with_data();
    group.wipe_disk(3);
    group.connect_all();

    // Save a header as Raft does: a checksum, followed by its encoding.
    let mut header = raft::offline::SavedHeader::default();
    header.past = raft::consensus::Past::Recovering;
    let encoded = labgob::encode(&header).unwrap();
    let sealed = [&crc32fast::hash(&encoded).to_le_bytes()[..], &encoded].concat();
    let disk = group.server(3).persister.clone();
    disk.write(Write { header: Some(sealed.clone()), ..Write::default() }).unwrap();

    group.restart(3);
    assert!(!group.server(3).stored.lock().is_new);
    assert_eq!(disk.header(), sealed);
}

/// Two servers get `init` without their volumes. The third one, which has the data, calls them once
/// and then goes down for longer than its handshake is remembered.
#[test]
fn a_server_that_has_heard_from_one_with_data_never_bootstraps() {
    let mut group = Group::with_data();
    group.connect_all();
    for id in 1..=2 {
        group.init_again(id);
    }

    let [one, two, with_data] = [1, 2, 3].map(|id| group.server(id));
    connect(one, with_data);
    connect(two, with_data);

    // Four calls would be more than enough for an offer and its acceptance.
    labrt::sleep(HANDSHAKE_LIFETIME);
    for _ in 0..4 {
        connect(one, two);
        assert!(one.waits_for().is_some() && two.waits_for().is_some());
    }
}

/// Restored servers may accept different bootstrap offers, and must then be able to try again. That
/// is safe as long as Raft has saved nothing since the restore.
#[test]
fn a_restored_directory_that_was_never_used_is_new_again() {
    const BACKUP_DIGEST: u64 = 99;
    // The restore has left the disk in term 1 with 7 entries, so term 2 shows that Raft has run.
    let disk = |term| DiskSummary { has_data: true, is_blank: false, term, last: 7 };
    let new = Stored {
        restored: Some((1, 7)),
        ..Stored::new("kvd", 1, &[1, 2, 3], Some(Origin::Backup(BACKUP_DIGEST)))
    };
    for (term, is_new) in [(1, true), (2, false)] {
        let mut stored = Stored { is_new: false, founders: [(1, 5)].into(), ..new.clone() };
        stored.prepare_start(disk(term));
        assert_eq!((stored.is_new, stored.founders.is_empty()), (is_new, is_new));
        assert_eq!(stored.origin(), Some(BACKUP_DIGEST));
    }
}

/// Server 1 has been waiting for a long time when the first server with data starts.
#[test]
fn an_empty_server_gives_no_advice_on_first_contact() {
    let mut group = Group::with_data();
    group.wipe_disk(1);
    let [one, two] = [1, 2].map(|id| group.server(id));
    let advice_after_waiting = || {
        stop_waiting_for_peers(one);
        connect(two, one);
        one.waits_for().expect("no majority has answered yet").advice
    };

    assert_eq!(advice_after_waiting(), Advice::Wait);
    assert_eq!(advice_after_waiting(), Advice::Start(vec![3]));
}

/// The volume was mounted after the server had found the directory empty, but before it joined.
#[test]
fn joining_never_overwrites_an_identity() {
    let group = Group::bootstrapped();
    let before = group.read_file(1);
    let peers = Peer::first(&"1=a:1,2=b:1".parse::<Members>().unwrap().0);
    assert!(join(&group.data_dir(1), "test", 1, peers).is_err());
    assert_eq!(group.read_file(1), before);
}
