//! Tests of the library's Raft at its limits, which the course does not require of a student's.
//!
//! They cover, in this order: the limits on requests and uncommitted entries, disks that are slow
//! or hang, reads that bypass the log (`read_index`), and two corner cases. Some have no assertion,
//! because the tester's invariant checker examines every step of every server.
//!
//! A scenario returns `None` if it cannot set up its situation, which is not a failure. After each
//! attempt, `try_scenario` restores the links and checks that all servers can still commit.

use std::time::Duration;

use raft::{ProposeError, Tuning};
use tester::{ClusterOptions, assert_eq, lab_test};

use super::{start_tuned, start_with_pre_vote};
use crate::harness::{
    ELECTION_TIMEOUT, Fixture, NORMAL_CLOCK, holds_within, ms, random_command, secs, slow_link,
    wait_up_to,
};
use crate::servers::{Cmd, Snapshots};

/// A follower lacks more than one request may carry, and so does a single command. The invariant
/// checker verifies the sizes of the requests.
#[test]
fn a_long_backlog_is_sent_in_parts() {
    lab_test!(|| {
        let fixture = Fixture::reliable("Test: a follower lacks 6 MiB", 3);
        fixture.commit_on_all();
        let follower = fixture.next_server(fixture.leader());

        fixture.disconnect(follower);
        for mebibytes in [1, 5] {
            fixture.commit(&Cmd::Text("x".repeat(mebibytes << 20)), 2);
        }
        fixture.reconnect(follower);
        fixture.commit_on_all();
        fixture.finish();
    });
}

/// On a slow link, several requests are in flight. Each entry is in only one of them.
///
/// Catches: a reply that moves nextIndex back to entries that are still in flight.
#[test]
fn entries_in_flight_are_sent_once() {
    const COMMANDS: u64 = 100;
    const COMMAND_BYTES: usize = 2000;
    lab_test!(|| {
        let fixture = Fixture::reliable("Test: entries in flight", 3);
        fixture.commit_on_all();
        let leader = fixture.leader();

        // The first commands let the leader measure the round trip.
        fixture.set_latency(ms(30));
        for _ in 0..20 {
            fixture.commit(&random_command(), 1);
        }

        let before = fixture.cluster.bytes_total();
        for _ in 0..COMMANDS {
            fixture.propose(leader, &Cmd::Text("x".repeat(COMMAND_BYTES)));
            labrt::sleep(ms(5));
        }
        fixture.commit_on_all();

        // Each of the two followers may get one and a half times the size of the commands.
        let bytes = fixture.cluster.bytes_total() - before;
        let limit_per_follower = COMMANDS * COMMAND_BYTES as u64 * 3 / 2;
        let limit = 2 * limit_per_follower;
        assert!(bytes <= limit, "entries in flight are sent again: {bytes} bytes, at most {limit}");
        fixture.finish();
    });
}

/// A leader accepts commands until ten of them wait for a majority. The limit is set once as a
/// number of entries, and once as the size of ten commands in bytes. Committed commands do not
/// count.
///
/// Catches: a limit that never takes effect, or that keeps rejecting commands once it has been
/// reached.
#[test]
fn a_leader_limits_what_is_not_committed() {
    const LIMIT: usize = 10;

    lab_test!(|| {
        let command = Cmd::Text("x".repeat(100)).encode();
        let usual = Tuning::default();
        let by_entries = Tuning { max_uncommitted_entries: LIMIT, ..usual };
        let by_bytes = Tuning { max_uncommitted_bytes: LIMIT * command.len(), ..usual };
        for tuning in [by_entries, by_bytes] {
            let fixture = start_tuned("Test: uncommitted commands", 3, tuning);
            fixture.commit_on_all();
            let leader = fixture.leader();
            let raft = fixture.peers.raft(leader).expect("it leads");
            for _ in 0..3 {
                // An isolated leader commits nothing, so it reaches its limit.
                fixture.partition(&[&[leader]]);
                let mut accepted = 0;
                while accepted < LIMIT + 2 && raft.propose(command.clone()).is_ok() {
                    accepted += 1;
                }
                assert_eq!(
                    accepted, LIMIT,
                    "uncommitted commands that a leader with a limit accepts"
                );
                assert_eq!(raft.propose(command.clone()), Err(ProposeError::Overloaded));

                // Once these commands are committed, the whole limit is available again.
                fixture.heal();
                labrt::sleep(secs(1));
            }
            fixture.finish();
        }
    });
}

/// Requests that wait for a hanging disk must not need one task each, because on threads every task
/// is an OS thread.
#[test]
fn a_hung_disk_holds_no_tasks() {
    lab_test!(|| {
        let fixture = Fixture::reliable("Test: requests to a server whose disk hangs", 3);
        fixture.commit_on_all();
        let leader = fixture.leader();
        let follower = fixture.next_server(leader);
        let before = fixture.group().node(follower).live_tasks();

        // A hundred requests wait for the disk, but only a few tasks may be added.
        fixture.disk(follower).set_hanging(true);
        for _ in 0..100 {
            fixture.propose(leader, &random_command()).expect("it leads");
            labrt::sleep(ms(50));
        }
        let tasks = fixture.group().node(follower).live_tasks();
        assert!(tasks <= before + 5, "{tasks} tasks, and {before} before the disk hung");

        fixture.disk(follower).set_hanging(false);
        fixture.commit_on_all();
        fixture.finish();
    });
}

