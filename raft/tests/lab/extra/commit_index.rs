//! Parts 3B and 3D: a request ends before or after the leader's commit index, or before the end of
//! its log. It commits only what it has checked (AppendEntries, step 5, and Figure 2, Leaders).
//!
//! A scenario returns `None` if it cannot set up its situation, which is not a failure. After each
//! attempt, `try_scenario` restores the links and checks that all servers can still commit.

use std::time::Duration;

use labrpc::LinkFaults;
use tester::lab_test;

use super::{
    commit_up_to_a_snapshot, play_scenario, replace_leader, three_servers,
    three_servers_with_snapshots,
};
use crate::harness::{
    Fixture, NORMAL_CLOCK, SLOW_CLOCK, delayed_requests, heartbeats, holds_within, ms,
    random_command, secs, slow_link, third_server, wait_up_to,
};

/// One request tells a follower of a committed entry, and brings a second entry, which only two of
/// five servers then have.
///
/// Catches: a follower that commits all entries of such a request.
#[test]
fn a_follower_commits_no_more_than_its_leader_3b() {
    lab_test!(|| {
        let fixture = Fixture::reliable("Test (3B): a commit and a new entry together", 5);
        fixture.try_scenario(2, send_commit_with_new_entry);
        fixture.finish();
    });
}

/// Checks that nobody applies the second entry. Returns `None` if the leader changes.
fn send_commit_with_new_entry(fixture: &Fixture) -> Option<()> {
    let leader = fixture.leader();
    let follower = fixture.next_server(leader);

    // The first entry is committed without the follower.
    fixture.block_requests(leader, follower);
    let index = fixture.propose(leader, &random_command())?.index;
    wait_up_to(secs(1), || fixture.peers.last_applied(leader) >= index)?;

    // The leader appends the second entry, and then reaches only that follower.
    fixture.partition(&[&[leader]]);
    let index = fixture.propose(leader, &random_command())?.index;
    fixture.partition(&[&[leader, follower]]);
    labrt::sleep(heartbeats(3));
    fixture.no_agreement(index);
    Some(())
}

/// A follower confirms one entry several times, over a slow link. Before the replies arrive, the
/// leader appends further entries that reach nobody.
///
/// Catches: a matchIndex that is set to the end of the leader's present log, or that grows with
/// each reply by the number of its entries.
#[test]
fn replies_confirm_no_later_entries_3b() {
    lab_test!(|| {
        let fixture = three_servers("Test (3B): the log grows before the replies arrive");
        play_scenario(&fixture, append_before_the_replies);
        fixture.finish();
    });
}

/// Returns `None` if the leader changes.
fn append_before_the_replies(fixture: &Fixture) -> Option<()> {
    let leader = fixture.leader();
    let follower = fixture.next_server(leader);
    fixture.isolate_all();
    fixture.set_clock_rate(follower, SLOW_CLOCK); // so that it starts no election

    // A heartbeat repeats the entry within one round trip.
    let slow = slow_link(ms(100));
    fixture.set_link(leader, follower, slow.clone());
    fixture.propose(leader, &random_command())?;
    labrt::sleep(ms(180));
    fixture.set_link(leader, follower, LinkFaults { cut_requests: true, ..slow });

    let index = fixture.propose(leader, &random_command())?.index;
    if holds_within(heartbeats(4), || fixture.count_applied(index) > 0) {
        tester::safety::violation!(
            "S{leader} has committed entry {index} without a majority: no request with that entry \
             has reached a follower\n\
             hint: is matchIndex set to prevLogIndex plus the number of entries, both taken from \
             the request that the reply belongs to?"
        );
    }
    Some(())
}

/// A new leader reaches only a follower with an empty log, which rejects several requests at once.
/// The other two servers then commit another entry, so the services fail the test if that leader
/// has delivered its own.
///
/// Catches: a rejection that counts as a success once `nextIndex` can fall no further.
#[test]
fn rejections_confirm_no_entries_3b() {
    lab_test!(|| {
        let fixture = three_servers("Test (3B): several rejections of an empty log");
        let _ = reject_with_an_empty_log(&fixture);
        fixture.finish();
    });
}

/// Returns `None` if an unexpected server leads.
fn reject_with_an_empty_log(fixture: &Fixture) -> Option<()> {
    let first = fixture.leader();
    let [second, empty] = fixture.others(first);
    fixture.set_clock_rate(empty, NORMAL_CLOCK / 10); // so that it starts no election
    fixture.partition(&[&[empty]]);
    let index = fixture.propose_many(first, 2)?;
    wait_up_to(secs(1), || fixture.peers.last_applied(second) >= index)?;

    // The link is cut before the first rejection arrives.
    fixture.isolate_all();
    let slow = slow_link(ms(100));
    fixture.set_link(second, empty, slow.clone());
    wait_up_to(secs(3), || fixture.is_leader(second))?;
    fixture.propose(second, &random_command())?;
    labrt::sleep(ms(180));
    fixture.set_link(second, empty, LinkFaults { cut_requests: true, ..slow });
    labrt::sleep(heartbeats(3));

    fixture.reset_clocks();
    fixture.disconnect(second);
    fixture.heal();
    fixture.commit_on_majority();
    Some(())
}

/// A deposed leader has one wrong entry, after more than a thousand right ones of the same term. A
/// leader that backs up over that whole term may send a request that ends before the wrong entry,
/// with a commit index beyond it. The services fail the test if that entry is delivered.
///
/// Catches: a follower that commits up to the end of its own log, if requests carry a limited
/// number of entries or heartbeats carry none.
#[test]
fn a_follower_commits_only_what_a_request_has_checked_3b() {
    lab_test!(|| {
        let fixture = three_servers("Test (3B): a wrong entry at the end of a long log");
        play_scenario(&fixture, repair_the_end_of_a_long_log);
        fixture.commit_on_all();
        fixture.finish();
    });
}

