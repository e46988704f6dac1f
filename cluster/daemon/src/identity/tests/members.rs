//! Which changes the offline command `members` allows, and which address of a member applies.
//!
//! A [`Group`] has three servers without Raft and without a network. Its method `connect_all`
//! exchanges their handshakes, and asserts that they all admit each other.

use super::fixture::{Group, peers_with_port};
use crate::identity::members::{is_one_step, members};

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
