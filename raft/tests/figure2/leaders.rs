//! Figure 2, "Rules for Servers: Leaders" (§5.3, §5.4.2), and the times at which a leader sends
//! messages.
//!
//! The tests come in four groups: election and commitment, backing up after a rejection, batching,
//! and lost messages. A leader's calls stay *in flight* until the test answers or fails them.
//!
//! Each test plays the peers of S0, the server under test, in this notation:
//! - `T2` is term 2, and `[1, 1, 2]` is a log, written as the terms of its entries.
//! - `at(3, T2)` is the log position with index 3 and term 2.
//! - A vote request lists the candidate, its term, and the end of its log.
//! - `leader_of(3, log)` is in a group of three, in the term after that of its last entry.
//! - *Probes* are a new leader's first heartbeats. It is *synced* once all have been accepted.

use raft_core::consensus::{Config, Outgoing, RoleKind, Saved};
use raft_core::messages::AppendOutcome;
use raft_core::messages::AppendOutcome::{Conflict, TooShort};
use raft_core::types::Index;

use crate::harness::{Applied, Calls, HEARTBEAT, TestServer, append_args};
use crate::notation::{
    LOG_START, S0, S1, S2, S3, S4, T1, T2, T3, T4, T5, append, at, index, indexes, saved_log,
    vote_request,
};

/// How many ticks an idle leader waits by default before it announces a new commit index.
const ANNOUNCE_DELAY: u64 = 10;

/// The rejection from a follower that has no entries at all.
const LOG_IS_EMPTY: AppendOutcome = TooShort { last: Index::ZERO };

// --- Election and commitment ---------------------------------------------------------------------

/// "Upon election: send initial empty AppendEntries RPCs (heartbeat) to each server".
#[test]
fn a_new_leader_is_heard_at_once() {
    let (server, probes) = TestServer::leader_of(5, &[1, 1]);
    assert_eq!(probes.new_role, Some(RoleKind::Leader));
    assert_eq!(probes.messages.len(), 4);

    for peer in [S1, S2, S3, S4] {
        let args = probes.append_to(peer);
        assert_eq!(args.term, T2);
        assert_eq!(args.leader, S0);
        assert_eq!(args.prev, at(2, T1));
        assert!(args.entries.is_empty());
    }
    assert_eq!(server.node.leader(), Some(S0));
    assert_eq!(server.log_terms(), [1, 1], "it adds no entry, because the labs count indexes");
}

/// Volatile state on leaders: nextIndex "initialized to leader last log index + 1", matchIndex to
/// 0.
#[test]
fn a_new_leader_knows_nothing_of_the_others() {
    let (server, _) = TestServer::leader_of(3, &[1, 1]);
    for peer in [S1, S2] {
        assert_eq!(server.next_index(peer), 3);
        assert_eq!(server.match_index(peer), 0);
    }
}

/// "Reinitialized after election": the progress known from an earlier leadership does not count.
#[test]
fn progress_starts_anew_with_every_election() {
    let mut leader = TestServer::synced_leader_of(3, &[1, 1]);
    assert_eq!(leader.match_index(S1), 2);

    // A request of a later term deposes the leader, which then wins the next election.
    leader.receive(vote_request(S2, T3, LOG_START));
    leader.win_election();
    assert_eq!(leader.node.term(), T4);
    assert_eq!(leader.next_index(S1), 3);
    assert_eq!(leader.match_index(S1), 0);
}

/// "Repeat during idle periods to prevent election timeouts": the leader sends a heartbeat at every
/// heartbeat interval, not more often.
#[test]
fn an_idle_leader_sends_heartbeats() {
    let mut leader = TestServer::synced_leader_of(3, &[1]);
    for _ in 0..3 {
        assert_eq!(leader.node.wake_at(), leader.now + HEARTBEAT);
        assert!(leader.tick_after(HEARTBEAT - 1).messages.is_empty());
        let heartbeats = leader.tick_after(1);
        for peer in [S1, S2] {
            assert!(heartbeats.append_to(peer).entries.is_empty());
            leader.receive_success(heartbeats.call_to(peer));
        }
    }
}