/// Returns `None` if an unexpected server leads.
fn repair_the_end_of_a_long_log(fixture: &Fixture) -> Option<()> {
    /// Together they exceed the usual limits for a request, up to 1,024 entries.
    const BATCHES: u64 = 21;
    const BATCH_SIZE: u64 = 50;

    let first = fixture.leader();
    for _ in 0..BATCHES {
        let index = fixture.propose_many(first, BATCH_SIZE)?;
        wait_up_to(secs(2), || fixture.count_applied(index) == 3)?;
    }
    repair_a_wrong_entry(fixture, first)
}

/// Like the previous test, with a wrong entry directly after a snapshot, or a little later. The
/// conflicting term reaches back into the snapshots of both servers (3D, requirement 8).
///
/// Catches: a search for the start of that term that takes an index for a position, or that runs
/// past the start of the log.
#[test]
fn a_conflict_after_a_snapshot_is_repaired_3d() {
    lab_test!(|| {
        let fixture = three_servers_with_snapshots("Test (3D): a wrong entry after a snapshot");
        for shared_entries in [0, 2] {
            play_scenario(&fixture, |fixture| {
                let first = fixture.leader();
                let index = commit_up_to_a_snapshot(fixture, first)? + shared_entries;
                fixture.try_propose_many(first, shared_entries)?;
                wait_up_to(secs(1), || fixture.count_applied(index) == 3)?;
                repair_a_wrong_entry(fixture, first)
            });
        }
        fixture.commit_on_all();
        fixture.finish();
    });
}

/// Gives the `first` leader an entry that nobody else has, and lets a later one back up over it.
fn repair_a_wrong_entry(fixture: &Fixture, first: usize) -> Option<()> {
    fixture.partition(&[&[first]]);
    fixture.propose(first, &random_command())?;

    // The others commit another entry at that index, and one of them is elected after that.
    let second = replace_leader(fixture, first)?;
    let third = third_server(first, second);
    let index = fixture.propose(second, &random_command())?.index;
    wait_up_to(secs(1), || fixture.peers.last_applied(third) >= index)?;
    fixture.isolate_all();
    let slow = slow_link(ms(15));
    fixture.set_link(third, first, slow.clone());
    wait_up_to(secs(5), || fixture.is_leader(third))?;

    // The immediate retry after each rejection is lost, so that a heartbeat arrives first.
    for _ in 0..4 {
        let requests_before = fixture.requests_received(first);
        wait_up_to(secs(1), || fixture.requests_received(first) > requests_before)?;
        fixture.set_link(third, first, LinkFaults { cut_requests: true, ..slow.clone() });
        labrt::sleep(ms(50));
        fixture.set_link(third, first, slow.clone());
    }
    Some(())
}

/// A follower has applied entry 11 when two delayed requests arrive: entries up to 12 with the
/// commit index 1, and then a snapshot up to 9.
///
/// Catches: a commit index that follows the first request down, so that the snapshot looks new and
/// sets the service back.
#[test]
fn late_entries_make_no_snapshot_new_3d() {
    lab_test!(|| {
        let fixture = three_servers_with_snapshots("Test (3D): late entries, then a late snapshot");
        fixture.try_scenario(2, |fixture| {
            let leader = fixture.leader();
            let followers = fixture.others::<2>(leader);

            // On clocks at a tenth of their speed, the followers start no election.
            for follower in followers {
                fixture.set_clock_rate(follower, NORMAL_CLOCK / 10);
            }
            labrt::sleep(ms(700)); // until sleeps that began at the normal rate have ended

            let outcome = delay_entries_and_a_snapshot(fixture, leader);
            for follower in followers {
                fixture.set_clock_rate(follower, NORMAL_CLOCK);
            }
            outcome
        });
        fixture.finish();
    });
}

/// Holds back the two requests until the follower has caught up without them. Its service fails the
/// test if it is set back. Returns `None` if the leader changes, or if a step takes too long.
fn delay_entries_and_a_snapshot(fixture: &Fixture, leader: usize) -> Option<()> {
    /// Longer than all the steps that follow the first delayed request.
    const DELAY: Duration = ms(1500);

    let [follower, other] = fixture.others(leader);

    // Each link stays open for a little more than a heartbeat interval, so that a request uses it.
    let open_link_for = |to, faults, duration| {
        fixture.set_link(leader, to, faults);
        labrt::sleep(duration);
        fixture.block_requests(leader, to);
    };

    // The leader appends entries past its next snapshot, and cannot send them yet.
    fixture.partition(&[&[leader]]);
    let (committed, _) = fixture.propose_past_a_snapshot(leader)?;

    // While the reply that commits these entries is in flight, the leader sends them to the
    // follower, with one more entry and with its old commit index.
    open_link_for(other, slow_link(ms(150)), ms(150));
    fixture.propose(leader, &random_command())?;
    open_link_for(follower, delayed_requests(DELAY), ms(130));

    // Once they are committed, the leader takes its snapshot and sends that too.
    wait_up_to(secs(1), || fixture.peers.last_applied(leader) >= committed)?;
    open_link_for(follower, delayed_requests(DELAY), ms(150));

    // The follower catches up, and is cut off before it learns that the last entry is committed.
    fixture.set_link(leader, follower, slow_link(ms(20)));
    wait_up_to(secs(1), || fixture.peers.last_applied(follower) >= committed)?;
    fixture.block_requests(leader, follower);
    labrt::sleep(DELAY + ms(100)); // the delayed requests arrive
    Some(())
}
