//! Whether an empty disk is new or lost, and whose disk a used one is.
//!
//! A server cannot tell an empty disk from one whose content was lost, so it does not vote until it
//! has recovered from a leader, unless the disk was *declared new*. `Host::disk` is declared new,
//! and `Persister::new` is not. A used disk also records its *owner*: the server and its group
//! size.

use std::time::Duration;

use labrpc::{Group, Host};
use labrt::{Persister, random_range, sleep};
use raft::consensus::Past;
use raft::{Error, Options, Raft, SavedHeader, Tuning, offline};

use crate::support::{Follower, simulate};

/// Starts server `me` in a group of `peers`, none of which answers.
fn try_start(peers: usize, me: usize, persister: &Persister) -> Result<Raft, Error> {
    let peers = Group::new(peers).ends();
    let persister = persister.clone();
    let (raft, _applied) =
        Raft::start(Options { peers, me, persister, tuning: Tuning::default() })?;
    Ok(raft)
}

/// Starts the server of `host` with this disk, and lets it answer its peers.
fn start_on(host: &Host, persister: Persister) -> Raft {
    let peers = host.peers();
    let me = host.index();
    let tuning = Tuning::default();
    let (raft, _) = Raft::start(Options { peers, me, persister, tuning }).unwrap();
    host.serve([raft.service()]);
    raft
}

/// Starts the server of `host` with the host's own disk.
fn start(host: &Host) -> Raft {
    start_on(host, host.disk())
}

/// The position in `servers` of a leader that commits a new entry within 10 s.
fn try_commit(servers: &[Raft]) -> Option<usize> {
    for _ in 0..200 {
        let proposals: Vec<_> = servers.iter().map(|raft| raft.propose("x").ok()).collect();
        sleep(Duration::from_millis(50));
        for (position, (raft, proposal)) in servers.iter().zip(proposals).enumerate() {
            if let Some(proposal) = proposal
                && raft.inspect(|node| node.commit() >= proposal.index)
            {
                return Some(position);
            }
        }
    }
    None
}

/// A minority misses the group's first entry, because it starts late, is partitioned, or loses
/// messages. Soon afterwards, as many of the other servers crash. Returns whether the rest serves.
fn majority_serves(seed: u64, disk: fn(&Host) -> Persister) -> bool {
    simulate(seed, move || {
        let size = if seed.is_multiple_of(2) { 3 } else { 5 };
        let group = Group::new(size);
        let minority = size / 2;

        // The seed selects how the last servers miss the first entry.
        let late: Vec<usize> = (size - minority..size).collect();
        let mut not_started: &[Host] = &[];
        match seed % 3 {
            0 => not_started = &group.hosts()[size - minority..],
            1 => group.partition(&late),
            _ => group.network().set_reliable(false),
        }
        let start = |host: &Host| start_on(host, disk(host));
        let mut servers: Vec<Raft> =
            group.hosts()[..size - not_started.len()].iter().map(start).collect();
        let leader = try_commit(&servers).expect("a new group elects a leader");

        // They join, but may not hear from the leader before it crashes.
        servers.extend(not_started.iter().map(start));
        group.partition(&[]);
        sleep(Duration::from_millis(random_range(0..400)));
        for crashed in (0..minority).map(|offset| (leader + offset) % (size - minority)) {
            servers[crashed].kill();
            group.hosts()[crashed].stop_serving();
        }
        try_commit(&servers).is_some()
    })
}

#[test]
fn a_healthy_majority_of_new_servers_serves() {
    let stalls: Vec<u64> = (0..1000).filter(|&seed| !majority_serves(seed, Host::disk)).collect();
    assert!(stalls.is_empty(), "the seeds that stall: {stalls:?}");
}

/// The same seeds stall often without the declaration, because an empty disk may be a lost one.
#[test]
fn a_late_server_that_was_not_declared_new_does_not_vote() {
    let stalls = (0..60).filter(|&seed| !majority_serves(seed, |_| Persister::new())).count();
    println!("{stalls} of 60 seeds stall");
    assert!(stalls >= 10, "only {stalls} seeds stall");
}