/// "If command received from client: append entry to local log". The leader starts to replicate it
/// at once.
#[test]
fn a_command_is_appended_saved_and_sent_at_once() {
    let mut leader = TestServer::synced_leader_of(3, &[1, 1]);
    let effects = leader.propose("x");
    assert_eq!(effects.proposed, Some(at(3, T2)), "in the leader's term");
    let write = effects.save.log.expect("the entry is saved");
    assert_eq!(write.keep, 2);
    assert_eq!(write.append, indexes(3..=3));

    for peer in [S1, S2] {
        let args = effects.append_to(peer);
        assert_eq!(args.prev, at(2, T1));
        assert_eq!(args.entries.len(), 1);
        assert_eq!(&args.entries[0].command[..], b"x");
    }
    assert_eq!(effects.committed, None, "only one server of three has the entry");
}

/// Candidates do not accept commands either.
#[test]
fn only_leaders_take_commands() {
    let (mut candidate, _) = TestServer::candidate_of(3, &[1]);
    assert_eq!(candidate.propose("x").proposed, None);
    assert_eq!(candidate.log_terms(), [1]);
}

/// "If successful: update nextIndex and matchIndex for follower".
#[test]
fn an_accepted_request_moves_the_followers_progress() {
    let mut leader = TestServer::synced_leader_of(3, &[1]);
    let sent = leader.propose("x");
    leader.receive_success(sent.call_to(S1));
    assert_eq!(leader.match_index(S1), 2);
    assert_eq!(leader.next_index(S1), 3);
    assert_eq!(leader.match_index(S2), 1);
}

/// "If there exists an N such that N > commitIndex, a majority of matchIndex[i] ≥ N, and
/// log[N].term == currentTerm: set commitIndex = N". The leader counts itself.
#[test]
fn entries_commit_on_a_majority_and_not_before() {
    let mut leader = TestServer::synced_leader_of(5, &[]);
    let sent = leader.propose("x");
    assert_eq!(leader.receive_success(sent.call_to(S1)).committed, None, "two of five");

    let effects = leader.receive_success(sent.call_to(S4));
    assert_eq!(effects.committed, Some(indexes(1..=1)), "three of five");
    let effects = leader.receive_success(sent.call_to(S2));
    assert_eq!(effects.committed, None, "an entry commits only once");
    assert_eq!(leader.applied, [Applied::Entry(1, T1)]);
}

/// The commit index is the highest index that a majority has reached, not the end of the leader's
/// log.
#[test]
fn the_majority_has_the_smaller_index() {
    let mut leader = TestServer::synced_leader_of(5, &[]);
    let first = leader.propose("x");
    assert!(leader.receive_success(first.call_to(S1)).messages.is_empty());

    // The log grows to three entries, but no follower acknowledges the later two.
    leader.propose("y");
    leader.propose("z");
    leader.tick_after(HEARTBEAT);

    let effects = leader.receive_success(first.call_to(S2));
    assert_eq!(effects.committed, Some(indexes(1..=1)));
    assert_eq!(leader.node.last(), at(3, T1));
}

/// §5.4.2: "Raft never commits log entries from previous terms by counting replicas".
#[test]
fn entries_of_earlier_terms_are_not_committed_by_counting() {
    let (mut leader, probes) = TestServer::leader_of(3, &[1, 2]);
    for peer in [S1, S2] {
        assert_eq!(leader.receive_success(probes.call_to(peer)).committed, None);
    }
    assert_eq!(leader.match_index(S1), 2, "the follower has both entries");
    assert_eq!(leader.match_index(S2), 2, "the follower has both entries");
    assert_eq!(leader.node.commit(), index(0));

    leader.tick_after(HEARTBEAT);
    assert_eq!(leader.node.commit(), index(0));
}

/// §5.4.2: "once an entry from the current term has been committed in this way, then all prior
/// entries are committed indirectly".
#[test]
fn an_entry_of_this_term_commits_those_before_it() {
    let mut leader = TestServer::synced_leader_of(3, &[1, 2]);
    let sent = leader.propose("x");
    let effects = leader.receive_success(sent.call_to(S1));
    assert_eq!(effects.committed, Some(indexes(1..=3)));
    assert_eq!(
        leader.applied,
        [Applied::Entry(1, T1), Applied::Entry(2, T2), Applied::Entry(3, T3)]
    );
}