/// A leader whose disk hangs steps down after `disk_patience`, and starts no election: it could not
/// save its vote.
///
/// Catches: a leader whose unsaved entries pile up.
#[test]
fn a_leader_with_a_stuck_disk_steps_down() {
    lab_test!(|| {
        let fixture = start_with_pre_vote("Test: a leader whose disk is stuck", 3);
        fixture.commit_on_all();
        let leader = fixture.leader();
        let term = fixture.term_if_up(leader).expect("it leads");

        // On slow clocks the followers start no election, so only the disk can depose the leader.
        for follower in fixture.others::<2>(leader) {
            fixture.set_clock_rate(follower, NORMAL_CLOCK / 10);
        }
        fixture.disk(leader).set_hanging(true);
        fixture.propose(leader, &random_command());
        labrt::sleep(ms(Tuning::default().timing.disk_patience + 200));
        let leads = fixture.led_term(leader) == Some(term);
        assert!(!leads, "S{leader} still leads, though its disk is stuck (`disk_patience`)");

        // Watch it for 1.5 s, which is more than two election timeouts.
        for _ in 0..100 {
            labrt::sleep(ms(15));
            let raft = fixture.raft(leader);
            let voted_for_itself =
                raft.call(|raft| raft.inspect(|node| node.voted_for() == Some(node.id())));
            assert!(
                !voted_for_itself || raft.state().term.get() == term,
                "S{leader} starts an election, though its disk is stuck (`disk_patience`)"
            );
        }

        fixture.disk(leader).set_hanging(false);
        for follower in fixture.others::<2>(leader) {
            fixture.set_clock_rate(follower, NORMAL_CLOCK);
        }
        fixture.commit_on_all();
        fixture.finish();
    });
}

/// A leader is still writing entries to its disk when the next leader replaces them with fewer
/// entries. The completion of that write must not mark any of the new entries as durable
/// (dissertation §10.2.1).
#[test]
fn entries_that_are_replaced_during_their_save_are_not_durable() {
    lab_test!(|| {
        let fixture = Fixture::reliable("Test: entries that are replaced during their save", 3);
        fixture.try_scenario(2, |fixture| {
            let old = fixture.leader();
            let [successor, voter] = fixture.others(old);

            // The isolated leader begins a write that outlasts the next election.
            fixture.partition(&[&[old], &[successor, voter]]);
            fixture.disk(old).set_write_time(ms(1500));
            fixture.propose_many(old, 5);

            // A single entry replaces the five. The invariant checker watches the write complete.
            if fixture.elect(successor, &[successor, voter]).is_some() {
                fixture.propose(successor, &random_command());
            }
            fixture.heal();
            labrt::sleep(secs(2));
            fixture.disk(old).set_write_time(ms(0));
            Some(())
        });
        fixture.finish();
    });
}

/// All disks are slow, so one write combines the changes of several steps: entries are appended,
/// replaced, and compacted into snapshots. Leaders are cut off with entries that nobody else has,
/// and servers restart from these writes.
///
/// Catches: replies that are never sent, writes that are merged wrongly.
#[test]
fn slow_disks_keep_up_with_changing_leaders() {
    lab_test!(|| {
        let fixture = Fixture::reliable_with_snapshots("Test: slow disks and changing leaders", 3);
        let slow_down = |server| fixture.disk(server).set_write_times(ms(1)..=ms(60));
        let propose_burst = |server| {
            for _ in 0..labrt::random_range(1..15) {
                fixture.propose(server, &random_command());
                labrt::sleep(ms(labrt::random_range(0..8)));
            }
        };
        for server in 0..3 {
            slow_down(server);
        }

        for round in 0..12 {
            let disk_hangs = round % 2 == 0;
            let successor_gets_one_entry = round % 4 == 0;
            fixture.commit_on_all();
            let old = fixture.leader();

            // The leader gets entries before and after it is cut off.
            fixture.disk(old).set_hanging(disk_hangs);
            propose_burst(old);
            fixture.disconnect(old);
            propose_burst(old);

            // Its successor appends other entries.
            let successor = fixture.leader();
            if successor_gets_one_entry {
                fixture.propose(successor, &random_command()); // too few for a snapshot
            } else {
                propose_burst(successor);
            }

            // The old leader returns, and restarts at a random point of the repair.
            fixture.reconnect(old);
            labrt::sleep(ms(labrt::random_range(0..400)));
            fixture.disk(old).set_hanging(false);
            labrt::sleep(ms(labrt::random_range(0..200)));
            fixture.shut_down(old);
            fixture.restart(old);
            slow_down(old);
        }
        fixture.commit_on_all();
        fixture.finish();
    });
}

