//! Part 3B: a server leads for the second time, and must forget what it knew about its followers.
//!
//! In the fixture (`harness.rs`), `start` proposes a command at one server without waiting, `split`
//! partitions the network, `soon` waits up to a second for a condition, and `attempts` repeats a
//! scenario, which may give up by returning `None`.

use std::time::Duration;

use tester::{Finding, Findings, lab_test, run_time};

use super::{server_name, status};
use crate::harness::{
    FAST_CLOCK, Fixture, NORMAL_CLOCK, heartbeats, ms, random_command, slow_link,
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
        fixture.cluster.set_long_delays(false);
        fixture.attempts(2, lead_twice);
        fixture.finish();
    });
}

/// Lets `voters` elect `candidate`. They cannot ask for votes themselves, and reach neither of the
/// two other servers. `None` if `candidate` does not lead soon.
fn elect(fixture: &Fixture, candidate: usize, voters: [usize; 2]) -> Option<()> {
    fixture.split(&[&[candidate], &voters[..1], &voters[1..]]);
    for voter in voters {
        fixture.allow_requests(candidate, voter);
    }
    fixture.set_clock_rate(candidate, FAST_CLOCK);
    let elected = fixture.within_secs(5, || status(fixture, candidate).is_leader());
    fixture.set_clock_rate(candidate, NORMAL_CLOCK);
    elected
}

/// Plays the three terms of the diagram. Returns `None` if other servers than planned lead.
fn lead_twice(fixture: &Fixture) -> Option<()> {
    /// Enough entries that B's old matchIndex lies beyond the entry of T3.
    const STALE_ENTRIES: u64 = 6;

    let a = fixture.leader_now()?;
    let [b, c, d, e] = fixture.others(a);

    // T1: only B acknowledges A's entries, so they are not committed.
    fixture.split(&[&[a, b]]);
    let last_stale_index = fixture.propose_many(a, STALE_ENTRIES)?;
    let sent_at = run_time();
    labrt::sleep(ms(50)); // for B's replies

    // T2: C replaces them on all servers.
    elect(fixture, c, [d, e])?;
    fixture.heal();
    let (replacement, _) = fixture.start(c, &random_command())?;
    fixture.soon(|| fixture.count_applied(replacement) == 5)?;
    let replaced_at = (0..5).map(|server| fixture.peers.delivered_at(server, replacement)).max()?;

    // T3: A leads again, and reaches only D.
    elect(fixture, a, [d, e])?;
    fixture.split(&[&[a, d]]);
    // The replies take longer than a heartbeat interval, so the entry may be sent several times.
    fixture.set_link(a, d, slow_link(ms(110)));
    let (index, term) = fixture.start(a, &random_command())?;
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
    last_stale_index: u64,
    index: u64,
    term: u64,
    sent_at: Duration,
    replaced_at: Duration,
    proposed_at: Duration,
}

impl MinorityCommit {
    /// Fails the test, with these observations as the steps of its report.
    fn report(self, fixture: &Fixture) {
        let Self { servers: [a, b, c, d], last_stale_index, index, term, .. } = self;
        let observed = format!("entry {index} is committed; only two of five servers can have it");
        let delivered_at = (0..5)
            .map(|server| fixture.peers.delivered_at(server, index))
            .min()
            .expect("there are five servers");
        let appends =
            format!("S{a} leads T{term}, and appends entry {index}; it reaches only S{d}");

        let finding = Finding::new("nothing is committed without a majority", observed)
            .nodes([a, b, d].map(server_name))
            .step(
                self.sent_at,
                [server_name(a)],
                format!("S{a} appends up to {last_stale_index}; it reaches only S{b}"),
            )
            .step(
                self.replaced_at,
                [server_name(c)],
                format!("S{c} has led, and all have applied more"),
            )
            .step(self.proposed_at, [server_name(a)], appends)
            .step(delivered_at, [server_name(a)], format!("entry {index} is delivered"))
            .hint("is matchIndex reset after each election, and does each follower count once?");
        Findings::of_run().fail(finding);
    }
}