/// Figure 3, Leader Append-Only: no event removes an entry from a leader's log.
#[test]
fn a_leader_only_appends() {
    let (mut leader, probes) = TestServer::leader_of(3, &[1, 2, 2]);

    // Both followers disagree with its log.
    leader.receive_rejection(probes.call_to(S1), LOG_IS_EMPTY);
    leader.receive_rejection(probes.call_to(S2), Conflict { term: T1, first: index(1) });
    leader.propose("x");

    // Conflicting entries arrive, with its own term and with an earlier one.
    leader.receive(append(T3).entries(&[3, 3]).commit(3));
    leader.receive(append(T2).entries(&[2, 2]).commit(3));
    assert_eq!(leader.log_terms(), [1, 2, 2, 3]);
}

// --- Refusals: backing up by terms (§5.3) ------------------------------------------------------

/// "If AppendEntries fails because of log inconsistency: decrement nextIndex and retry". First
/// case: the follower's log is too short. The leader continues at its end.
#[test]
fn backing_up_to_the_end_of_a_short_log() {
    let (mut leader, probes) = TestServer::leader_of(3, &[4, 4, 5, 5, 6, 6]);
    let resent = leader.receive_rejection(probes.call_to(S1), TooShort { last: index(2) });
    assert_eq!(resent.append_to(S1).prev, at(2, T4));
    assert_eq!(resent.entry_terms_to(S1), [5, 5, 6, 6]);
    assert!(!resent.has_call_to(S2));
}

/// Second case: the follower has a term that the leader's log lacks. The leader skips all entries
/// of this term at once.
#[test]
fn backing_up_over_a_term_the_leader_lacks() {
    // The leader's log has the terms 4 4 6 6 6, and the follower's has 4 5 5 5 5.
    let (mut leader, probes) = TestServer::leader_of(3, &[4, 4, 6, 6, 6]);
    let resent =
        leader.receive_rejection(probes.call_to(S1), Conflict { term: T5, first: index(2) });
    assert_eq!(resent.append_to(S1).prev, at(1, T4));
    assert_eq!(resent.entry_terms_to(S1), [4, 6, 6, 6]);
}

/// Third case: the leader has that term, too. It continues at its own last entry of this term.
#[test]
fn backing_up_to_the_leaders_end_of_a_common_term() {
    // The leader's log has the terms 4 4 4 6 6, and the follower's has 4 4 4 4 4. If the leader
    // ignored its own log, it would go back to index 1.
    let (mut leader, probes) = TestServer::leader_of(3, &[4, 4, 4, 6, 6]);
    let resent =
        leader.receive_rejection(probes.call_to(S1), Conflict { term: T4, first: index(1) });
    assert_eq!(resent.append_to(S1).prev, at(3, T4));
    assert_eq!(resent.entry_terms_to(S1), [6, 6]);
}

/// After each rejection the leader goes back by at least one position, whatever the answer
/// contains, so that it always finishes. Here, following the hints would take it forwards.
#[test]
fn every_refusal_leads_back() {
    let (mut leader, probes) = TestServer::leader_of(3, &[1, 1, 1]);
    let resent = leader.receive_rejection(probes.call_to(S1), TooShort { last: index(9) });
    assert_eq!(resent.append_to(S1).prev, at(2, T1));

    let resent =
        leader.receive_rejection(resent.call_to(S1), Conflict { term: T1, first: index(3) });
    assert_eq!(resent.append_to(S1).prev, at(1, T1));

    let resent =
        leader.receive_rejection(resent.call_to(S1), Conflict { term: T1, first: index(1) });
    assert_eq!(resent.append_to(S1).prev, LOG_START);
}

/// A follower denies having entries that it has acknowledged. One such answer does not make the
/// leader forget the acknowledgement.
#[test]
fn no_refusal_leads_below_what_matched() {
    let mut leader = TestServer::synced_leader_of(3, &[1, 1]);
    let sent = leader.propose("x");
    let effects = leader.receive_rejection(sent.call_to(S1), LOG_IS_EMPTY);
    assert!(effects.messages.is_empty());
    assert_eq!(leader.match_index(S1), 2);
    assert_eq!(leader.next_index(S1), 4);
}

