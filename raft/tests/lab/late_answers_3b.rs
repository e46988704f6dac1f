//! Part 3B, beyond the course: replies that arrive after the leader's state has changed.

use tester::lab_test;

use crate::budgets::IDLE_BYTES;
use crate::harness::{Fixture, ms, random_command};
use crate::servers::Cmd;

/// A leader is deposed, its entries are replaced, and it becomes leader again. Then a reply from
/// its first term arrives, which says that B has stored two entries. These entries no longer exist,
/// so the reply must not count (Figure 2). Catches: an entry that is committed although only two of
/// five servers have it.
///
/// ```text
///   A leads   A B | C D E    A appends two entries; the answer of B to the second is late
///   C leads   A B | C D E    C appends an entry, which then replaces the two on all servers
///   A leads   A D | B C E    A appends another one; the late answer arrives
/// ```
#[test]
fn answers_of_an_earlier_term_commit_nothing_3b() {
    lab_test!(|| {
        let f = Fixture::new("Test (3B): late answers", 5, true);
        let rounds = if labrt::is_simulated() { 12 } else { 1 };
        f.attempts(rounds, round);
        f.finish();
    });
}

/// One attempt. `None` if a different server than planned leads.
fn round(f: &Fixture) -> Option<()> {
    let a = f.leader();
    let [b, c, d, e] = [1, 2, 3, 4].map(|i| (a + i) % 5);
    f.split(&[&[a, b], &[c, d, e]]);
    f.start(a, &random_command())?;
    labrt::sleep(ms(20));
    f.cluster.set_long_reordering(true);
    f.start(a, &random_command())?;
    labrt::sleep(ms(5));
    f.cluster.set_long_reordering(false);

    f.elect(c, &[c, d, e])?;
    let (replaced, _) = f.start(c, &random_command())?;
    labrt::sleep(ms(20));
    f.split(&[&[a, b, c, d, e]]);
    f.soon(|| f.peers.committed(replaced).0 == 5)?;

    f.elect(a, &[a, b, d, e])?;
    f.split(&[&[a, d], &[b, c, e]]);
    let (index, _) = f.start(a, &random_command())?;
    assert_eq!(index, replaced + 1, "the index of a proposal");
    labrt::sleep(ms(1500));
    assert!(
        f.peers.committed(index).0 == 0,
        "S{a} has committed entry {index} without a majority\n\
         hint: does an acknowledgement of an earlier term count, whether it is late or remembered \
         (Figure 2, Leaders)?"
    );
    Some(())
}

/// A reply to AppendEntries arrives after the leader has replicated fifty more entries. It confirms
/// only the entries of its own request, so it must not change `matchIndex` (Figure 2, Leaders).
/// Catches: a leader that lowers `matchIndex` and sends entries again, or raises it and counts
/// entries as replicated too early.
#[test]
fn a_late_answer_proves_what_its_request_had_3b() {
    lab_test!(|| {
        let f = Fixture::new("Test (3B): late answers of the same term", 3, true);
        f.one(&random_command(), 3, true);
        let leader = f.leader();
        for _ in 0..3 {
            f.cluster.set_long_reordering(true);
            let _ = f.start(leader, &random_command());
            labrt::sleep(ms(5));
            f.cluster.set_long_reordering(false);
            for _ in 0..50 {
                let _ = f.start(leader, &Cmd::Text(tester::randstring(1000)));
            }
            f.one(&random_command(), 3, true);
            labrt::sleep(ms(100));
            let (bytes, rpcs) = (f.cluster.bytes_total(), f.cluster.rpc_total());
            labrt::sleep(ms(2500)); // the answer arrives
            let (bytes, rpcs) = (f.cluster.bytes_total() - bytes, f.cluster.rpc_total() - rpcs);
            assert!(
                bytes <= rpcs * IDLE_BYTES,
                "{bytes} bytes for {rpcs} RPCs, although all servers have all entries\n\
                 hint: does a late answer move `matchIndex` back (Figure 2, Leaders)?"
            );
        }
        (1..3).for_each(|i| f.cut(leader + i));
        if let Some((index, _)) = f.start(leader, &random_command()) {
            labrt::sleep(ms(100));
            let (count, _) = f.peers.committed(index);
            assert!(
                count == 0,
                "S{leader} has committed entry {index}, which no other server has\n\
                 hint: does a late answer count only for the entries of its request (Figure 2, \
                 Leaders)?"
            );
        }
        (1..3).for_each(|i| f.join(leader + i));
        f.one(&random_command(), 3, true);
        f.finish();
    });
}
