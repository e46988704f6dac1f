//! Parts 3C and 3D: a server rejects a request, and must keep its committed entries.
//!
//! Two of three servers commit two entries. One of the two, the holder, restarts, so it no longer
//! knows that they are committed. It then gets requests that it must reject. Its replies are lost,
//! so nobody repairs its log. Finally the other of the two goes down, and the next leader has the
//! entries only if the holder has kept them.
//!
//! A scenario returns `None` if it cannot set up its situation, which is not a failure. After each
//! attempt, `try_scenario` restores the links and checks that all servers can still commit. Figures
//! and sections are those of the extended Raft paper.

use std::time::Duration;

use tester::lab_test;
use tester::safety::{Finding, Findings};
use tester::timeline::run_time;

use super::evidence::{ServerEvidence, server_name};
use super::{
    commit_up_to_a_snapshot, replace_leader, restart_once, three_servers,
    three_servers_with_snapshots,
};
use crate::causes::has_saved;
use crate::harness::{
    FAST_CLOCK, Fixture, NORMAL_CLOCK, Proposal, ms, random_command, secs, slow_link, third_server,
    wait_up_to,
};
use crate::servers::Cmd;

/// Why the holder must reject the requests.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Reason {
    /// Its entry at the leader's prevLogIndex has another term.
    Conflict,
    /// Its log ends before the leader's prevLogIndex.
    ShortLog,
    /// The entries come from a deposed leader.
    OldEntries,
    /// The snapshot comes from a deposed leader.
    OldSnapshot,
    /// The candidate that asks for its vote lacks the committed entries.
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
        tester::verdicts::require_simulator("change a server's clock");
        let fixture = three_servers("Test (3C): the log after a rejected request");
        restart_once(&fixture);
        for reason in
            [Reason::Conflict, Reason::ShortLog, Reason::OldEntries, Reason::OutdatedCandidate]
        {
            fixture.try_scenario(1, |fixture| reject_and_check_log(fixture, reason));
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
        fixture.try_scenario(1, |fixture| reject_and_check_log(fixture, Reason::OldSnapshot));
        fixture.finish();
    });
}

/// The last of the committed entries, and the part that each server plays for it.
struct CommittedEntry {
    command: Cmd,
    index: u64,
    term: u64,
    /// When both `holder` and `other` had delivered it.
    committed_at: Duration,
    /// The server that has the entry, and must keep it while it rejects requests.
    holder: usize,
    /// The second server with the entry, which is shut down in the end.
    other: usize,
    /// A deposed leader that lacks the entry.
    behind: usize,
}

/// The requests that the holder has had to reject.
struct Rejection {
    reason: Reason,
    sender: usize,
    sent_at: Duration,
    /// Whether the committed entry was found on the holder's disk before these requests.
    was_entry_saved: bool,
}

/// Runs the scenario of this file once. Returns `None` if a step takes too long.
fn reject_and_check_log(fixture: &Fixture, reason: Reason) -> Option<()> {
    let entry = commit_on_two_servers(fixture, reason)?;
    let sender = restart_holder(fixture, reason, &entry)?;
    let rejection = provoke_rejections(fixture, reason, sender, &entry);
    let outcome = check_next_leader_has_entry(fixture, &entry, &rejection);
    fixture.restart(entry.other);
    outcome
}

/// Replaces the leader, and commits two entries without it.
fn commit_on_two_servers(fixture: &Fixture, reason: Reason) -> Option<CommittedEntry> {
    let behind = fixture.leader_now()?;
    if reason == Reason::OldSnapshot {
        // The server that misses the snapshot cannot win the next election, so it is the holder.
        fixture.partition(&[&[behind, fixture.next_server(behind)]]);
        commit_up_to_a_snapshot(fixture, behind)?;
    }

    // Two servers commit entries that the deposed leader, `behind`, lacks.
    let leader = replace_leader(fixture, behind)?;
    fixture.propose(behind, &random_command());
    // With two entries, the log of `behind` is too short as well as wrong.
    let command = random_command();
    fixture.propose(leader, &random_command())?;
    let Proposal { index, term } = fixture.propose(leader, &command)?;
    wait_up_to(secs(1), || fixture.peers.committed(index) == (2, Some(command.clone())))?;
    let voter = third_server(behind, leader);
    let committed_at =
        fixture.peers.delivered_at(leader, index).max(fixture.peers.delivered_at(voter, index));

    let holder = if reason == Reason::OldSnapshot { voter } else { leader };
    let other = third_server(behind, holder);
    Some(CommittedEntry { command, index, term, committed_at, holder, other, behind })
}