/// A follower's log is repaired message by message, until it equals the leader's. Long conflicting
/// suffixes that span several terms take a few rounds, rather than one round for each entry.
#[test]
fn long_wrong_tails_are_mended_in_a_few_rounds() {
    // The logs share their first entry, and then have 50 entries of each of several terms.
    let leader_log = [vec![1], vec![2; 50], vec![7; 50]].concat();
    let follower_log = [vec![1], vec![3; 50], vec![4; 50], vec![5; 50]].concat();
    let (mut leader, probes) = TestServer::leader_of(3, &leader_log);
    let mut follower = TestServer::start(Config::paper(S1, 3), saved_log(&follower_log));

    let mut call = probes.call_to(S1).clone();
    let mut rounds = 0;
    while leader.match_index(S1) < leader_log.len() as u64 {
        rounds += 1;
        let reply = follower.reply_to(call.request.clone());
        if let Some(next_call) = leader.receive_reply(&call, reply).messages.first() {
            call = next_call.clone();
        }
    }

    assert_eq!(follower.log_terms(), leader_log);
    assert!(rounds <= 4, "{rounds} rounds: more than one per wrong term and one for the entries");
}

// --- Batching entries and commit indexes ---------------------------------------------------------

/// The number of followers in a group of three.
const FOLLOWERS: usize = 2;

/// Lets the followers accept these calls. Returns the calls that the leader makes in response.
fn acknowledge_all(leader: &mut TestServer, calls: &[Outgoing]) -> Vec<Outgoing> {
    let mut next_calls = Vec::new();
    for call in calls {
        next_calls.extend(leader.receive_success(call).messages);
    }
    next_calls
}

fn count_entries(calls: &[Outgoing]) -> usize {
    calls.iter().map(|call| append_args(call).entries.len()).sum()
}

/// While entries are in flight, new commands are collected. They are sent together when the answer
/// arrives.
#[test]
fn commands_gather_while_an_answer_is_awaited() {
    let mut leader = TestServer::synced_leader_of(3, &[]);
    let first = leader.propose("a");
    for text in ["b", "c", "d"] {
        assert!(leader.propose(text).messages.is_empty());
    }
    let follow_up = leader.receive_success(first.call_to(S1));
    assert_eq!(follow_up.append_to(S1).prev, at(1, T1));
    assert_eq!(follow_up.append_to(S1).entries.len(), 3);
    assert!(!follow_up.has_call_to(S2), "S2 has not answered yet");
}

/// The leader stays within the limit of the course's RPC count test: twelve commands in a row to
/// two followers, including half a second of heartbeats, take far fewer than 42 calls.
#[test]
fn a_dozen_commands_take_a_few_calls() {
    const COMMANDS: u64 = 12;
    const HEARTBEATS: u64 = 5;
    /// The first command leaves alone, and all others follow together.
    const BATCHES: u64 = 2;
    const COMMIT_ANNOUNCEMENTS: u64 = 1;

    let mut leader = TestServer::synced_leader_of(3, &[]);
    let mut in_flight = Vec::new();
    for command in 0..COMMANDS {
        in_flight.extend(leader.propose(&command.to_string()).messages);
    }

    // Each call is answered after one tick, so each batch needs one tick to commit.
    let mut calls = in_flight.len();
    for tick in 0..HEARTBEATS * HEARTBEAT {
        in_flight = acknowledge_all(&mut leader, &in_flight);
        in_flight.extend(leader.tick_after(1).messages);
        calls += in_flight.len();
        if tick >= BATCHES {
            assert_eq!(leader.node.commit(), index(COMMANDS));
        }
    }

    let calls_per_follower = (BATCHES + COMMIT_ANNOUNCEMENTS + HEARTBEATS) as usize;
    assert!(calls <= FOLLOWERS * calls_per_follower, "{calls} calls");
}

