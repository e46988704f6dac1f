//! Scenarios for the rules about data directories.
//!
//! Each test has a [`Group`] of three identities, without Raft and without a network, and passes
//! their handshakes back and forth by hand ([`connect`]). A verdict is `Fits` if a server admits
//! the other one, `Refused` if it does not, and `Unfit` if it must exit itself.
//!
//! The *founders* are the directories that bootstrapped a cluster. An *epoch* is a version of a
//! directory, which peers remember in order to recognise a stale copy.

mod fixture;
mod search;

use std::cell::Cell;
use std::collections::BTreeMap;
use std::net::TcpListener;

use labrt::Write;
use wire::{Introduction as _, Verdict};

use super::disk::DiskSummary;
use super::handshakes::HANDSHAKE_LIFETIME;
use super::members::is_one_step;
use super::stored::Stored;
use super::{Unfit, members};
use crate::advice::Advice;
use crate::config::{Members, Settings};
use crate::membership::peer::{Peer, Role};
use fixture::{Group, ID_FREE, ID_IN_USE, both_admit, connect};

/// The three members, with server 1 at this port. Its original port is 1.
fn peers_with_port(port: u32) -> Vec<Peer> {
    let Members(members) = format!("1=a:{port},2=b:1,3=c:1").parse().unwrap();
    Peer::first(&members)
}

// Bootstrapping and joining a cluster.

#[test]
fn only_a_directory_that_has_just_bootstrapped_its_cluster_is_declared_new() {
    let mut group = Group::new();
    group.restart(3); // its directory could be a stale copy
    group.connect_all();
    let declared = |group: &Group| [1, 2, 3].map(|id| group.server(id).persister.is_declared_new());
    assert_eq!(declared(&group), [true, true, false]);

    // A directory that replaces a lost one may have forgotten votes.
    for id in 1..=3 {
        group.give_data(id);
    }
    group.wipe_disk(2);
    group.connect_all();
    assert_eq!(declared(&group), [false; 3]);
}

/// Only `Group::look` can start a bootstrap over, and a program need not call it.
#[test]
fn a_failed_bootstrap_stops_a_program_that_cannot_start_over() {
    let mut group = Group::bootstrapped();

    // Servers 1 and 2 bootstrap a second cluster, without waiting for server 3.
    for id in [1, 2] {
        group.wipe_disk(id);
        group.server(id).handshakes.lock().waits_until = labrt::now();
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
    assert!(matches!(verdict, Verdict::Unfit(_)), "{verdict:?}");
}

/// A member's pre-vote begins a recovery without changing the term.
#[test]
fn a_server_that_recovers_in_term_0_keeps_its_cluster() {
    let mut group = Group::bootstrapped();

    // Save a header as Raft does: a checksum, followed by its encoding.
    let mut header = raft::SavedHeader::default();
    header.past = raft::consensus::Past::Recovering;
    let encoded = labgob::encode(&header).unwrap();
    let sealed = [&crc32fast::hash(&encoded).to_le_bytes()[..], &encoded].concat();
    let disk = group.server(3).persister.clone();
    disk.write(Write { header: Some(sealed.clone()), ..Write::default() }).unwrap();

    group.restart(3);
    assert!(!group.server(3).stored.lock().is_new);
    assert_eq!(disk.header(), sealed);
}

/// Two servers start without their volumes. The third one, which has the data, calls them once and
/// then goes down for longer than its handshake is remembered.
#[test]
fn a_server_that_has_heard_from_one_with_data_never_bootstraps() {
    let mut group = Group::with_data();
    group.connect_all();
    for id in 1..=2 {
        group.wipe_disk(id);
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
    let new =
        Stored { restored: Some((1, 7)), ..Stored::new("kvd", 1, &[1, 2, 3], Some(BACKUP_DIGEST)) };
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
        one.handshakes.lock().waits_until = labrt::now();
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
    assert!(super::join(&group.data_dir(1), "test", 1, peers).is_err());
    assert_eq!(group.read_file(1), before);
}

// Healthy servers stay admitted.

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
        assert!(matches!(verdict, Verdict::Fits { .. }), "{verdict:?}");
    }

    // A refusal counts even in a handshake that was overtaken.
    assert!(matches!(two.judge(1, &refusing, ID_FREE), Verdict::Refused(_)));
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

// Stale copies and foreign directories.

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
            assert!(matches!(callee, Verdict::Refused(_)), "{callee:?}");
            assert!(matches!(caller, Verdict::Unfit(_)), "{caller:?}");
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
    assert!(matches!((callee, caller), (Verdict::Refused(_), Verdict::Unfit(_))));
}

/// A second machine claims id 3. It can call the others, but their calls go to the address of the
/// real server 3.
#[test]
fn a_copied_id_does_not_make_the_real_directory_stale() {
    let mut group = Group::with_data();
    group.connect_all();

    let mut elsewhere = Group::new();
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
    assert!(matches!((callee, caller), (Verdict::Refused(_), Verdict::Refused(_))));

    // With the second call, most of its voters have turned out to be foreign, so it must exit.
    let [callee, caller] = connect(foreign, group.server(2));
    assert!(matches!((callee, caller), (Verdict::Refused(_), Verdict::Unfit(_))));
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
    assert!(matches!(callee, Verdict::Refused(_)), "{callee:?}");
    assert_eq!(group.read_file(1), before);
}