/// Restarts the holder, so that it forgets its commit index. While it is down, another server gets
/// ready to send the requests. Returns that server.
fn restart_holder(fixture: &Fixture, reason: Reason, entry: &CommittedEntry) -> Option<usize> {
    fixture.isolate_all();
    if reason == Reason::Conflict {
        // This is entry 4 of the diagram, which the next leader will not have.
        fixture.propose(entry.holder, &random_command())?;
        labrt::sleep(ms(100)); // a task may save in the background
    }

    fixture.shut_down(entry.holder);
    let sender = prepare_sender(fixture, reason, entry.other, entry.behind);
    fixture.restart(entry.holder);
    sender
}

/// Lets a few requests of `sender` reach the holder, and drops the replies.
fn provoke_rejections(
    fixture: &Fixture,
    reason: Reason,
    sender: usize,
    entry: &CommittedEntry,
) -> Rejection {
    let holder = entry.holder;
    let was_entry_saved = has_saved(&fixture.disk(holder), &entry.command.encode());
    let sent_at = run_time();

    let requests_before = fixture.requests_received(holder);
    fixture.drop_replies(sender, holder);
    wait_up_to(secs(2), || fixture.requests_received(holder) >= requests_before + 4);
    if reason == Reason::OutdatedCandidate {
        fixture.set_clock_rate(sender, NORMAL_CLOCK); // `prepare_sender` has sped it up
    }
    Rejection { reason, sender, sent_at, was_entry_saved }
}

/// Shuts down the other server with the entry, so that only the holder can have it, and checks the
/// next leader. This is Leader Completeness (Figure 3), so it also holds for a Raft that has sent
/// other requests than planned.
fn check_next_leader_has_entry(
    fixture: &Fixture,
    entry: &CommittedEntry,
    rejection: &Rejection,
) -> Option<()> {
    let remaining = [entry.holder, entry.behind];
    fixture.shut_down(entry.other);
    fixture.partition(&[&remaining]);
    let down_at = run_time();

    let find_leader =
        || remaining.into_iter().find(|&server| fixture.leads_after(server, entry.term));
    wait_up_to(secs(5), || find_leader().is_some())?;
    let new_leader = find_leader()?;

    // The index of the leader's next entry shows how long its log is.
    let next = fixture.propose(new_leader, &random_command())?;
    if next.index <= entry.index {
        report_lost_entry(entry, rejection, down_at, new_leader, next);
    }
    Some(())
}

/// Returns the server whose next requests the holder must reject for this `reason`, or `None` if it
/// is not elected in time.
fn prepare_sender(fixture: &Fixture, reason: Reason, other: usize, behind: usize) -> Option<usize> {
    match reason {
        Reason::Conflict | Reason::ShortLog => lead_with_a_longer_log(fixture, other, behind),
        Reason::OldEntries | Reason::OldSnapshot => Some(behind),
        Reason::OutdatedCandidate => {
            fixture.shut_down(behind);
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
    fixture.propose(server, &random_command())?;
    labrt::sleep(ms(100)); // a task may save in the background
    fixture.shut_down(server);
    fixture.restart(server);
    elect_without_repair(fixture, server, voter)?;
    Some(server)
}

/// Lets an isolated server win the vote of `voter`. The link between them is slow, and is cut
/// before the new leader has learned which entries the voter lacks.
fn elect_without_repair(fixture: &Fixture, server: usize, voter: usize) -> Option<()> {
    fixture.set_link(server, voter, slow_link(ms(40)));
    fixture.set_clock_rate(server, FAST_CLOCK);
    let elected = wait_up_to(secs(3), || fixture.status(server).is_leader());
    fixture.block_requests(server, voter);
    fixture.set_clock_rate(server, NORMAL_CLOCK);
    elected
}

/// Fails the test because `new_leader` has put its `next` command in place of a committed entry.
fn report_lost_entry(
    entry: &CommittedEntry,
    rejection: &Rejection,
    down_at: Duration,
    new_leader: usize,
    next: Proposal,
) {
    let CommittedEntry { holder, other, behind, index, .. } = *entry;
    let sender = rejection.sender;
    let request = rejection.reason.request();
    let observed = format!(
        "S{new_leader} was elected in T{} without entry {index}, which S{holder} and S{other} have \
         delivered",
        next.term
    );
    let committed = format!("S{holder} and S{other} have now delivered entry {index}");
    let sent = format!("S{holder} has restarted, and S{sender} should now send it {request}");
    let reused = format!("S{new_leader} gives index {} to a new command", next.index);

    let mut finding = Finding::new("a leader has every committed entry", observed)
        .servers([holder, other, behind])
        .step(entry.committed_at, [holder, other].map(server_name), committed)
        .step(rejection.sent_at, [sender, holder].map(server_name), sent)
        .event(down_at, other, format!("S{other} is shut down"))
        .event(run_time(), new_leader, reused);
    if rejection.was_entry_saved {
        finding = finding.hint(format!(
            "S{holder} had the entry on its disk. Does it remove entries when it rejects \
             {request}, or vote for a server that lacks them (§5.4.1)?"
        ));
    }
    Findings::of_run().fail(finding);
}
