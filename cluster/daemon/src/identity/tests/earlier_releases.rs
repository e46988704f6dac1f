//! Data directories keep working although earlier releases save fewer fields in `identity.json`.
//!
//! A [`Group`] has three servers without Raft and without a network. Its method `connect_all`
//! exchanges their handshakes, and asserts that they all admit each other.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::net::TcpListener;

use super::fixture::Group;
use crate::config::Settings;

/// The file of an early release has no founders, even if a later one had written it before.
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