#[test]
fn a_retired_machine_does_not_count_while_its_successor_is_connected() {
    let group = Group::with_data();
    let other = Group::with_data();
    let judge = |id: u32, is_connected| {
        group.server(1).judge(id, &other.server(id).facts(1, None), is_connected)
    };

    assert!(matches!(judge(3, ID_IN_USE), Verdict::Refused(_)));
    assert!(matches!(judge(2, ID_FREE), Verdict::Refused(_)), "the real server 3 is connected");
    assert!(matches!(judge(3, ID_FREE), Verdict::Unfit(_)), "now most voters are foreign");
}

// Keeping the last copy of committed entries.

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
    group.server(1).finish(Some(1));

    let problem = group.try_open(1, &group.server(1).persister).err().expect("the start must fail");
    assert!(problem.is::<Unfit>() && problem.to_string().contains("Delete neither"), "{problem}");
}

/// Servers 2 and 3 have lost entries 6 to 9. Their leader would send server 1 a snapshot.
#[test]
fn a_server_stops_before_a_snapshot_replaces_its_committed_entries() {
    let group = Group::with_data();
    let [one, two, _] = [1, 2, 3].map(|id| group.server(id));
    one.stored.lock().terms.add(1, 1, 9);
    two.stored.lock().terms.add(2, 6, 5_000);

    assert!(matches!(connect(one, two), [Verdict::Fits { .. }, Verdict::Unfit(_)]));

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

// Members and their addresses.

#[test]
fn members_change_in_small_steps() {
    assert!(is_one_step(&[1, 2], &[1, 2, 3]));
    assert!(is_one_step(&[1, 2, 3], &[1, 2, 3, 4, 5]));
    assert!(is_one_step(&[1, 2, 3], &[2, 3, 4]), "replacing one server is safe");
    let five = [1, 2, 3, 4, 5];
    for size in 2..=5 {
        assert!(is_one_step(&five[..size], &five[..size - 1]), "removing one of {size} is safe");
    }

    assert!(!is_one_step(&five, &[1, 2, 3]), "the new majority may lack committed entries");
    assert!(!is_one_step(&[1, 2, 3], &[1]));
    assert!(!is_one_step(&[1], &[1, 2]), "a new server cannot vote until it has the log");
    assert!(!is_one_step(&[1, 2, 3], &[3, 4, 5]));
}

/// After a restart, Raft's commit index begins at the snapshot, which may predate the last change
/// of address. The older address must not replace the saved one.
#[test]
fn an_older_address_never_replaces_the_saved_one() {
    let group = Group::bootstrapped();
    let save = |port, index| group.server(1).save_roster(&peers_with_port(port), index);
    assert!(save(2, 20));
    assert!(!save(1, 10), "the list of index 10 is older");
    assert!(save(3, 30));
    assert_eq!(members(&group.data_dir(1)).unwrap(), Some(peers_with_port(3)));
}

/// The command `members` has moved server 1 from port 1 to port 2. Then the log commits port 3.
#[test]
fn only_a_later_move_overrides_the_command_members() {
    // If all others still override the address with port 2, the entry predates the command.
    for (overriding_servers, port) in [(3, 2), (2, 3)] {
        let group = Group::new();
        for server in &group.servers[..overriding_servers] {
            server.stored.lock().moved = [(1, ("a:1".into(), "a:2".into()))].into();
        }
        group.connect_all();

        group.server(1).save_roster(&peers_with_port(3), 10);
        group.server(1).settle_moves();
        assert_eq!(members(&group.data_dir(1)).unwrap(), Some(peers_with_port(port)));

        group.server(1).save_roster(&peers_with_port(2), 20);
        group.server(1).settle_moves();
        assert!(!group.server(1).has_moves(), "the log has caught up");
    }
}

// Directories of earlier releases.

/// The previous release drops the founders when it writes the file, and sends none.
#[test]
fn directories_survive_a_downgrade_and_an_upgrade() {
    let mut group = Group::with_data();
    let cluster_id = group.server(1).stored.lock().cluster_id();
    let downgrade = |group: &mut Group, id: u32| {
        group.server(id).stored.lock().founders.clear();
        group.server(id).finish(None);
        group.restart(id);
    };

    downgrade(&mut group, 1);
    group.connect_all();
    assert_eq!(group.server(1).stored.lock().cluster_id(), cluster_id);

    // A server also recovers in a cluster without founders.
    for id in 1..=3 {
        downgrade(&mut group, id);
    }
    group.wipe_disk(2);
    group.connect_all();
    assert_eq!(group.server(2).stored.lock().cluster_id(), None);
}

/// An earlier release has saved only the server's own address, and no other server is running, as
/// after a power cut.
#[test]
fn a_directory_of_an_earlier_release_starts_if_join_lists_the_others() {
    let group = Group::bootstrapped();

    // Nobody answers at these ports.
    let ports: Vec<_> = (0..3).map(|_| TcpListener::bind("127.0.0.1:0").unwrap()).collect();
    let all: BTreeMap<u32, String> =
        (1..).zip(ports.iter().map(|port| port.local_addr().unwrap().to_string())).collect();
    let mut stored = group.server(1).stored.lock().clone();
    stored.addresses.clear();
    stored.address = Some(all[&1].clone());
    stored.write(&group.server(1).directory).unwrap();

    // `--join` lists servers 2 and 3. A second lookup would mean that the first was not enough.
    let was_asked = Cell::new(false);
    let others = || {
        assert!(!was_asked.get(), "the server waits for a running member");
        was_asked.set(true);
        Ok(all.clone().split_off(&2))
    };
    let mut settings =
        Settings { id: Some(1), data: Some(group.data_dir(1)), ..Settings::default() };
    crate::membership::join::find_members(&mut settings, "test", Some(&others)).unwrap();
    assert_eq!(settings.cluster.unwrap().0, all);
}
