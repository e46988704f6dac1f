//! Part 3D: a snapshot arrives at a server whose log is longer than the snapshot, but conflicts.

use tester::lab_test;

use crate::causes::has_saved;
use crate::harness::{Fixture, ms, random_command};
use crate::servers::SNAPSHOT_INTERVAL;

/// A deposed leader has an entry at the snapshot's last index, but of another term, so it must
/// discard its whole log (Figure 13, steps 6 and 7). It is then as up to date as the others, and
/// can be elected. Catches: entries that are kept after a snapshot without comparing terms, and an
/// InstallSnapshot handler that does not adopt a later term.
///
/// ```text
///   index     1   2  …  9  10  …  21
///   deposed   T1  T1 …  T1 T1  …  T1
///   others    [ snapshot, T2 ]
/// ```
#[test]
fn a_snapshot_replaces_a_conflicting_log_3d() {
    lab_test!(|| {
        let f = Fixture::with_snapshots("Test (3D): a snapshot over a wrong log", 3, true, true);
        f.attempts(2, round);
        f.finish();
    });
}

/// One attempt. `None` if a different server than planned leads.
fn round(f: &Fixture) -> Option<()> {
    let deposed = f.leader();
    f.cut(deposed);
    let stale = random_command();
    let proposed = (0..2 * SNAPSHOT_INTERVAL).filter_map(|_| f.start(deposed, &stale));
    let stale_end = proposed.max().map_or(0, |(index, _)| index);
    // The new leader gets no entry after the snapshot. Such an entry would conflict with the stale
    // ones and remove them, which would hide the mistake.
    let ends_with_snapshot = |index: &u64| (index + 1).is_multiple_of(SNAPSHOT_INTERVAL);
    let last = (0..).map(|_| f.one(&random_command(), 2, true)).find(ends_with_snapshot)?;
    labrt::sleep(ms(200)); // for the services to take their snapshots

    // Nothing from the deposed leader arrives at first, so the new one keeps sending its snapshot,
    // and no other message tells the deposed one about the new term.
    for other in [deposed + 1, deposed + 2] {
        f.set_requests(deposed, other, false);
        f.lose_answers(other, deposed);
    }
    let term = |i: usize| f.peers.state(i % 3).map_or(0, |(term, _)| term);
    let (new_term, requests) = (term(deposed + 1), f.group().rpc_count(deposed));
    f.join(deposed);
    let adopted = (0..3).find_map(|_| f.soon(|| term(deposed) >= new_term));
    assert!(
        adopted.is_some() || f.group().rpc_count(deposed) == requests,
        "S{deposed} stays in T{}, although it gets requests, and another server has reached \
         T{new_term}\n\
         hint: does InstallSnapshot adopt it? A later term counts in any message (Figure 2, All \
         Servers)",
        term(deposed)
    );
    (1..3).for_each(|i| f.set_requests(deposed + i, deposed, true));
    f.wait(last, 3, None);

    // From now on, it is the only server that can ask for votes.
    f.split(&[&[0], &[1], &[2]]);
    (1..3).for_each(|i| f.set_requests(deposed, deposed + i, true));
    f.set_clock_rate(deposed, 250);
    let leads = || f.peers.state(deposed).is_some_and(|(_, leads)| leads);
    let elected = (0..10).find_map(|_| f.soon(leads));
    f.set_clock_rate(deposed, 100);
    let hint = "hint: is the whole log discarded unless it contains the snapshot's last entry with \
                the same term (Figure 13, steps 6 and 7)?";
    if elected.is_none() && stale_end > last && has_saved(&f.disk(deposed), &stale.encode()) {
        panic!(
            "S{deposed} has applied entry {last}, still has conflicting entries on its disk, and \
             is not elected within 10 s\n\
             {hint}"
        );
    }
    assert!(
        elected.is_some(),
        "S{deposed} has applied all {last} entries and is the only server that can ask for votes, \
         but is not elected within 10 s\n\
         hint: does its log end with the index and the term of the snapshot's last entry?"
    );
    let (next, _) = f.start(deposed, &random_command())?;
    assert!(
        next <= last + 1 || next != stale_end + 1,
        "S{deposed} has applied entry {last}, and its next entry gets index {next}, as if it had \
         kept its conflicting entries\n\
         {hint}"
    );
    Some(())
}

/// The conflicting entry may also be of a *later* term than the snapshot, as in Figure 8. Catches:
/// a follower that keeps its log unless that entry is of an earlier term, and never catches up.
///
/// ```text
///   index    1   2   …     9  10  11  12
///   first    [ snapshot, T1 ] T1  T1  T3
///   second   T1  T2  …    T2  T2  T2
/// ```
#[test]
fn a_snapshot_replaces_entries_of_a_later_term_3d() {
    lab_test!(|| {
        let f = Fixture::with_snapshots("Test (3D): a snapshot over a later term", 3, true, true);
        f.attempts(2, |f| {
            let first = f.leader();
            let (second, voter) = ((first + 1) % 3, (first + 2) % 3);
            let propose_alone = |at| {
                f.split(&[&[0], &[1], &[2]]);
                (0..SNAPSHOT_INTERVAL).try_for_each(|_| f.start(at, &random_command()).map(drop))
            };
            propose_alone(first)?;
            f.elect(second, &[second, voter])?;
            propose_alone(second)?;
            f.elect(first, &[first, voter])?;
            let (last, _) = f.start(first, &random_command())?;
            f.soon(|| f.peers.committed(last).0 >= 2)
        });
        f.finish();
    });
}
