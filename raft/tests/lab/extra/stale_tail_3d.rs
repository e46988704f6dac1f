//! Part 3D: a snapshot arrives at a server whose log is longer than the snapshot, but conflicts.
//!
//! In the fixture (`harness.rs`), `start` proposes a command at one server without waiting, `cut`
//! and `join` disconnect and reconnect a server, `soon` waits up to a second for a condition, and
//! `attempts` repeats a scenario, which may give up by returning `None`.

use tester::lab_test;

use super::BACKGROUND_SAVE;
use crate::causes::has_saved;
use crate::harness::{FAST_CLOCK, Fixture, NORMAL_CLOCK, random_command};
use crate::servers::{Cmd, SNAPSHOT_INTERVAL};

/// A deposed leader has an entry at the snapshot's last index, but of another term, so it must
/// discard its whole log (Figure 13, steps 6 and 7). It is then as up to date as the others, and
/// can be elected.
///
/// Catches: entries that are kept after a snapshot without comparing terms, and an InstallSnapshot
/// handler that does not adopt a later term.
///
/// ```text
///   index     1   2  …  9  10  …  21
///   deposed   T1  T1 …  T1 T1  …  T1
///   others    [ snapshot, T2 ]
/// ```
#[test]
fn a_snapshot_replaces_a_conflicting_log_3d() {
    lab_test!(|| {
        let fixture = Fixture::reliable_with_snapshots("Test (3D): a snapshot over a wrong log", 3);
        fixture.attempts(2, install_over_conflicting_log);
        fixture.finish();
    });
}

/// Builds the logs of the diagram, and checks the deposed leader after it has got the snapshot.
/// Returns `None` if another server than planned leads.
fn install_over_conflicting_log(fixture: &Fixture) -> Option<()> {
    let deposed = fixture.leader();
    fixture.cut(deposed);
    let stale_command = random_command();
    let mut stale_end = 0;
    for _ in 0..2 * SNAPSHOT_INTERVAL {
        if let Some((index, _)) = fixture.start(deposed, &stale_command) {
            stale_end = stale_end.max(index);
        }
    }

    // The new leader gets no entry after the snapshot. Such an entry would conflict with the stale
    // ones and remove them, which would hide the mistake.
    let last_index = fixture.commit_until_snapshot();
    labrt::sleep(BACKGROUND_SAVE);

    check_snapshot_brings_term(fixture, deposed);
    for other in fixture.others::<2>(deposed) {
        fixture.allow_requests(other, deposed);
    }
    fixture.wait(last_index, 3, None);

    check_log_is_discarded(fixture, deposed, last_index, &stale_command, stale_end)
}

/// Reconnects the deposed leader, and checks that it adopts the term of an InstallSnapshot.
fn check_snapshot_brings_term(fixture: &Fixture, deposed: usize) {
    // Nothing from the deposed leader arrives at first, so the new one keeps sending its snapshot,
    // and no other message tells the deposed one about the new term.
    for other in [deposed + 1, deposed + 2] {
        fixture.block_requests(deposed, other);
        fixture.lose_answers(other, deposed);
    }
    let new_term = fixture.term_of(deposed + 1);
    let requests = fixture.group().rpc_count(deposed);
    fixture.join(deposed);

    let adopted = fixture.within_secs(3, || fixture.term_of(deposed) >= new_term);
    assert!(
        adopted.is_some() || fixture.group().rpc_count(deposed) == requests,
        "S{deposed} stays in T{}, although it gets requests, and another server has reached \
         T{new_term}\n\
         hint: does InstallSnapshot adopt it? A later term counts in any message (Figure 2, All \
         Servers)",
        fixture.term_of(deposed)
    );
}

/// Checks that the log of `deposed` ends with the snapshot, at `last_index`, by electing it. It
/// used to have copies of `stale_command` up to `stale_end`. Returns `None` if it is deposed again
/// too soon.
fn check_log_is_discarded(
    fixture: &Fixture,
    deposed: usize,
    last_index: u64,
    stale_command: &Cmd,
    stale_end: u64,
) -> Option<()> {
    // From now on, it is the only server that can ask for votes.
    fixture.isolate_all();
    for other in fixture.others::<2>(deposed) {
        fixture.allow_requests(deposed, other);
    }
    fixture.set_clock_rate(deposed, FAST_CLOCK);
    let leads = || fixture.is_leader(deposed);
    let elected = fixture.within_secs(10, leads);
    fixture.set_clock_rate(deposed, NORMAL_CLOCK);

    // Stale entries at the end of its log would make the others refuse their votes.
    let hint = "hint: is the whole log discarded unless it contains the snapshot's last entry with \
                the same term (Figure 13, steps 6 and 7)?";
    if elected.is_none()
        && stale_end > last_index
        && has_saved(&fixture.disk(deposed), &stale_command.encode())
    {
        panic!(
            "S{deposed} has applied entry {last_index}, still has conflicting entries on its \
             disk, and is not elected within 10 s\n\
             {hint}"
        );
    }
    assert!(
        elected.is_some(),
        "S{deposed} has applied all {last_index} entries and is the only server that can ask for \
         votes, but is not elected within 10 s\n\
         hint: does its log end with the index and the term of the snapshot's last entry?"
    );

    // The index of its next entry shows how long its log is.
    let (next_index, _) = fixture.start(deposed, &random_command())?;
    assert!(
        next_index <= last_index + 1 || next_index != stale_end + 1,
        "S{deposed} has applied entry {last_index}, and its next entry gets index {next_index}, \
         as if it had kept its conflicting entries\n\
         {hint}"
    );
    Some(())
}

/// The conflicting entry may also be of a *later* term than the snapshot, as in Figure 8.
///
/// Catches: a follower that keeps its log unless that entry is of an earlier term, and never
/// catches up.
///
/// ```text
///   index    1   2   …     9  10  11  12
///   first    [ snapshot, T1 ] T1  T1  T3
///   second   T1  T2  …    T2  T2  T2
/// ```
#[test]
fn a_snapshot_replaces_entries_of_a_later_term_3d() {
    lab_test!(|| {
        let fixture =
            Fixture::reliable_with_snapshots("Test (3D): a snapshot over a later term", 3);
        fixture.attempts(2, |fixture| {
            let first = fixture.leader();
            let [second, voter] = fixture.others(first);
            let propose_alone = |leader| {
                fixture.isolate_all();
                fixture.try_propose_many(leader, SNAPSHOT_INTERVAL)
            };

            // T1 and T2: each leader fills the same indexes with entries that nobody else gets.
            propose_alone(first)?;
            fixture.elect(second, &[second, voter])?;
            propose_alone(second)?;

            // T3: the first one commits its entries and takes a snapshot. When the attempt ends,
            // the second one is reconnected, and must catch up from that snapshot.
            fixture.elect(first, &[first, voter])?;
            let (last_index, _) = fixture.start(first, &random_command())?;
            fixture.soon(|| fixture.count_applied(last_index) >= 2)
        });
        fixture.finish();
    });
}
