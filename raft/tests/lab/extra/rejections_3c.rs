//! Parts 3C and 3D: a server rejects a request, and must keep its committed entries.
//!
//! Two of three servers commit two entries. One of the two, the holder, restarts, so it no longer
//! knows that they are committed. It then gets requests that it must reject. Its replies are lost,
//! so nobody repairs its log. Finally the other of the two goes down, and the next leader has the
//! entries only if the holder has kept them.
//!
//! In the fixture (`harness.rs`), `start` proposes a command at one server without waiting, `split`
//! partitions the network, `down` shuts a server down, `soon` waits up to a second for a condition,
//! and `attempts` repeats a scenario, which may give up by returning `None`.

use std::time::Duration;

use tester::{Finding, Findings, lab_test, run_time};

use super::saved_3c::restart_once;
use super::{
    commit_up_to_a_snapshot, replace_leader, server_name, status, three_servers,
    three_servers_with_snapshots,
};
use crate::causes::has_saved;
use crate::harness::{
    FAST_CLOCK, Fixture, NORMAL_CLOCK, ms, random_command, slow_link, third_server,
};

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
    /// The request that is rejected, in the words of a report.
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
/// but no entry before it (AppendEntries, 2 and 3).
///
/// Catches: a follower that drops the whole conflicting term, one that cuts its log back to its
/// commit index when it rejects entries or refuses a vote, and one that changes its log before it
/// has compared the terms.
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
        let fixture = three_servers("Test (3C): the log after a rejected request");
        restart_once(&fixture);
        for reason in
            [Reason::Conflict, Reason::ShortLog, Reason::OldEntries, Reason::OutdatedCandidate]
        {
            fixture.attempts(1, |fixture| reject_and_check_log(fixture, reason));
        }
        fixture.finish();
    });
}

/// The holder rejects the snapshot of a deposed leader, and must keep its log.
///
/// Catches: an InstallSnapshot handler that discards the log before it has checked the request.
#[test]
fn a_rejected_snapshot_removes_no_committed_entry_3d() {
    lab_test!(|| {
        let fixture = three_servers_with_snapshots("Test (3D): the log after a rejected snapshot");
        fixture.attempts(1, |fixture| reject_and_check_log(fixture, Reason::OldSnapshot));
        fixture.finish();
    });
}

/// One attempt. `None` if a step takes too long. The check at the end is Leader Completeness
/// (Figure 3), so it also holds for a Raft that sends other requests than planned.
fn reject_and_check_log(fixture: &Fixture, reason: Reason) -> Option<()> {
    let behind = fixture.leader_now()?;
    if reason == Reason::OldSnapshot {
        // The server that misses the snapshot cannot win the next election, so it is the holder.
        fixture.split(&[&[behind, (behind + 1) % 3]]);
        commit_up_to_a_snapshot(fixture, behind)?;
    }

    // Two servers commit entries that the deposed leader, `behind`, lacks.
    let leader = replace_leader(fixture, behind)?;
    let _ = fixture.start(behind, &random_command());
    // With two entries, the log of `behind` is too short as well as wrong.
    let command = random_command();
    fixture.start(leader, &random_command())?;
    let (index, term) = fixture.start(leader, &command)?;
    fixture.soon(|| fixture.peers.committed(index) == (2, Some(command.clone())))?;
    let voter = third_server(behind, leader);
    let committed_at =
        fixture.peers.delivered_at(leader, index).max(fixture.peers.delivered_at(voter, index));

    // The holder restarts. While it is down, another server gets ready to send the request.
    fixture.isolate_all();
    let holder = if reason == Reason::OldSnapshot { voter } else { leader };
    let other = third_server(behind, holder);
    if reason == Reason::Conflict {
        fixture.start(holder, &random_command())?;
        labrt::sleep(ms(100)); // a task may save in the background
    }
    fixture.down(holder);
    let sender = prepare_sender(fixture, reason, other, behind);
    fixture.restart(holder);
    let sender = sender?;

    // The holder rejects a few requests, and nobody hears its replies.
    let had_saved = has_saved(&fixture.disk(holder), &command.encode());
    let sent_at = run_time();
    let requests = fixture.group().rpc_count(holder);
    fixture.lose_answers(sender, holder);
    let _ = fixture.within_secs(2, || fixture.group().rpc_count(holder) >= requests + 4);
    if reason == Reason::OutdatedCandidate {
        fixture.set_clock_rate(behind, NORMAL_CLOCK);
    }

    // Now only the holder can have the entries. The next leader's first index shows if it has them.
    fixture.down(other);
    fixture.split(&[&[holder, behind]]);
    let down_at = run_time();
    let leads = |&server: &usize| fixture.leads_after(server, term);
    let elected = || [holder, behind].into_iter().find(leads);
    if fixture.within_secs(5, || elected().is_some()).is_some()
        && let Some(new_leader) = elected()
        && let Some((next_index, new_term)) = fixture.start(new_leader, &random_command())
        && next_index <= index
    {
        let failure = LostEntry {
            reason,
            holder,
            other,
            behind,
            sender,
            new_leader,
            new_term,
            index,
            next_index,
            had_saved,
            committed_at,
            sent_at,
            down_at,
        };
        failure.report();
    }
    fixture.restart(other);
    Some(())
}