/// A read takes one round trip, even if the follower that answered last is now cut off (§8).
///
/// Catches: reads that wait for the next heartbeat.
#[test]
fn reads_do_not_wait_for_heartbeats() {
    lab_test!(|| {
        let fixture = Fixture::reliable("Test: the time of a read", 3);
        fixture.commit_on_all();
        let leader = fixture.leader();
        let raft = fixture.peers.raft(leader).expect("it leads");

        // The two followers are cut off in turn.
        let followers = fixture.others::<2>(leader);
        let started_at = labrt::now();
        for round in 0..10 {
            let absent = followers[round % 2];
            fixture.disconnect(absent);
            let read = raft.call(|raft| raft.read_index(ms(500)));
            assert!(read.is_ok(), "a read of a leader with a majority gets {read:?}");
            fixture.reconnect(absent);
        }

        let average = (started_at.elapsed() / 10).as_millis();
        assert!(
            average <= 20,
            "a read takes {average} ms\nhint: does it wait for the next heartbeat?"
        );
        fixture.finish();
    });
}

/// A read arrives while the replies that confirm an earlier read are in flight, and the leader is
/// cut off. These replies were sent before the new read began, so they cannot confirm it (§8).
#[test]
fn a_confirmation_under_way_confirms_no_later_read() {
    lab_test!(|| {
        let fixture = Fixture::reliable("Test: a read behind a confirmation", 3);
        fixture.commit_on_all();
        let leader = fixture.leader();
        let raft = fixture.peers.raft(leader).expect("it leads");

        // After 25 ms, the requests of the first read have arrived, and the replies are in flight.
        let slow = slow_link(ms(20));
        for follower in fixture.others::<2>(leader) {
            fixture.set_link(leader, follower, slow.clone());
        }
        let ignore_result = |(), _result| ();
        let _ = raft.call(|raft| raft.read_index_then(ms(200), (), ignore_result));
        labrt::sleep(ms(25));

        fixture.partition(&[&[leader]]);
        let read = raft.call(|raft| raft.read_index(ms(200)));
        if read.is_ok() {
            tester::safety::violation!(
                "S{leader} is cut off, but confirms a read that began afterwards: {read:?}\n\
                 hint: do answers to requests that were sent before the read count for it (§8)?"
            );
        }
        fixture.finish();
    });
}

/// A snapshot is in flight for so long that its receiver has meanwhile voted in the next term. The
/// request's term is then outdated, so it must change nothing (Figure 13, 1). The invariant checker
/// verifies that.
#[test]
fn a_snapshot_of_an_earlier_term_is_not_installed() {
    /// Long enough for an election.
    const SNAPSHOT_DELAY: Duration = ms(1500);

    lab_test!(|| {
        let options = ClusterOptions::new(3).tuning(Tuning::paper());
        let fixture =
            Fixture::with_options("Test: a snapshot that comes too late", options, Snapshots::On);
        fixture.commit_on_all();
        let leader = fixture.leader();
        let [follower, successor] = fixture.others(leader);
        let set_latency = |from, latency| fixture.set_link(from, follower, slow_link(latency));

        // One follower misses enough entries to need a snapshot.
        fixture.delay_elections(follower);
        fixture.partition(&[&[leader, successor]]);
        fixture.propose_many(leader, 25);
        labrt::sleep(ms(500));

        // The leader sends the snapshot when a heartbeat has been answered.
        let requests_before = fixture.requests_received(follower);
        set_latency(leader, ms(20));
        wait_up_to(secs(1), || fixture.requests_received(follower) > requests_before);
        set_latency(leader, SNAPSHOT_DELAY);

        // While it is in flight, the third server is elected with the follower's vote.
        fixture.block_requests(leader, successor);
        set_latency(successor, ms(30));
        wait_up_to(secs(1), || fixture.is_leader(successor));
        fixture.block_requests(successor, follower);
        labrt::sleep(SNAPSHOT_DELAY);

        fixture.set_clock_rate(follower, NORMAL_CLOCK);
        fixture.heal();
        fixture.commit_on_all();
        fixture.finish();
    });
}

/// One server is a majority of one: it needs no answer to lead or to commit (§5.2, §5.3).
///
/// Catches: votes and copies that are counted only when an answer arrives.
#[test]
fn a_group_of_one_needs_no_answer() {
    lab_test!(|| {
        let fixture = Fixture::reliable("Test: a group of one", 1);
        for _ in 0..2 {
            labrt::sleep(2 * ELECTION_TIMEOUT);
            let proposal = fixture.propose(0, &random_command());
            let index = proposal.expect("a single server has a majority of the votes (§5.2)").index;
            assert!(
                holds_within(secs(1), || fixture.count_applied(index) == 1),
                "a single server does not commit entry {index}: its own copy is a majority (§5.3)"
            );
            fixture.restart_all();
        }
        fixture.finish();
    });
}
