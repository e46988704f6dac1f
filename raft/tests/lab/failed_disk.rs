//! Beyond the course: a write fails, a server crashes right after a write, or the saved state is
//! damaged.

use labrt::{Persister, TornWrite, WriteError};
use raft::{Options, Raft};
use tester::lab_test;

use crate::harness::{ELECTION_TIMEOUT, Fixture, ms, random_command};
use crate::servers::SNAPSHOT_INTERVAL;

/// All writes of one server fail, and one of the other servers is cut off. No new entry can then
/// reach a majority of the disks, whether the server with the bad disk leads or follows. Catches:
/// errors of the disk that are ignored.
#[test]
fn a_copy_on_a_failed_disk_does_not_count() {
    lab_test!(|| {
        for offset in [0, 1] {
            let f = Fixture::new("Test: a disk that fails", 3, true);
            let last = f.one(&random_command(), 3, true);
            let leader = f.leader();
            f.cut(leader + 2);
            f.disk(leader + offset).fail_write(1, WriteError::Io, TornWrite::Nothing);
            let _ = f.start(leader, &random_command());
            labrt::sleep(ms(1000));
            assert!(
                f.peers.committed(last + 1).0 == 0,
                "committed before it is saved: the test makes the writes of S{} fail, and another \
                 server is cut off\n\
                 hint: does a copy count although its write has failed?",
                (leader + offset) % 3
            );
            f.finish();
        }
    });
}

/// The leader is cut off, and the disk of one follower fails. A vote that is not saved must not be
/// sent (Figure 2), so nobody is elected.
#[test]
fn a_vote_on_a_failed_disk_does_not_count() {
    lab_test!(|| {
        let f = Fixture::new("Test: a vote on a disk that fails", 3, true);
        let leader = f.leader();
        let (voter, candidate) = ((leader + 1) % 3, (leader + 2) % 3);
        f.set_clock_rate(voter, 10); // so its first write is the one for the vote
        labrt::sleep(ms(700));
        f.disk(voter).fail_write(1, WriteError::Io, TornWrite::Nothing);
        f.cut(leader);
        labrt::sleep(2 * ELECTION_TIMEOUT);
        assert!(
            f.peers.state(candidate).is_some_and(|(_, leads)| !leads),
            "S{candidate} is elected, although S{leader} is cut off and S{voter} cannot save a \
             vote\n\
             hint: is a vote granted although its write has failed (Figure 2)?"
        );
        f.finish();
    });
}

/// A follower makes several writes around the time of a snapshot. Each round crashes it right after
/// a different one of them, and it must always be able to restart. Catches: a Raft that saves the
/// trimmed log in one write, and the snapshot only in the next.
#[test]
fn any_write_may_be_the_last_one() {
    lab_test!(|| {
        let f = Fixture::with_snapshots("Test: a restart after each write", 3, true, true);
        f.one(&random_command(), 3, true);
        for nth in 1..=6 {
            // The service takes its next snapshot two commands from here.
            let is_due = |index: &u64| (index + 3).is_multiple_of(SNAPSHOT_INTERVAL);
            (0..100).map(|_| f.one(&random_command(), 3, true)).find(is_due);
            let leader = f.leader();
            let follower = (leader + 1) % 3;
            f.disk(follower).crash_in_write(nth, TornWrite::Everything);
            for _ in 0..4 {
                let _ = f.start(leader, &random_command());
                labrt::sleep(ms(20));
            }
            if f.group().crash_server(follower).is_err() {
                f.down(follower); // a crash needs the simulator, so shut it down instead
            }
            f.restart(follower);
            f.one(&random_command(), 3, true);
        }
        f.finish();
    });
}

/// A server that cannot read its state does not start. If it started with an empty state instead,
/// it would forget its votes and entries.
#[test]
fn a_damaged_state_is_no_empty_one() {
    lab_test!(|| {
        let f = Fixture::new("Test: a damaged disk", 3, true);
        let persister = Persister::new();
        persister.save(vec![0xfe; 7], None).expect("a disk without faults");
        let peers = f.cluster.make_client().ends_to(&f.group().server_names());
        let started = Raft::start(Options { peers, me: 0, persister, tuning: f.cluster.tuning() });
        assert!(
            started.is_err(),
            "`Raft::start` succeeds on a damaged disk, but must return `Error::Corrupt`"
        );
        f.finish();
    });
}