/// The leader stays within the limit on bytes: on a reliable network, each entry is sent to each
/// follower only once.
#[test]
fn each_entry_is_sent_once_to_each_follower() {
    const COMMANDS: usize = 50;
    let mut leader = TestServer::synced_leader_of(3, &[]);

    let mut entries_sent = 0;
    let mut in_flight = Vec::new();
    for round in 0..COMMANDS {
        in_flight.extend(leader.propose("x").messages);

        // Now and then, the leader's timers fire while entries are in flight.
        if round % 3 == 0 {
            in_flight.extend(leader.tick_after(3 * ANNOUNCE_DELAY).messages);
        }
        entries_sent += count_entries(&in_flight);
        in_flight = acknowledge_all(&mut leader, &in_flight);
    }
    entries_sent += count_entries(&in_flight);

    assert_eq!(entries_sent, FOLLOWERS * COMMANDS);
}

/// Idle followers learn of a commit soon, not only with the next heartbeat.
#[test]
fn a_commit_is_spread_soon_when_nothing_else_is_said() {
    let mut leader = TestServer::synced_leader_of(3, &[]);
    let sent = leader.propose("a");
    leader.receive_success(sent.call_to(S1));
    leader.receive_success(sent.call_to(S2));
    assert_eq!(leader.node.wake_at(), leader.now + ANNOUNCE_DELAY);

    let announcements = leader.tick_after(ANNOUNCE_DELAY);
    for peer in [S1, S2] {
        let args = announcements.append_to(peer);
        assert_eq!(args.leader_commit, index(1));
        assert!(args.entries.is_empty());
    }
    assert_eq!(leader.node.wake_at(), leader.now + HEARTBEAT, "the commit is announced only once");
}

/// If more commands are about to be sent, these messages carry the commit index.
#[test]
fn a_commit_rides_with_the_next_entries() {
    let mut leader = TestServer::synced_leader_of(3, &[]);
    let first = leader.propose("a");
    leader.receive_success(first.call_to(S1));
    leader.receive_success(first.call_to(S2));

    let second = leader.propose("b");
    assert_eq!(second.append_to(S1).leader_commit, index(1));

    let effects = leader.tick_after(ANNOUNCE_DELAY);
    assert!(effects.messages.is_empty(), "no separate announcement is needed: {effects:?}");
}

/// Long logs are sent in parts, limited by number and size. A single command is sent whatever its
/// size.
#[test]
fn a_message_is_bounded() {
    // The leader has 25 empty commands, 4 of 40 bytes, and 1 of 1,000 bytes. Its follower has none.
    let config = Config { batch_entries: 10, batch_bytes: 100, ..Config::paper(S0, 2) };
    let sizes = [vec![0; 25], vec![40; 4], vec![1000]].concat();
    let mut leader = TestServer::start(config, disk_with_commands(config, &sizes));
    let probes = leader.win_election();

    let mut sent = leader.receive_rejection(probes.call_to(S1), LOG_IS_EMPTY);
    let mut batch_lengths = Vec::new();
    while let Some(call) = sent.messages.first() {
        batch_lengths.push(append_args(call).entries.len());
        sent = leader.receive_success(call);
    }

    // The number of entries limits the first two batches. The third has the last five empty
    // commands and two of 40 bytes, because a third one would exceed the size limit.
    assert_eq!(batch_lengths, [10, 10, 5 + 2, 2, 1]);
    assert_eq!(leader.match_index(S1), 30);
}

/// A disk whose log has commands of these sizes in bytes, as written by a group of one.
fn disk_with_commands(config: Config, sizes: &[usize]) -> Saved {
    let mut alone = TestServer::start(Config { servers: 1, ..config }, saved_log(&[]));
    alone.win_election();
    for &size in sizes {
        alone.propose(&"x".repeat(size));
    }
    Saved { voted_for: None, ..alone.disk.read() }
}

// --- Lost messages -------------------------------------------------------------------------------

/// After the first failure, a lost request is repeated at once.
#[test]
fn a_lost_request_is_repeated_at_once() {
    let mut leader = TestServer::synced_leader_of(3, &[]);
    let first = leader.propose("a");
    leader.propose("b");
    let second = leader.fail_call(first.call_to(S1));
    assert_eq!(second.entry_terms_to(S1), [1, 1], "the newer command is included");
}

