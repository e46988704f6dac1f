//! Whether an empty disk is new, or has lost its content.
//!
//! A server cannot tell the two apart. So it does not vote until it has recovered from a leader,
//! unless an operator has *declared* its disk new. In these tests, `Host::disk` is declared new and
//! `Persister::new` is not.

use std::process::Command;
use std::time::Duration;

use labrpc::{Group, Host};
use labrt::{Persister, random_range, sleep};
use raft::consensus::Past;
use raft::offline::SavedHeader;
use raft::{Options, Raft, Tuning};

use crate::handles::directory_of_voters;
use crate::hosts::{Identity, start, start_on, try_commit, try_start};
use crate::support::{ANY_SEED, simulate};

/// Why a minority of the servers misses the group's first entry.
#[derive(Clone, Copy, PartialEq)]
enum Absence {
    StartsLate,
    Partitioned,
    LosesMessages,
}

/// Plays [`survives_early_crashes`]. Six consecutive seeds cover each group size with each absence.
fn majority_serves(seed: u64, late_disk: fn(&Host) -> Persister) -> bool {
    const ABSENCES: [Absence; 3] =
        [Absence::StartsLate, Absence::Partitioned, Absence::LosesMessages];

    let size = if seed.is_multiple_of(2) { 3 } else { 5 };
    let absence = ABSENCES[seed as usize % ABSENCES.len()];
    simulate(seed, move || survives_early_crashes(size, absence, late_disk))
}

