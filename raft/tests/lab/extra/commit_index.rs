//! Parts 3B and 3D: a follower gets a request whose entries go beyond the leader's commit index
//! (AppendEntries, step 5).
//!
//! In the fixture (`harness.rs`), `start` proposes a command at one server without waiting, `split`
//! partitions the network, `soon` waits up to a second for a condition, and `attempts` repeats a
//! scenario, which may give up by returning `None`.

use std::time::Duration;

use tester::lab_test;

use super::three_servers_with_snapshots;
use crate::harness::{
    Fixture, NORMAL_CLOCK, delayed_requests, heartbeats, ms, random_command, slow_link,
};
use crate::snapshots_late_3d::propose_past_a_snapshot;

/// One request tells a follower of a committed entry, and brings a second entry, which only two of
/// five servers then have.
///
/// Catches: a follower that commits all entries of such a request.
#[test]
fn a_follower_commits_no_more_than_its_leader_3b() {
    lab_test!(|| {
        let fixture = Fixture::reliable("Test (3B): a commit and a new entry together", 5);
        fixture.attempts(2, |fixture| {
            let leader = fixture.leader();
            let follower = (leader + 1) % 5;

            // The first entry is committed without the follower.
            fixture.block_requests(leader, follower);
            let (index, _) = fixture.start(leader, &random_command())?;
            fixture.soon(|| fixture.peers.last_applied(leader) >= index)?;

            // The leader appends the second entry, and then reaches only that follower.
            fixture.split(&[&[leader]]);
            let (index, _) = fixture.start(leader, &random_command())?;
            fixture.split(&[&[leader, follower]]);
            labrt::sleep(heartbeats(3));
            fixture.no_agreement(index);
            Some(())
        });
        fixture.finish();
    });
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
        fixture.attempts(2, |fixture| {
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
    let open_link_for = |to, faults, duration| {
        fixture.set_link(leader, to, faults);
        labrt::sleep(duration);
        fixture.block_requests(leader, to);
    };

    // The leader appends entries past its next snapshot, and cannot send them yet.
    fixture.split(&[&[leader]]);
    let (committed, _) = propose_past_a_snapshot(fixture, leader)?;

    // While the reply that commits these entries is in flight, the leader sends them to the
    // follower, with one more entry and with its old commit index.
    open_link_for(other, slow_link(ms(150)), ms(150));
    fixture.start(leader, &random_command())?;
    open_link_for(follower, delayed_requests(DELAY), ms(130));

    // Once they are committed, the leader takes its snapshot and sends that too.
    fixture.soon(|| fixture.peers.last_applied(leader) >= committed)?;
    open_link_for(follower, delayed_requests(DELAY), ms(150));

    // The follower catches up, and is cut off before it learns that the last entry is committed.
    fixture.set_link(leader, follower, slow_link(ms(20)));
    fixture.soon(|| fixture.peers.last_applied(follower) >= committed)?;
    fixture.block_requests(leader, follower);
    labrt::sleep(DELAY + ms(100)); // the delayed requests arrive
    Some(())
}
