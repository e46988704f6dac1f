//! Whether an empty disk is new or lost, and whose disk a used one is.

use std::time::Duration;

use labrpc::{Group, Host};
use labrt::sim::{self, Config};
use labrt::{Persister, random_range, sleep};
use raft::consensus::Past;
use raft::{Error, Options, Raft, SavedHeader, Tuning, offline};

fn try_start(peers: usize, me: usize, persister: &Persister) -> Result<Raft, Error> {
    let (peers, persister) = (Group::new(peers).ends(), persister.clone());
    Ok(Raft::start(Options { peers, me, persister, tuning: Tuning::default() })?.0)
}

fn start_on(host: &Host, persister: Persister) -> Raft {
    let (peers, me, tuning) = (host.peers(), host.index(), Tuning::default());
    let (raft, _) = Raft::start(Options { peers, me, persister, tuning }).unwrap();
    host.serve([raft.service()]);
    raft
}

fn start(host: &Host) -> Raft {
    start_on(host, host.disk())
}

/// The position in `servers` of a leader that commits a new entry within 10 s.
fn commit(servers: &[Raft]) -> Option<usize> {
    (0..200).find_map(|_| {
        let proposals: Vec<_> = servers.iter().map(|raft| raft.propose("x").ok()).collect();
        sleep(Duration::from_millis(50));
        servers.iter().zip(proposals).position(|(raft, proposed)| {
            proposed.is_some_and(|it| raft.inspect(|node| node.commit() >= it.index))
        })
    })
}

fn simulate<T: Send + 'static>(seed: u64, test: impl FnOnce() -> T + Send + 'static) -> T {
    let run = sim::run(Config::new(seed), test);
    run.result.unwrap_or_else(|failure| panic!("seed {seed}: {failure}"))
}

/// A minority misses the group's first entry, because it starts late, is partitioned, or loses
/// messages. Soon afterwards, as many of the other servers crash. Returns whether the rest serves.
fn majority_serves(seed: u64, disk: fn(&Host) -> Persister) -> bool {
    simulate(seed, move || {
        let n = if seed.is_multiple_of(2) { 3 } else { 5 };
        let (group, minority) = (Group::new(n), n / 2);
        let (mut waiting, late): (&[Host], Vec<usize>) = (&[], (n - minority..n).collect());
        match seed % 3 {
            0 => waiting = &group.hosts()[n - minority..],
            1 => group.partition(&late),
            _ => group.network().set_reliable(false),
        }
        let start = |host: &Host| start_on(host, disk(host));
        let mut servers: Vec<Raft> = group.hosts()[..n - waiting.len()].iter().map(start).collect();
        let leader = commit(&servers).expect("a new group elects a leader");
        servers.extend(waiting.iter().map(start));
        group.partition(&[]);
        sleep(Duration::from_millis(random_range(0..400)));
        for crashed in (0..minority).map(|i| (leader + i) % (n - minority)) {
            servers[crashed].kill();
            group.hosts()[crashed].stop_serving();
        }
        commit(&servers).is_some()
    })
}

#[test]
fn a_healthy_majority_of_new_servers_serves() {
    let stalls: Vec<u64> = (0..1000).filter(|&seed| !majority_serves(seed, Host::disk)).collect();
    assert_eq!(stalls, [0; 0], "the seeds that stall");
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
            let group = Group::new(3);
            let start = |host: &Host| {
                let is_declared = seed >> host.index() & 1 == 1;
                start_on(host, if is_declared { host.disk() } else { Persister::new() })
            };
            let running = &group.hosts()[..2 + (seed >> 3 & 1) as usize];
            assert!(commit(&running.iter().map(start).collect::<Vec<_>>()).is_some());
        });
    }
}

#[test]
fn the_declaration_does_not_outlive_the_disk() {
    simulate(1, || {
        let group = Group::new(3);
        let mut servers: Vec<Raft> = group.hosts().iter().map(start).collect();
        let leader = commit(&servers).unwrap();
        let host = &group.hosts()[(leader + 1) % 3];
        servers[host.index()].kill();
        assert!(host.disk().declare_new().is_err(), "a used disk is not new");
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
    commit(&servers).unwrap();
    servers.iter().for_each(Raft::kill);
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
        commit(&alone).unwrap();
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
        let follower = crate::Follower::start(&disk);
        let (term, last) = follower.raft.inspect(|node| (node.term().get(), node.last()));
        follower.append(term, (last.index.get(), last.term.get()), &[term]);
        assert!(matches!(try_start(3, 1, &disk), Err(Error::OtherServer { .. })));
    });
}

#[test]
fn wrong_options_are_not_blamed_on_the_disk() {
    simulate(1, || {
        for (peers, me) in [(3, 3), (0, 0), (129, 0)] {
            let error = try_start(peers, me, &Persister::new()).unwrap_err();
            assert!(matches!(error, Error::NotAMember { .. } | Error::TooManyPeers(_)), "{error}");
        }
    });
}