/// Two or three servers are running, and any of them were declared new.
#[test]
fn a_group_in_which_only_some_were_declared_new_elects_a_leader() {
    for seed in 0..64 {
        simulate(seed, move || {
            // Bits 0 to 2 of the seed say which disks are declared, and bit 3 whether server 2
            // runs.
            let group = Group::new(3);
            let start = |host: &Host| {
                let is_declared = seed >> host.index() & 1 == 1;
                start_on(host, if is_declared { host.disk() } else { Persister::new() })
            };
            let running = &group.hosts()[..2 + (seed >> 3 & 1) as usize];
            assert!(try_commit(&running.iter().map(start).collect::<Vec<_>>()).is_some());
        });
    }
}

#[test]
fn the_declaration_does_not_outlive_the_disk() {
    simulate(1, || {
        let group = Group::new(3);
        let mut servers: Vec<Raft> = group.hosts().iter().map(start).collect();
        let leader = try_commit(&servers).unwrap();
        let host = &group.hosts()[(leader + 1) % 3];
        servers[host.index()].kill();
        assert!(host.disk().declare_new().is_err(), "a used disk is not new");

        // The follower loses the content of its disk, and must not take itself for new again.
        host.disk().save(Vec::new(), None).unwrap();
        servers[host.index()] = start(host);
        sleep(Duration::from_millis(200));
        assert_eq!(servers[host.index()].inspect(|node| node.past()), Past::Recovering);
    });
}

#[test]
fn the_declaration_is_saved_at_the_first_start() {
    simulate(1, || {
        let disk = Group::new(1).hosts()[0].disk();
        try_start(3, 0, &disk).unwrap().kill();
        assert_eq!(SavedHeader::read(&disk.header()).unwrap().past, Past::Voted);
    });
}

/// The disk of server 1 of three, with an entry.
fn used_disk() -> Persister {
    let group = Group::new(3);
    let servers: Vec<Raft> = group.hosts().iter().map(start).collect();
    try_commit(&servers).unwrap();
    for raft in &servers {
        raft.kill();
    }
    group.hosts()[1].disk().copy()
}

#[test]
fn a_disk_of_another_server_or_group_size_is_refused() {
    simulate(1, || {
        let disk = used_disk();
        let before = disk.read_raft_state();
        for (peers, me) in [(3, 0), (1, 0), (2, 1), (5, 1)] {
            let error = try_start(peers, me, &disk).unwrap_err();
            assert!(matches!(error, Error::OtherServer { .. }), "{error}");
            assert!(error.to_string().contains("belongs to server 1 of 3"), "{error}");
        }

        // The attempts have not changed the disk, and its owner can still start.
        assert_eq!(disk.read_raft_state(), before);
        try_start(3, 1, &disk).unwrap();
    });
}

/// `begin_group` writes a header without an owner, as earlier releases did.
#[test]
fn a_disk_without_an_owner_belongs_to_the_next_server_that_writes_to_it() {
    simulate(1, || {
        let disk = used_disk();
        offline::begin_group(&disk).unwrap();
        let alone = [try_start(1, 0, &disk).unwrap()];
        try_commit(&alone).unwrap();
        alone[0].kill();
        assert!(matches!(try_start(3, 1, &disk), Err(Error::OtherServer { .. })));
    });
}

/// Such a write changes neither term nor vote, so only the owner calls for a new header.
#[test]
fn a_follower_claims_a_disk_with_its_first_entry() {
    simulate(1, || {
        let disk = used_disk();
        offline::begin_era(&disk).unwrap();
        let follower = Follower::start(&disk);
        let (term, last) = follower.raft.inspect(|node| (node.term().get(), node.last()));
        follower.append(term, last, &[term]);
        assert!(matches!(try_start(3, 1, &disk), Err(Error::OtherServer { .. })));
    });
}

#[test]
fn wrong_options_are_not_blamed_on_the_disk() {
    simulate(1, || {
        // A server beyond the last peer, an empty group, and one more than the limit of 128 peers.
        for (peers, me) in [(3, 3), (0, 0), (129, 0)] {
            let error = try_start(peers, me, &Persister::new()).unwrap_err();
            assert!(matches!(error, Error::NotAMember { .. } | Error::TooManyPeers(_)), "{error}");
        }
    });
}
