//! Part 3B: a server leads for the second time, and must forget what it knew about its followers.
//!
//! A scenario returns `None` if it cannot set up its situation, which is not a failure. After each
//! attempt, `try_scenario` restores the links and checks that all servers can still commit. Figures
//! and sections are those of the extended Raft paper.

use std::time::Duration;

use tester::lab_test;
use tester::safety::{Finding, Findings};
use tester::timeline::run_time;

use super::evidence::ServerEvidence;
use crate::harness::{
    FAST_CLOCK, Fixture, NORMAL_CLOCK, Proposal, heartbeats, ms, random_command, secs, slow_link,
    wait_up_to,
};

/// Acknowledgements from an earlier term of the same leader must not count (Figure 2, Leaders).
/// This takes five servers, because with three, an entry that one follower has acknowledged is
/// committed.
///
/// Catches: a matchIndex that outlives its term, and a leader that counts replies instead of
/// followers.
///
/// ```text
///   A leads T1   only B acknowledges the entries 2 to 7
///   C leads T2   its entry 2 replaces them
///   A leads T3   only D acknowledges entry 3, several times
/// ```
#[test]
fn a_re_elected_leader_counts_afresh_3b() {
    lab_test!(|| {
        let fixture = Fixture::with_paper_rules("Test (3B): a second term of office", 5);
        fixture.fail_lost_calls_quickly();
        fixture.try_scenario(2, lead_twice);
        fixture.finish();
    });
}

/// Lets `voters` elect `candidate`. They cannot ask for votes themselves, and reach neither of the
/// two other servers. `None` if `candidate` does not lead soon.
fn elect_unopposed(fixture: &Fixture, candidate: usize, voters: [usize; 2]) -> Option<()> {
    fixture.partition(&[&[candidate], &voters[..1], &voters[1..]]);
    for voter in voters {
        fixture.allow_requests(candidate, voter);
    }
    fixture.set_clock_rate(candidate, FAST_CLOCK);
    let elected = wait_up_to(secs(5), || fixture.status(candidate).is_leader());
    fixture.set_clock_rate(candidate, NORMAL_CLOCK);
    elected
}

/// Plays the three terms of the diagram. Returns `None` if unexpected servers lead.
fn lead_twice(fixture: &Fixture) -> Option<()> {
    /// Enough entries that B's old matchIndex lies beyond the entry of T3.
    const STALE_ENTRIES: u64 = 6;

    let a = fixture.leader_now()?;
    let [b, c, d, e] = fixture.others(a);

    // T1: only B acknowledges A's entries, so they are not committed.
    fixture.partition(&[&[a, b]]);
    let last_stale_index = fixture.propose_many(a, STALE_ENTRIES)?;
    let sent_at = run_time();
    labrt::sleep(ms(50)); // for B's replies

    // T2: C replaces them on all servers.
    elect_unopposed(fixture, c, [d, e])?;
    fixture.heal();
    let replacement = fixture.propose(c, &random_command())?.index;
    wait_up_to(secs(1), || fixture.count_applied(replacement) == 5)?;
    let replaced_at = (0..5).map(|server| fixture.peers.delivered_at(server, replacement)).max()?;

    // T3: A leads again, and reaches only D.
    elect_unopposed(fixture, a, [d, e])?;
    fixture.partition(&[&[a, d]]);
    // The replies take longer than a heartbeat interval, so the entry may be sent several times.
    fixture.set_link(a, d, slow_link(ms(110)));
    let Proposal { index, term } = fixture.propose(a, &random_command())?;
    let proposed_at = run_time();
    labrt::sleep(heartbeats(6));

    if fixture.count_applied(index) > 0 {
        let failure = MinorityCommit {
            servers: [a, b, c, d],
            last_stale_index,
            index,
            term,
            sent_at,
            replaced_at,
            proposed_at,
        };
        failure.report(fixture);
    }
    Some(())
}

/// The entry at `index` was committed with two copies. `servers` are A to D of the diagram.
struct MinorityCommit {
    servers: [usize; 4],
    /// The last entry of A's first term.
    last_stale_index: u64,
    index: u64,
    /// A's second term.
    term: u64,
    /// When A appended the entries of its first term.
    sent_at: Duration,
    /// When all servers had applied C's entry.
    replaced_at: Duration,
    /// When A appended the entry at `index`.
    proposed_at: Duration,
}

impl MinorityCommit {
    /// Fails the test, with these observations as the steps of its report.
    fn report(self, fixture: &Fixture) {
        let Self { servers: [a, b, c, d], last_stale_index, index, term, .. } = self;
        let observed = format!("entry {index} was committed; only two of five servers can have it");
        let delivered_at = (0..5)
            .map(|server| fixture.peers.delivered_at(server, index))
            .min()
            .expect("there are five servers");
        let appends =
            format!("S{a} leads T{term}, and appends entry {index}; it reaches only S{d}");

        let finding = Finding::new("nothing is committed without a majority", observed)
            .servers([a, b, d])
            .event(
                self.sent_at,
                a,
                format!("S{a} appends up to {last_stale_index}; it reaches only S{b}"),
            )
            .event(self.replaced_at, c, format!("S{c} has led, and all have applied more"))
            .event(self.proposed_at, a, appends)
            .event(delivered_at, a, format!("entry {index} is delivered"))
            .hint(
                "is matchIndex reset after each election, is a late reply from an earlier term \
                 ignored, and does each follower count once?",
            );
        Findings::of_run().fail(finding);
    }
}