/// A server was elected without the committed entry at `index`.
struct LostEntry {
    reason: Reason,
    holder: usize,
    other: usize,
    behind: usize,
    sender: usize,
    new_leader: usize,
    new_term: u64,
    index: u64,
    next_index: u64,
    had_saved: bool,
    committed_at: Duration,
    sent_at: Duration,
    down_at: Duration,
}

impl LostEntry {
    /// Fails the test, with these observations as the steps of its report.
    fn report(self) {
        let Self { holder, other, behind, sender, new_leader, new_term, index, next_index, .. } =
            self;
        let observed = format!(
            "S{new_leader} was elected in T{new_term} without entry {index}, which S{holder} and \
             S{other} have delivered"
        );
        let both = [holder, other].map(server_name);
        let request = self.reason.request();
        let sent = format!("S{holder} has restarted, and S{sender} should now send it {request}");

        let mut finding = Finding::new("a leader has every committed entry", observed)
            .nodes([holder, other, behind].map(server_name))
            .step(
                self.committed_at,
                both,
                format!("S{holder} and S{other} have now delivered entry {index}"),
            )
            .step(self.sent_at, [sender, holder].map(server_name), sent)
            .step(self.down_at, [server_name(other)], format!("S{other} is shut down"))
            .step(
                run_time(),
                [server_name(new_leader)],
                format!("S{new_leader} gives index {next_index} to a new command"),
            );
        if self.had_saved {
            finding = finding.hint(format!(
                "S{holder} had the entry on its disk. Does it remove entries when it rejects \
                 {request}, or vote for a server that lacks them (§5.4.1)?"
            ));
        }
        Findings::of_run().fail(finding);
    }
}

/// Returns the server whose next requests the holder must reject for this `reason`, or `None` if it
/// is not elected in time.
fn prepare_sender(fixture: &Fixture, reason: Reason, other: usize, behind: usize) -> Option<usize> {
    match reason {
        Reason::Conflict | Reason::ShortLog => lead_with_a_longer_log(fixture, other, behind),
        Reason::OldEntries | Reason::OldSnapshot => Some(behind),
        Reason::OutdatedCandidate => {
            fixture.down(behind);
            fixture.restart(behind);
            fixture.set_clock_rate(behind, FAST_CLOCK); // so that its term overtakes the holder's
            Some(behind)
        }
    }
}

/// Lets `server` append an entry as the leader, and then win another term, in which its requests
/// begin with that entry as prevLogIndex. Returns `server`, or `None` if it is not elected.
fn lead_with_a_longer_log(fixture: &Fixture, server: usize, voter: usize) -> Option<usize> {
    elect_without_repair(fixture, server, voter)?;
    fixture.start(server, &random_command())?;
    labrt::sleep(ms(100)); // a task may save in the background
    fixture.down(server);
    fixture.restart(server);
    elect_without_repair(fixture, server, voter)?;
    Some(server)
}

/// Lets an isolated server win the vote of `voter`. The link between them is slow, and is cut
/// before the new leader has learned which entries the voter lacks.
fn elect_without_repair(fixture: &Fixture, server: usize, voter: usize) -> Option<()> {
    fixture.set_link(server, voter, slow_link(ms(40)));
    fixture.set_clock_rate(server, FAST_CLOCK);
    let elected = fixture.within_secs(3, || status(fixture, server).is_leader());
    fixture.block_requests(server, voter);
    fixture.set_clock_rate(server, NORMAL_CLOCK);
    elected
}
