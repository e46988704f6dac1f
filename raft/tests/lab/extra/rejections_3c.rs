//! Parts 3C and 3D: a server rejects a request, and must keep its committed entries.
//!
//! Two of three servers commit two entries. One of the two, the holder, restarts, so it no longer
//! knows that they are committed. It then gets requests that it must reject. Its replies are lost,
//! so nobody repairs its log. Finally the other of the two goes down, and the next leader has the
//! entries only if the holder has kept them.

use labrpc::LinkFaults;
use tester::{Finding, Findings, lab_test, run_time};

use super::saved_3c::restart_once;
use super::{commit_up_to_a_snapshot, name, replace_leader, status, three_servers};
use crate::causes::has_saved;
use crate::harness::{Fixture, ms, random_command};

/// Why the holder must reject the requests.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Reason {
    Conflict,
    ShortLog,
    OldEntries,
    OldSnapshot,
    OutdatedCandidate,
}

impl Reason {
    fn request(self) -> &'static str {
        match self {
            Reason::Conflict => "an AppendEntries with another term at prevLogIndex",
            Reason::ShortLog => "an AppendEntries whose prevLogIndex is beyond its log",
            Reason::OldEntries => "an AppendEntries of an earlier term",
            Reason::OldSnapshot => "an InstallSnapshot of an earlier term",
            Reason::OutdatedCandidate => "a RequestVote of a candidate with an outdated log",
        }
    }
}

/// A follower may remove the conflicting entry at prevLogIndex as soon as it rejects the request,
/// but no entry before it (AppendEntries, 2 and 3). Catches: a follower that drops the whole
/// conflicting term, one that cuts its log back to its commit index when it rejects entries or
/// refuses a vote, and one that changes its log before it has compared the terms.
///
/// ```text
///   index    1    2    3    4
///   holder   T1   T2   T2   T2     2 and 3 are committed; with a short log, it lacks 4
///   other    T1   T2   T2   T3     leads T4, and sends prevLogIndex 4
///   behind   T1   T1               has led T1
/// ```
#[test]
fn a_rejected_request_removes_no_committed_entry_3c() {
    lab_test!(|| {
        tester::require_simulator("change a server's clock");
        let f = three_servers("Test (3C): the log after a rejected request", false);
        restart_once(&f);
        for reason in
            [Reason::Conflict, Reason::ShortLog, Reason::OldEntries, Reason::OutdatedCandidate]
        {
            f.attempts(1, |f| reject(f, reason));
        }
        f.finish();
    });
}

/// Catches: an InstallSnapshot handler that discards the log before it has checked the request.
#[test]
fn a_rejected_snapshot_removes_no_committed_entry_3d() {
    lab_test!(|| {
        let f = three_servers("Test (3D): the log after a rejected snapshot", true);
        f.attempts(1, |f| reject(f, Reason::OldSnapshot));
        f.finish();
    });
}

/// One attempt. `None` if a step takes too long. The check at the end is Leader Completeness
/// (Figure 3), so it also holds for a Raft that sends other requests than planned.
fn reject(f: &Fixture, reason: Reason) -> Option<()> {
    let behind = f.leader_now()?;
    if reason == Reason::OldSnapshot {
        // The server that misses the snapshot cannot win the next election, so it is the holder.
        f.split(&[&[behind, (behind + 1) % 3]]);
        commit_up_to_a_snapshot(f, behind)?;
    }
    let leader = replace_leader(f, behind)?;
    let _ = f.start(behind, &random_command());
    // With two entries, the log of `behind` is too short as well as wrong.
    let command = random_command();
    f.start(leader, &random_command())?;
    let (index, term) = f.start(leader, &command)?;
    f.soon(|| f.peers.committed(index) == (2, Some(command.clone())))?;
    let voter = 3 - behind - leader;
    let committed_at = f.peers.delivered_at(leader, index).max(f.peers.delivered_at(voter, index));

    f.split(&[&[0], &[1], &[2]]);
    let holder = if reason == Reason::OldSnapshot { voter } else { leader };
    let other = 3 - behind - holder;
    if reason == Reason::Conflict {
        f.start(holder, &random_command())?;
        labrt::sleep(ms(100)); // a task may save in the background
    }
    f.down(holder);
    let sender = match reason {
        Reason::Conflict | Reason::ShortLog => lead_with_a_longer_log(f, other, behind),
        Reason::OldEntries | Reason::OldSnapshot => Some(behind),
        Reason::OutdatedCandidate => {
            f.down(behind);
            f.restart(behind);
            f.set_clock_rate(behind, 250); // so that its term overtakes the holder's
            Some(behind)
        }
    };
    f.restart(holder);
    let sender = sender?;
    let had_saved = has_saved(&f.disk(holder), &command.encode());
    let (sent_at, requests) = (run_time(), f.group().rpc_count(holder));
    f.lose_answers(sender, holder);
    let _ = (0..2).find_map(|_| f.soon(|| f.group().rpc_count(holder) >= requests + 4));
    if reason == Reason::OutdatedCandidate {
        f.set_clock_rate(behind, 100);
    }

    f.down(other);
    f.split(&[&[holder, behind]]);
    let down_at = run_time();
    let leads = |&i: &usize| f.peers.state(i).is_some_and(|(now, leads)| leads && now > term);
    let elected = || [holder, behind].into_iter().find(leads);
    if (0..5).any(|_| f.soon(|| elected().is_some()).is_some())
        && let Some(new) = elected()
        && let Some((next, new_term)) = f.start(new, &random_command())
        && next <= index
    {
        let observed = format!(
            "S{new} was elected in T{new_term} without entry {index}, which S{holder} and \
             S{other} have delivered"
        );
        let (both, request) = ([holder, other].map(name), reason.request());
        let sent = format!("S{holder} has restarted, and S{sender} should now send it {request}");
        let mut finding = Finding::new("a leader has every committed entry", observed)
            .nodes([holder, other, behind].map(name))
            .step(
                committed_at,
                both,
                format!("S{holder} and S{other} have now delivered entry {index}"),
            )
            .step(sent_at, [sender, holder].map(name), sent)
            .step(down_at, [name(other)], format!("S{other} is shut down"))
            .step(run_time(), [name(new)], format!("S{new} gives index {next} to a new command"));
        if had_saved {
            finding = finding.hint(format!(
                "S{holder} had the entry on its disk. Does it remove entries when it rejects \
                 {request}, or vote for a server that lacks them (§5.4.1)?"
            ));
        }
        Findings::of_run().fail(finding);
    }
    f.restart(other);
    Some(())
}

/// Lets `server` append an entry as the leader, and then win another term, in which its requests
/// begin with that entry as prevLogIndex. Returns `server`, or `None` if it is not elected.
fn lead_with_a_longer_log(f: &Fixture, server: usize, voter: usize) -> Option<usize> {
    elect_without_repair(f, server, voter)?;
    f.start(server, &random_command())?;
    labrt::sleep(ms(100)); // a task may save in the background
    f.down(server);
    f.restart(server);
    elect_without_repair(f, server, voter)?;
    Some(server)
}

/// Lets an isolated server win the vote of `voter`. The link between them is slow, and is cut
/// before the new leader has learned which entries the voter lacks.
fn elect_without_repair(f: &Fixture, server: usize, voter: usize) -> Option<()> {
    f.set_link(server, voter, LinkFaults { latency: ms(40), ..LinkFaults::default() });
    f.set_clock_rate(server, 250);
    let elected = (0..3).find_map(|_| f.soon(|| status(f, server).is_leader()));
    f.set_requests(server, voter, false);
    f.set_clock_rate(server, 100);
    elected
}
