//! A server is refused if its data directory is a stale copy, or belongs to another cluster.
//!
//! An *epoch* is a version of a directory, which peers remember in order to recognise a stale copy.
//! It is stored in `identity.json`, so these tests copy only that file.
//!
//! A [`Group`] has three servers without Raft and without a network, whose handshakes a test
//! exchanges by hand. A server's verdict is `Fits` if it admits the other one, `Refused` if it does
//! not, and `Unfit` if it must exit itself. [`connect`] returns the callee's verdict first.

use std::assert_matches;

use wire::{Introduction as _, Verdict};

use super::fixture::{Group, ID_FREE, ID_IN_USE, both_admit, connect, peers_with_port};
use crate::identity::stored::Stored;
use crate::peer::Role;

#[test]
fn stale_and_replaced_directories_are_refused() {
    let mut group = Group::with_data();
    let copy = group.read_file(3);
    let disk = group.server(3).persister.clone();

    for outdate_copy in [Group::restart, Group::wipe_disk] {
        outdate_copy(&mut group, 3);
        group.connect_all();
        group.give_data(3);

        // Starting the copy again and again must not let its epoch catch up.
        let current = group.read_file(3);
        group.write_file(3, &copy);
        for _ in 0..3 {
            let old = group.open(3, &disk);
            let [callee, caller] = connect(&old, group.server(1));
            assert_matches!(callee, Verdict::Refused(_));
            assert_matches!(caller, Verdict::Unfit(_));
        }

        // The attempts have done no harm to the current directory.
        group.write_file(3, &current);
        group.connect_all();
    }
}

/// The copy is detected even though the server has not been restarted since it was made.
#[test]
fn a_copy_of_a_running_server_becomes_stale() {
    let group = Group::with_data();
    let server = group.server(3);
    assert!(server.renew_epoch());
    group.connect_all();
    assert!(!server.renew_epoch(), "nothing has changed");

    // After the copy is made, the data changes, and the peers see the next epoch.
    let copy = group.read_file(3);
    group.append(3);
    assert!(server.renew_epoch());
    group.connect_all();

    group.write_file(3, &copy);
    let [callee, caller] = connect(&group.open(3, &server.persister), group.server(1));
    assert_matches!((callee, caller), (Verdict::Refused(_), Verdict::Unfit(_)));
}

/// A second machine claims id 3. It can call the others, but their calls go to the address of the
/// real server 3.
#[test]
fn a_copied_id_does_not_make_the_real_directory_stale() {
    let mut group = Group::with_data();
    group.connect_all();

    let mut elsewhere = Group::new();
    elsewhere.wipe_disk(3);
    let copy = elsewhere.servers.remove(2);
    // The first round lets it join the cluster, and in the second it asks to be admitted.
    for id in [1, 2, 1, 2] {
        assert!(!both_admit(&connect(&copy, group.server(id))));
    }
    let [Verdict::Refused(reason), _] = connect(&copy, group.server(1)) else { panic!("admitted") };
    assert!(reason.contains("give it an id of its own"), "{reason}");

    // The real server 3 is still admitted.
    group.restart(3);
    group.connect_all();
}

#[test]
fn directories_of_two_clusters_refuse_each_other() {
    let group = Group::with_data();
    let other = Group::with_data();

    let foreign = other.server(3);
    let [callee, caller] = connect(foreign, group.server(1));
    assert_matches!((callee, caller), (Verdict::Refused(_), Verdict::Refused(_)));

    // With the second call, most of its voters have turned out to be foreign, so it must exit.
    let [callee, caller] = connect(foreign, group.server(2));
    assert_matches!((callee, caller), (Verdict::Refused(_), Verdict::Unfit(_)));
}

/// The other cluster has removed its own server 1, which must not affect ours.
#[test]
fn a_foreign_cluster_removes_nobody() {
    let group = Group::with_data();
    let other = Group::with_data();
    let mut peers = peers_with_port(1);
    peers[0].role = Role::Removed;
    other.server(3).save_roster(&peers, 1);

    let before = group.read_file(1);
    let [callee, _] = connect(other.server(3), group.server(1));
    assert_matches!(callee, Verdict::Refused(_));
    assert_eq!(group.read_file(1), before);
}

#[test]
fn a_retired_machine_does_not_count_while_its_successor_is_connected() {
    let group = Group::with_data();
    let other = Group::with_data();
    let judge = |id: u32, is_connected| {
        group.server(1).judge(id, &other.server(id).facts(1, None), is_connected)
    };

    assert_matches!(judge(3, ID_IN_USE), Verdict::Refused(_));
    assert_matches!(judge(2, ID_FREE), Verdict::Refused(_), "the real server 3 is connected");
    assert_matches!(judge(3, ID_FREE), Verdict::Unfit(_), "now most voters are foreign");
}

/// One changed digit in what a server remembers of a peer would make that peer look stale.
#[test]
fn no_flipped_bit_changes_what_the_file_says() {
    let group = Group::with_data();
    let original = group.read_file(1);
    let read = || Stored::read(&group.data_dir(1));
    let expected = read().unwrap();

    for position in 0..original.len() {
        for bit in 0..u8::BITS {
            let mut damaged = original.clone();
            damaged[position] ^= 1 << bit;
            group.write_file(1, &damaged);
            match read() {
                Ok(stored) => assert_eq!(stored, expected, "bit {bit} of byte {position}"),
                Err(problem) => assert!(problem.to_string().contains("is damaged"), "{problem}"),
            }
        }
    }
}
