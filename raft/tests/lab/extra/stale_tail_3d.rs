//! Part 3D: a snapshot arrives at a server whose log is longer than the snapshot, but conflicts.
//!
//! A scenario returns `None` if it cannot set up its situation, which is not a failure. After each
//! attempt, `try_scenario` restores the links and checks that all servers can still commit. Figures
//! and sections are those of the extended Raft paper.

use tester::lab_test;

use super::BACKGROUND_SAVE;
use crate::causes::has_saved;
use crate::harness::{
    FAST_CLOCK, Fixture, NORMAL_CLOCK, holds_within, random_command, secs, wait_up_to,
};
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
        fixture.try_scenario(2, install_over_conflicting_log);
        fixture.finish();
    });
}

/// Builds the logs of the diagram, and checks the deposed leader after it has got the snapshot.
/// Returns `None` if an unexpected server leads.
fn install_over_conflicting_log(fixture: &Fixture) -> Option<()> {
    let deposed = fixture.leader();
    fixture.disconnect(deposed);
    let stale = append_stale_entries(fixture, deposed);

    // The new leader gets no entry after the snapshot. Such an entry would conflict with the stale
    // ones and remove them, which would hide the mistake.
    let last_index = fixture.commit_until_snapshot();
    labrt::sleep(BACKGROUND_SAVE);

    check_snapshot_brings_term(fixture, deposed);
    for other in fixture.others::<2>(deposed) {
        fixture.allow_requests(other, deposed);
    }
    fixture.wait_until_applied(last_index, 3);

    check_log_is_discarded(fixture, deposed, last_index, &stale)
}

/// Entries that only the deposed leader has.
struct StaleEntries {
    /// The command in all of them, for which the test can search the disk.
    command: Cmd,
    /// The index of the last one, or 0 if the leader has accepted none.
    last_index: u64,
}

/// Gives a disconnected leader entries that reach well beyond the next snapshot.
fn append_stale_entries(fixture: &Fixture, deposed: usize) -> StaleEntries {
    let command = random_command();
    let mut last_index = 0;
    for _ in 0..2 * SNAPSHOT_INTERVAL {
        if let Some(proposal) = fixture.propose(deposed, &command) {
            last_index = last_index.max(proposal.index);
        }
    }
    StaleEntries { command, last_index }
}

/// Reconnects the deposed leader, and checks that it adopts the term of an InstallSnapshot.
fn check_snapshot_brings_term(fixture: &Fixture, deposed: usize) {
    // Nothing from the deposed leader arrives at first, so the new one keeps sending its snapshot,
    // and no other message tells the deposed one about the new term.
    for other in [deposed + 1, deposed + 2] {
        fixture.block_requests(deposed, other);
        fixture.drop_replies(other, deposed);
    }
    let new_term = fixture.term_of(deposed + 1);
    let requests_before = fixture.requests_received(deposed);
    fixture.reconnect(deposed);

    let has_adopted_term = holds_within(secs(3), || fixture.term_of(deposed) >= new_term);
    assert!(
        has_adopted_term || fixture.requests_received(deposed) == requests_before,
        "S{deposed} stays in T{}, although it gets requests, and another server has reached \
         T{new_term}\n\
         hint: does InstallSnapshot adopt it? A later term counts in any message (Figure 2, All \
         Servers)",
        fixture.term_of(deposed)
    );
}

/// Checks that the log of `deposed` ends with the snapshot, at `last_index`, by electing it.
/// Returns `None` if it is deposed again too soon.
fn check_log_is_discarded(
    fixture: &Fixture,
    deposed: usize,
    last_index: u64,
    stale: &StaleEntries,
) -> Option<()> {
    // From now on, it is the only server that can ask for votes.
    fixture.isolate_all();
    for other in fixture.others::<2>(deposed) {
        fixture.allow_requests(deposed, other);
    }
    fixture.set_clock_rate(deposed, FAST_CLOCK);
    let is_elected = holds_within(secs(10), || fixture.is_leader(deposed));
    fixture.set_clock_rate(deposed, NORMAL_CLOCK);

    // Stale entries at the end of its log would make the others refuse their votes. They follow
    // another entry than before, which violates Log Matching (Figure 3).
    let hint = "hint: is the whole log discarded unless it contains the snapshot's last entry with \
                the same term (Figure 13, steps 6 and 7)?";
    let had_longer_log = stale.last_index > last_index;
    if !is_elected && had_longer_log && has_saved(&fixture.disk(deposed), &stale.command.encode()) {
        tester::safety::violation!(
            "S{deposed} has applied entry {last_index}, still has conflicting entries on its \
             disk, and is not elected within 10 s\n\
             {hint}"
        );
    }
    assert!(
        is_elected,
        "S{deposed} has applied all {last_index} entries and is the only server that can ask for \
         votes, but is not elected within 10 s\n\
         hint: does its log end with the index and the term of the snapshot's last entry?"
    );

    // The index of its next entry shows how long its log is.
    let next_index = fixture.propose(deposed, &random_command())?.index;
    let has_kept_stale_entries = had_longer_log && next_index == stale.last_index + 1;
    if has_kept_stale_entries {
        tester::safety::violation!(
            "S{deposed} has applied entry {last_index}, and its next entry gets index \
             {next_index}, as if it had kept its conflicting entries\n\
             {hint}"
        );
    }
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
        fixture.try_scenario(2, snapshot_entries_of_an_earlier_term);
        fixture.finish();
    });
}

/// Builds the logs of the diagram. Returns `None` if an unexpected server leads.
fn snapshot_entries_of_an_earlier_term(fixture: &Fixture) -> Option<()> {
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
    let last_index = fixture.propose(first, &random_command())?.index;
    wait_up_to(secs(1), || fixture.count_applied(last_index) >= 2)
}
