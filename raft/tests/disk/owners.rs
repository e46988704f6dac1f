//! A disk records its *owner*: the number of its server and the size of the group. No other server
//! may start from it, because it would take over votes and acknowledgements that are not its own.
//!
//! The functions in `raft::offline` write a header without an owner, as earlier releases did. Such
//! a disk belongs to the first server that writes to it.

use std::assert_matches;

use labrpc::Group;
use labrt::Persister;
use raft::consensus::Servers;
use raft::{Error, Raft, offline};

use crate::hosts::{Identity, start, try_commit, try_start};
use crate::support::{ANY_SEED, Follower, simulate};

const OWNER: Identity = Identity { me: 1, group_size: 3 };

/// The disk of [`OWNER`], after its group has committed an entry.
fn owned_disk() -> Persister {
    let group = Group::new(OWNER.group_size);
    let servers: Vec<Raft> = group.hosts().iter().map(start).collect();
    try_commit(&servers).unwrap();
    for raft in &servers {
        raft.kill();
    }
    group.hosts()[OWNER.me].disk().copy()
}

#[test]
fn a_disk_of_another_server_or_group_size_is_refused() {
    simulate(ANY_SEED, || {
        let disk = owned_disk();
        let before = disk.read_raft_state();
        let others = [
            Identity { me: 0, ..OWNER },
            Identity { me: 0, group_size: 1 },
            Identity { group_size: 2, ..OWNER },
            Identity { group_size: 5, ..OWNER },
        ];
        for identity in others {
            let error = try_start(identity, &disk).unwrap_err();
            assert_matches!(error, Error::OtherServer { .. });
            assert!(error.to_string().contains("belongs to server 1 of 3"), "{error}");
        }

        // The attempts have not changed the disk, and its owner can still start.
        assert_eq!(disk.read_raft_state(), before);
        try_start(OWNER, &disk).unwrap();
    });
}

/// Once a group of one has used the disk, its former owner is refused.
#[test]
fn a_disk_without_an_owner_belongs_to_the_next_server_that_writes_to_it() {
    simulate(ANY_SEED, || {
        let disk = owned_disk();
        offline::begin_group(&disk, offline::Basis::Disk).unwrap();
        let alone = [try_start(Identity { me: 0, group_size: 1 }, &disk).unwrap()];
        try_commit(&alone).unwrap();
        alone[0].kill();
        assert_matches!(try_start(OWNER, &disk), Err(Error::OtherServer { .. }));
    });
}

/// `Follower` is server 0. An entry of its current term changes neither term nor vote, so it must
/// write a new header just to record itself as the owner.
#[test]
fn a_follower_claims_a_disk_with_its_first_entry() {
    simulate(ANY_SEED, || {
        let disk = owned_disk();
        offline::begin_era(&disk).unwrap();
        let follower = Follower::start(&disk);
        let (term, last) = follower.raft.inspect(|node| (node.term(), node.last()));
        follower.append(term, last, &[term]);
        assert_matches!(try_start(OWNER, &disk), Err(Error::OtherServer { .. }));
    });
}

#[test]
fn wrong_options_are_not_blamed_on_the_disk() {
    simulate(ANY_SEED, || {
        let beyond_last_peer = Identity { me: 3, group_size: 3 };
        let empty_group = Identity { me: 0, group_size: 0 };
        let too_many_peers = Identity { me: 0, group_size: Servers::MOST as usize + 1 };
        for identity in [beyond_last_peer, empty_group, too_many_peers] {
            let error = try_start(identity, &Persister::new()).unwrap_err();
            assert_matches!(error, Error::NotAMember { .. } | Error::TooManyPeers(_));
        }
    });
}
