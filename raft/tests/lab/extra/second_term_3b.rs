//! Part 3B: a server leads for the second time, and must forget what it knew about its followers.

use labrpc::LinkFaults;
use raft::Tuning;
use tester::{ClusterOptions, Finding, Findings, lab_test, run_time};

use super::{name, status};
use crate::harness::{Fixture, ms, random_command};

/// This takes five servers, because with three, an entry that one follower has acknowledged is
/// committed. Catches: a matchIndex that outlives its term, and a leader that counts replies
/// instead of followers.
///
/// ```text
///   A leads T1   only B acknowledges the entries 2 to 7
///   C leads T2   its entry 2 replaces them
///   A leads T3   only D acknowledges entry 3, several times
/// ```
#[test]
fn a_re_elected_leader_counts_afresh_3b() {
    lab_test!(|| {
        let options = ClusterOptions::new(5).tuning(Tuning::paper());
        let f = Fixture::with_options("Test (3B): a second term of office", options, 5, false);
        f.cluster.set_long_delays(false);
        f.attempts(2, round);
        f.finish();
    });
}

/// Lets `voters` elect `who`. They cannot ask for votes themselves, and reach neither of the two
/// other servers. `None` if `who` does not lead soon.
fn elect(f: &Fixture, who: usize, voters: [usize; 2]) -> Option<()> {
    f.split(&[&[who], &voters[..1], &voters[1..]]);
    voters.into_iter().for_each(|voter| f.set_requests(who, voter, true));
    f.set_clock_rate(who, 250);
    let elected = (0..5).find_map(|_| f.soon(|| status(f, who).is_leader()));
    f.set_clock_rate(who, 100);
    elected
}

/// `None` if other servers than planned lead.
fn round(f: &Fixture) -> Option<()> {
    let first = f.leader_now()?;
    let [a, b, c, d, e] = [0, 1, 2, 3, 4].map(|i| (first + i) % 5);
    f.split(&[&[a, b]]);
    let (stale, _) = (0..6).filter_map(|_| f.start(a, &random_command())).max()?;
    let sent_at = run_time();
    labrt::sleep(ms(50));
    elect(f, c, [d, e])?;
    f.split(&[&[a, b, c, d, e]]);
    let (index, _) = f.start(c, &random_command())?;
    f.soon(|| f.peers.committed(index).0 == 5)?;
    let replaced_at = (0..5).map(|server| f.peers.delivered_at(server, index)).max()?;
    elect(f, a, [d, e])?;

    f.split(&[&[a, d]]);
    // The replies take longer than a heartbeat interval, so the entry may be sent several times.
    f.set_link(a, d, LinkFaults { latency: ms(110), ..LinkFaults::default() });
    let ((index, term), proposed_at) = (f.start(a, &random_command())?, run_time());
    labrt::sleep(ms(600));
    if f.peers.committed(index).0 > 0 {
        let observed = format!("entry {index} is committed; only two of five servers can have it");
        let delivered_at = (0..5).map(|server| f.peers.delivered_at(server, index)).min()?;
        let appends =
            format!("S{a} leads T{term}, and appends entry {index}; it reaches only S{d}");
        let finding = Finding::new("nothing is committed without a majority", observed)
            .nodes([a, b, d].map(name))
            .step(sent_at, [name(a)], format!("S{a} appends up to {stale}; it reaches only S{b}"))
            .step(replaced_at, [name(c)], format!("S{c} has led, and all have applied more"))
            .step(proposed_at, [name(a)], appends)
            .step(delivered_at, [name(a)], format!("entry {index} is delivered"))
            .hint("is matchIndex reset after each election, and does each follower count once?");
        Findings::of_run().fail(finding);
    }
    Some(())
}