/// From the second failure on, the leader sends only empty heartbeats, without new commands. So a
/// server that is down causes neither a flood of calls nor a copy of the log with every heartbeat.
/// Its first answer ends this.
#[test]
fn a_server_that_is_gone_is_sent_empty_heartbeats() {
    let mut leader = TestServer::synced_leader_of(3, &[]);
    let sent = leader.propose("a");
    let resent = leader.fail_call(sent.call_to(S1));
    assert!(leader.fail_call(resent.call_to(S1)).messages.is_empty());

    // While S1 is down, it gets neither new commands nor retries.
    assert!(!leader.propose("b").has_call_to(S1));
    for _ in 0..3 {
        let heartbeats = leader.tick_after(HEARTBEAT);
        assert!(heartbeats.entry_terms_to(S1).is_empty());
        assert!(leader.fail_call(heartbeats.call_to(S1)).messages.is_empty());
    }

    // S1 returns, and gets both commands and then each new one.
    let heartbeats = leader.tick_after(HEARTBEAT);
    let backlog = leader.receive_rejection(heartbeats.call_to(S1), LOG_IS_EMPTY);
    assert_eq!(backlog.entry_terms_to(S1), [1, 1]);
    leader.receive_success(backlog.call_to(S1));
    assert_eq!(leader.propose("c").entry_terms_to(S1), [1]);
}

/// A call that hangs for seconds must not hold up replication. The leader gives up on it after two
/// heartbeats, but resends the entries only once the follower has shown that it is reachable.
#[test]
fn entries_without_an_answer_are_sent_again_after_the_next_answer() {
    let mut leader = TestServer::synced_leader_of(3, &[1]);
    let sent = leader.propose("a");

    // The first heartbeat refers to the new entry, and so asks whether that has arrived.
    let heartbeats = leader.tick_after(HEARTBEAT);
    let args = heartbeats.append_to(S1);
    assert_eq!(args.prev, at(2, T2));
    assert_eq!(args.entries.len(), 0);

    // The second refers to the entry before it, and its answer brings the new entry back.
    let probe = leader.tick_after(HEARTBEAT);
    assert_eq!(probe.append_to(S1).prev, at(1, T1));
    assert!(probe.entry_terms_to(S1).is_empty());
    let resent = leader.receive_success(probe.call_to(S1));
    assert_eq!(resent.append_to(S1), sent.append_to(S1), "the same request is sent again");

    // Seconds later the first call fails. The leader no longer waits for it.
    assert!(leader.fail_call(sent.call_to(S1)).messages.is_empty());
}

/// If the answer to the entries is lost, the answer to the next heartbeat takes its place.
#[test]
fn a_heartbeats_answer_replaces_that_of_the_entries() {
    let mut leader = TestServer::synced_leader_of(3, &[1]);
    leader.propose("a");
    let heartbeats = leader.tick_after(HEARTBEAT);
    let effects = leader.receive_success(heartbeats.call_to(S1));
    assert_eq!(effects.committed, Some(indexes(1..=2)));
    assert!(leader.propose("b").has_call_to(S1), "no request to S1 is in flight any more");
}

/// A rejected heartbeat shows that the entries were lost. They are sent again at once.
#[test]
fn a_heartbeats_refusal_brings_the_entries_back() {
    let mut leader = TestServer::synced_leader_of(3, &[1]);
    let sent = leader.propose("a");
    let heartbeats = leader.tick_after(HEARTBEAT);
    let resent = leader.receive_rejection(heartbeats.call_to(S1), TooShort { last: index(1) });
    assert_eq!(resent.append_to(S1), sent.append_to(S1));
}

/// A lost heartbeat is not repeated, because the next one is due soon.
#[test]
fn a_lost_heartbeat_is_let_go() {
    let mut leader = TestServer::synced_leader_of(3, &[1]);
    let heartbeats = leader.tick_after(HEARTBEAT);
    assert!(leader.fail_call(heartbeats.call_to(S1)).messages.is_empty());
    assert!(leader.propose("a").has_call_to(S1), "S1 does not count as down");
}

/// A partitioned leader continues to lead, because it cannot know that it is cut off. It steps down
/// when it learns of a later term.
#[test]
fn a_leader_does_not_resign_without_cause() {
    let (mut leader, _) = TestServer::leader_of(3, &[1]);
    for _ in 0..50 {
        leader.tick_after(HEARTBEAT);
    }
    assert!(leader.node.is_leader());
    assert_eq!(leader.node.term(), T2);
}