/// A minority misses the group's first entry, and soon afterwards as many of the other servers
/// crash. Returns whether the survivors can commit, for which they need the minority's votes.
/// `late_disk` gives the disks of the minority.
fn survives_early_crashes(
    size: usize,
    absence: Absence,
    late_disk: fn(&Host) -> Persister,
) -> bool {
    let group = Group::new(size);
    let minority = size / 2;
    let majority = size - minority;
    let start_host = |host: &Host| {
        let disk = if host.index() < majority { host.disk() } else { late_disk(host) };
        start_on(host, disk)
    };

    // The minority consists of the servers with the highest numbers.
    match absence {
        Absence::StartsLate => {}
        Absence::Partitioned => group.partition(&Vec::from_iter(majority..size)),
        Absence::LosesMessages => group.network().set_reliable(false),
    }
    let early_count = if absence == Absence::StartsLate { majority } else { size };
    let (early_hosts, late_hosts) = group.hosts().split_at(early_count);
    let mut servers: Vec<Raft> = early_hosts.iter().map(start_host).collect();
    let leader = try_commit(&servers).expect("a new group elects a leader");

    // The minority joins, but so briefly before the crashes that it may not hear from the leader.
    servers.extend(late_hosts.iter().map(start_host));
    group.partition(&[]);
    sleep(Duration::from_millis(random_range(0..400)));

    // Crash servers of the majority, beginning with the leader if it is among them.
    for offset in 0..minority {
        let victim = (leader + offset) % majority;
        servers[victim].kill();
        group.hosts()[victim].stop_serving();
    }
    try_commit(&servers).is_some()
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

/// An operator may declare any subset of the three disks new, and may start only two of the
/// servers.
#[test]
fn only_a_majority_of_declared_disks_elects_the_first_leader() {
    for seed in 0..64 {
        // The four lowest bits of the seed enumerate the cases, so each runs with four schedules.
        let bit_is_set = |bit: u32| seed & (1 << bit) != 0;
        let is_declared = [0, 1, 2].map(bit_is_set);
        let running = if bit_is_set(3) { 3 } else { 2 };

        simulate(seed, move || {
            let group = Group::new(3);
            let mut servers = Vec::new();
            for host in &group.hosts()[..running] {
                let disk = if is_declared[host.index()] { host.disk() } else { Persister::new() };
                servers.push(start_on(host, disk));
            }
            let declared_count = is_declared[..running].iter().filter(|&&is| is).count();
            assert_eq!(try_commit(&servers).is_some(), declared_count >= 2, "{is_declared:?}");
        });
    }
}

/// S0 and S1 commit before S2 has started. S0 then goes down, and S1 loses its disk.
#[test]
fn a_lost_disk_and_a_late_server_begin_no_second_history() {
    simulate(ANY_SEED, || {
        let group = Group::new(3);
        let hosts = group.hosts();
        let founders = [start(&hosts[0]), start(&hosts[1])];
        try_commit(&founders).unwrap();
        founders.iter().for_each(Raft::kill);

        let mut servers = vec![start_on(&hosts[1], Persister::new()), start(&hosts[2])];
        assert_eq!(try_commit(&servers), None);

        // Only the server with the data can win.
        servers.push(start(&hosts[0]));
        assert_eq!(try_commit(&servers), Some(2));
    });
}

/// The members may have changed since the first list, which names this server alone.
#[test]
fn a_single_server_leads_only_once_its_disk_is_declared_new() {
    for has_fixed_members in [true, false] {
        simulate(ANY_SEED, move || {
            let disk = Persister::new();
            let peers = Group::new(1).ends();
            let options =
                Options { peers, me: 0, persister: disk.clone(), tuning: Tuning::default() };
            let started = if has_fixed_members {
                Raft::start(options)
            } else {
                let directory = directory_of_voters(options.peers);
                Raft::start_changing(
                    Options { peers: Vec::new(), ..options },
                    directory,
                    |_| Ok(()),
                )
            };
            let servers = [started.unwrap().0];
            assert_eq!(try_commit(&servers), None);

            // The server has written nothing, so it is not too late.
            disk.declare_new().unwrap();
            assert_eq!(try_commit(&servers), Some(0));
        });
    }
}

#[test]
fn the_declaration_does_not_outlive_the_disk() {
    simulate(ANY_SEED, || {
        let group = Group::new(3);
        let mut servers: Vec<Raft> = group.hosts().iter().map(start).collect();
        let leader = try_commit(&servers).unwrap();
        let host = &group.hosts()[(leader + 1) % 3];
        servers[host.index()].kill();
        assert!(host.disk().declare_new().is_err(), "a used disk is not new");

        // The follower loses the content of its disk, and must not take itself for new again.
        host.disk().save(Vec::new(), None).unwrap();
        servers[host.index()] = start(host);
        sleep(Duration::from_millis(200)); // a heartbeat shows it that the group has entries
        assert_eq!(servers[host.index()].inspect(|node| node.past()), Past::Recovering);
    });
}

/// The header records the declaration as `Past::Voted`, which means that the server has forgotten
/// nothing.
#[test]
fn the_declaration_is_saved_at_the_first_start() {
    simulate(ANY_SEED, || {
        let disk = Group::new(1).hosts()[0].disk();
        try_start(Identity { me: 0, group_size: 3 }, &disk).unwrap().kill();
        assert_eq!(SavedHeader::read(&disk.header()).unwrap().past, Past::Voted);
    });
}

/// The test runs itself in a child process, to read what that prints.
#[test]
fn a_program_without_a_logger_learns_why_its_group_has_no_leader() {
    const NAME: &str = "new_servers::a_program_without_a_logger_learns_why_its_group_has_no_leader";

    if std::env::var_os("WITHOUT_LOGGER").is_some() {
        return simulate(ANY_SEED, || {
            let group = Group::new(1);
            assert_eq!(try_commit(&[start_on(&group.hosts()[0], Persister::new())]), None);
        });
    }

    let mut child = Command::new(std::env::current_exe().unwrap());
    let output = child.args(["--exact", NAME, "--nocapture"]).env("WITHOUT_LOGGER", "").output();
    let stderr = String::from_utf8(output.unwrap().stderr).unwrap();
    assert_eq!(stderr.matches("warning: this server has an empty disk").count(), 1, "{stderr}");
}
