//! Part 3C: a leader crashes right after it has committed an entry.
//!
//! In the fixture (`harness.rs`), `start` proposes a command at one server without waiting, `cut`
//! and `join` disconnect and reconnect a server, `down` shuts a server down, and `attempts` repeats
//! a scenario, which may give up by returning `None`.

use tester::lab_test;

use crate::harness::{Fixture, ms, poll, random_command};

/// An entry is committed on the leader and one follower. Both go down and only the leader comes
/// back, so the entry survives only if the leader has saved it.
///
/// Catches: a leader that counts its own copy before it has saved it, for example because it saves
/// with its next heartbeat.
#[test]
fn a_leader_saves_an_entry_before_it_commits_3c() {
    lab_test!(|| {
        let fixture = Fixture::reliable("Test (3C): the leader crashes right after a commit", 3);
        fixture.attempts(3, crash_after_commit);
        fixture.finish();
    });
}

/// Crashes both holders of a committed entry. Returns `None` if the entry is not committed within a
/// second.
fn crash_after_commit(fixture: &Fixture) -> Option<()> {
    let leader = fixture.leader();
    let [follower, absent] = fixture.others(leader);

    // Poll every millisecond, so that the crash comes before the leader's next heartbeat.
    fixture.cut(absent);
    let (index, _) = fixture.start(leader, &random_command())?;
    if !poll(ms(1), ms(1000), || fixture.count_applied(index) > 0) {
        return None;
    }
    fixture.down(leader);
    fixture.down(follower);

    // The restart also reconnects the third server. If the leader has lost the entry, these two
    // commit another command at its index, which the fixture reports.
    fixture.restart(leader);
    fixture.commit_on_majority();
    fixture.restart(follower);
    Some(())
}
