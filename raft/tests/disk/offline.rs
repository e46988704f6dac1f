//! What a program does with a disk before Raft starts from it.
//!
//! An *era* is a range of terms. An operator begins a new one before starting a server with other
//! members, and the log is *settled* once it has an entry of that era.
//!
//! `used_disk` belongs to a group of one, and has a snapshot up to index 10 with ten entries after
//! it.

use std::assert_matches;

use labrt::Persister;
use raft::consensus::{Member, MemberKind};
use raft::offline::{Basis, begin_era, begin_group, is_settled, replace_members};
use raft::{Error, Options, Raft, ServerId, Tuning};

use crate::support::{
    ANY_SEED, T1, USED_RECORDS, commit, position, simulate, start_alone, used_disk,
};

#[test]
fn a_log_is_settled_once_it_has_an_entry_of_the_new_era() {
    let disk = used_disk();
    simulate(ANY_SEED, move || {
        assert!(is_settled(&disk).unwrap());

        begin_era(&disk).unwrap();
        assert!(!is_settled(&disk).unwrap());

        let (raft, applied) = start_alone(&disk).unwrap();
        commit(&raft, &applied, 1);
        assert!(is_settled(&disk).unwrap());
    });
}

#[test]
fn a_new_group_begins_with_the_given_state_and_members() {
    simulate(ANY_SEED, || {
        let disk = Persister::new();
        begin_group(&disk, Basis::Snapshot(b"state".to_vec())).unwrap();
        let members =
            [Member { id: ServerId::new(0), kind: MemberKind::Voter, address: "a".into() }];
        replace_members(&disk, &members).unwrap();

        // The state has become a snapshot up to index 1, and the members the first entry after it.
        let (raft, _applied) = start_alone(&disk).unwrap();
        raft.inspect(|node| {
            assert_eq!(node.base(), position(1, T1));
            let (_, entry) = node.entries().next().expect("the log has the members");
            assert_eq!(Member::decode(&entry.command), Some(members.to_vec()));
        });
        assert_eq!(disk.read_snapshot(), b"state");
    });
}

/// `start_if` shows the service the commands in the log, and passes its error on to the caller.
#[test]
fn a_service_can_refuse_the_saved_commands() {
    let peers = vec![labrpc::Network::new().make_end("self").unwrap()];
    let persister = used_disk();
    let options = Options { peers, me: 0, persister, tuning: Tuning::default() };

    // The service's check fails with the number of commands that it was shown.
    let started = Raft::start_if(options, |commands| Err(commands.count().to_string()));
    assert_matches!(started, Err(Error::Unreadable(count)) if count == USED_RECORDS.to_string());
}
