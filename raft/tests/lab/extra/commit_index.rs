//! Parts 3B and 3D: a follower gets a request whose entries go beyond the leader's commit index
//! (AppendEntries, step 5).

use labrpc::LinkFaults;
use tester::lab_test;

use super::three_servers;
use crate::harness::{Fixture, ms, random_command};
use crate::snapshots_late_3d::propose_past_a_snapshot;

/// One request tells a follower of a committed entry, and brings a second entry, which only two of
/// five servers then have. Catches: a follower that commits all entries of such a request.
#[test]
fn a_follower_commits_no_more_than_its_leader_3b() {
    lab_test!(|| {
        let f = Fixture::new("Test (3B): a commit and a new entry together", 5, true);
        f.attempts(2, |f| {
            let leader = f.leader();
            let follower = (leader + 1) % 5;
            f.set_requests(leader, follower, false);
            let (index, _) = f.start(leader, &random_command())?;
            f.soon(|| f.peers.last_applied(leader) >= index)?;
            f.split(&[&[leader]]);
            let (index, _) = f.start(leader, &random_command())?;
            f.split(&[&[leader, follower]]);
            labrt::sleep(ms(300));
            f.no_agreement(index);
            Some(())
        });
        f.finish();
    });
}

/// A follower has applied entry 11 when two delayed requests arrive: entries up to 12 with the
/// commit index 1, and then a snapshot up to 9. Catches: a commit index that follows the first
/// request down, so that the snapshot looks new and sets the service back.
#[test]
fn late_entries_make_no_snapshot_new_3d() {
    lab_test!(|| {
        let f = three_servers("Test (3D): late entries, then a late snapshot", true);
        f.attempts(2, |f| {
            let leader = f.leader();
            let set_clocks = |percent| (1..3).for_each(|i| f.set_clock_rate(leader + i, percent));
            set_clocks(10); // so that the followers start no election
            labrt::sleep(ms(700));
            let done = delay_entries_and_a_snapshot(f, leader);
            set_clocks(100);
            done
        });
        f.finish();
    });
}

/// `None` if the leader changes, or if a step takes too long.
fn delay_entries_and_a_snapshot(f: &Fixture, leader: usize) -> Option<()> {
    let (follower, other) = ((leader + 1) % 3, (leader + 2) % 3);
    let open_link = |to, faults, time| {
        f.set_link(leader, to, faults);
        labrt::sleep(ms(time));
        f.set_requests(leader, to, false);
    };
    let slow = |time| LinkFaults { latency: ms(time), ..LinkFaults::default() };
    let late = || LinkFaults { long_delay: 1.0, held_up: ms(1500)..=ms(1500), ..slow(0) };
    f.split(&[&[leader]]);
    let (committed, _) = propose_past_a_snapshot(f, leader)?;
    // While the reply that commits these entries is in flight, the leader sends them to the
    // follower, with one more entry and with its old commit index.
    open_link(other, slow(150), 150);
    f.start(leader, &random_command())?;
    open_link(follower, late(), 130);
    f.soon(|| f.peers.last_applied(leader) >= committed)?;
    open_link(follower, late(), 150); // the snapshot
    // The follower catches up, and is cut off before it learns that the last entry is committed.
    f.set_link(leader, follower, slow(20));
    f.soon(|| f.peers.last_applied(follower) >= committed)?;
    f.set_requests(leader, follower, false);
    labrt::sleep(ms(1600));
    Some(())
}
