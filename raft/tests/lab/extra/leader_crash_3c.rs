//! Part 3C: a leader crashes right after it has committed an entry.

use tester::lab_test;

use crate::harness::{Fixture, ms, poll, random_command, secs};

/// An entry is committed on the leader and one follower. Both go down and only the leader comes
/// back, so the entry survives only if the leader has saved it.
///
/// Catches: a leader that counts its own copy before it has saved it, for example because it saves
/// with its next heartbeat.
#[test]
fn a_leader_saves_an_entry_before_it_commits_3c() {
    lab_test!(|| {
        let fixture = Fixture::reliable("Test (3C): the leader crashes right after a commit", 3);
        fixture.try_scenario(3, crash_after_commit);
        fixture.finish();
    });
}

/// Crashes both holders of a committed entry. Returns `None` if the entry is not committed within a
/// second.
fn crash_after_commit(fixture: &Fixture) -> Option<()> {
    let leader = fixture.leader();
    let [follower, absent] = fixture.others(leader);

    // Poll every millisecond, so that the crash comes before the leader's next heartbeat.
    fixture.disconnect(absent);
    let index = fixture.propose(leader, &random_command())?.index;
    if !poll(ms(1), secs(1), || fixture.count_applied(index) > 0) {
        return None;
    }
    fixture.shut_down(leader);
    fixture.shut_down(follower);

    // The restart also reconnects the third server. If the leader has lost the entry, these two
    // commit another command at its index, which the fixture reports.
    fixture.restart(leader);
    fixture.commit_on_majority();
    fixture.restart(follower);
    Some(())
}
