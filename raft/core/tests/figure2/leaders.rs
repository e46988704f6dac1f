//! Figure 2, "Rules for Servers: Leaders" (§5.3, §5.4.2), and the times at which a leader sends
//! messages.

use raft_core::consensus::{Config, RoleKind};
use raft_core::messages::AppendOutcome::{Conflict, TooShort};

use crate::stage::*;

/// "Upon election: send initial empty AppendEntries RPCs (heartbeat) to each server".
#[test]
fn a_new_leader_is_heard_at_once() {
    let (actor, elected) = Actor::leader(5, &[1, 1]);
    assert_eq!(elected.new_role, Some(RoleKind::Leader));
    assert_eq!(elected.messages.len(), 4);
    for peer in 1..5 {
        let args = append_in(to(&elected, peer));
        assert_eq!((args.term, args.leader), (term(2), id(0)));
        assert_eq!(args.prev, at(2, 1));
        assert!(args.entries.is_empty());
    }
    assert_eq!(actor.node.leader(), Some(id(0)));
    assert_eq!(actor.terms(), [1, 1], "no entry of its own: the labs count indexes");
}

/// Volatile state on leaders: nextIndex "initialized to leader last log index + 1", matchIndex to
/// 0.
#[test]
fn a_new_leader_knows_nothing_of_the_others() {
    let (actor, _) = Actor::leader(3, &[1, 1]);
    for peer in 1..3 {
        assert_eq!((actor.next_of(peer), actor.matched_of(peer)), (3, 0));
    }
}

/// "Reinitialized after election": the progress known from an earlier leadership does not count.
#[test]
fn progress_starts_anew_with_every_election() {
    let mut actor = Actor::leader_of_equals(3, &[1, 1]);
    assert_eq!(actor.matched_of(1), 2);
    actor.ask(vote(3, 2, at(0, 0)));
    let asked = actor.time_out();
    actor.reply(to(&asked, 1), vote_reply(4, true));
    assert!(actor.node.is_leader());
    assert_eq!((actor.next_of(1), actor.matched_of(1)), (3, 0));
}

/// "Repeat during idle periods to prevent election timeouts": the leader sends a heartbeat at every
/// heartbeat interval, not more often.
#[test]
fn an_idle_leader_sends_heartbeats() {
    let mut actor = Actor::leader_of_equals(3, &[1]);
    for _ in 0..3 {
        assert_eq!(actor.node.wake_at(), actor.now + HEARTBEAT);
        assert!(actor.tick_after(HEARTBEAT - 1).messages.is_empty());
        let beat = actor.tick_after(1);
        for peer in 1..3 {
            assert!(append_in(to(&beat, peer)).entries.is_empty());
            actor.matched(to(&beat, peer));
        }
    }
}

/// "If command received from client: append entry to local log". The leader starts to replicate it
/// at once.
#[test]
fn a_command_is_appended_saved_and_sent_at_once() {
    let mut actor = Actor::leader_of_equals(3, &[1, 1]);
    let effects = actor.propose("x");
    assert_eq!(effects.proposed, Some(at(3, 2)), "in the leader's term");
    let write = effects.save.log.expect("saved before it is sent");
    assert_eq!((write.keep, write.append), (2, range(3, 3)));
    for peer in 1..3 {
        let args = append_in(to(&effects, peer));
        assert_eq!((args.prev, args.entries.len()), (at(2, 1), 1));
        assert_eq!(&args.entries[0].command[..], b"x");
    }
    assert_eq!(effects.committed, None, "on one server of three");
}

/// Candidates do not accept commands either.
#[test]
fn only_leaders_take_commands() {
    let (mut actor, _) = Actor::candidate(3, &[1]);
    assert_eq!(actor.propose("x").proposed, None);
    assert_eq!(actor.terms(), [1]);
}

/// "If successful: update nextIndex and matchIndex for follower".
#[test]
fn an_accepted_request_moves_the_followers_progress() {
    let mut actor = Actor::leader_of_equals(3, &[1]);
    let sent = actor.propose("x");
    actor.matched(to(&sent, 1));
    assert_eq!((actor.matched_of(1), actor.next_of(1)), (2, 3));
    assert_eq!(actor.matched_of(2), 1);
}

/// "If there exists an N such that N > commitIndex, a majority of matchIndex[i] ≥ N, and
/// log[N].term == currentTerm: set commitIndex = N". The leader counts itself.
#[test]
fn entries_commit_on_a_majority_and_not_before() {
    let mut actor = Actor::leader_of_equals(5, &[]);
    let sent = actor.propose("x");
    assert_eq!(actor.matched(to(&sent, 1)).committed, None, "two of five");
    let effects = actor.matched(to(&sent, 4));
    assert_eq!(effects.committed, Some(range(1, 1)), "three of five");
    assert_eq!(actor.matched(to(&sent, 2)).committed, None, "and only once");
    assert_eq!(actor.applied, [Given::Entry(1, 1)]);
}

/// The commit index is the highest index that a majority has reached, not the highest index of any
/// follower.
#[test]
fn the_majority_has_the_smaller_index() {
    let mut actor = Actor::leader_of_equals(5, &[]);
    let first = actor.propose("x");
    let second = actor.matched(to(&first, 1));
    assert!(second.messages.is_empty());
    actor.propose("y");
    actor.propose("z");
    // Follower 1 gets y, follower 2 only x.
    let beat = actor.tick_after(HEARTBEAT);
    let _ = beat;
    let effects = actor.matched(to(&first, 2));
    assert_eq!(effects.committed, Some(range(1, 1)));
    assert_eq!(actor.node.last(), at(3, 1));
}

/// §5.4.2: "Raft never commits log entries from previous terms by counting replicas".
#[test]
fn entries_of_earlier_terms_are_not_committed_by_counting() {
    let (mut actor, elected) = Actor::leader(3, &[1, 2]);
    for peer in 1..3 {
        assert_eq!(actor.matched(to(&elected, peer)).committed, None);
    }
    assert_eq!((actor.matched_of(1), actor.matched_of(2)), (2, 2), "it is everywhere, and yet");
    assert_eq!(actor.node.commit(), ix(0));
    actor.tick_after(HEARTBEAT);
    assert_eq!(actor.node.commit(), ix(0));
}

/// §5.4.2: "once an entry from the current term has been committed in this way, then all prior
/// entries are committed indirectly".
#[test]
fn an_entry_of_this_term_commits_those_before_it() {
    let mut actor = Actor::leader_of_equals(3, &[1, 2]);
    let sent = actor.propose("x");
    let effects = actor.matched(to(&sent, 1));
    assert_eq!(effects.committed, Some(range(1, 3)));
    assert_eq!(actor.applied, [Given::Entry(1, 1), Given::Entry(2, 2), Given::Entry(3, 3)]);
}

/// Figure 3, Leader Append-Only: no event removes an entry from a leader's log.
#[test]
fn a_leader_only_appends() {
    let (mut actor, elected) = Actor::leader(3, &[1, 2, 2]);
    actor.refused(to(&elected, 1), TooShort { last: ix(0) });
    actor.refused(to(&elected, 2), Conflict { term: term(1), first: ix(1) });
    actor.propose("x");
    actor.ask(append(3, at(0, 0), &[3, 3], 3));
    actor.ask(append(2, at(0, 0), &[2, 2], 3));
    assert_eq!(actor.terms(), [1, 2, 2, 3]);
}

// --- Refusals: backing up by terms (§5.3) ------------------------------------------------------

/// "If AppendEntries fails because of log inconsistency: decrement nextIndex and retry". First
/// case: the follower's log is too short. The leader continues at its end.
#[test]
fn backing_up_to_the_end_of_a_short_log() {
    let (mut actor, elected) = Actor::leader(3, &[4, 4, 5, 5, 6, 6]);
    let again = actor.refused(to(&elected, 1), TooShort { last: ix(2) });
    assert_eq!(append_in(to(&again, 1)).prev, at(2, 4));
    assert_eq!(terms_in(to(&again, 1)), [5, 5, 6, 6]);
    assert!(is_silent_to(&again, 2));
}

/// Second case: the follower has a term that the leader's log lacks. The leader skips all entries
/// of this term at once.
#[test]
fn backing_up_over_a_term_the_leader_lacks() {
    // The leader's log has the terms 4 4 6 6 6, and the follower's has 4 5 5 5 5.
    let (mut actor, elected) = Actor::leader(3, &[4, 4, 6, 6, 6]);
    let again = actor.refused(to(&elected, 1), Conflict { term: term(5), first: ix(2) });
    assert_eq!(append_in(to(&again, 1)).prev, at(1, 4));
    assert_eq!(terms_in(to(&again, 1)), [4, 6, 6, 6]);
}

/// Third case: the leader has that term, too. It continues at its own last entry of this term.
#[test]
fn backing_up_to_the_leaders_end_of_a_common_term() {
    // The leader's log has the terms 4 4 4 6 6, and the follower's has 4 4 4 4 4. If the leader
    // ignored its own log, it would go back to index 1.
    let (mut actor, elected) = Actor::leader(3, &[4, 4, 4, 6, 6]);
    let again = actor.refused(to(&elected, 1), Conflict { term: term(4), first: ix(1) });
    assert_eq!(append_in(to(&again, 1)).prev, at(3, 4));
    assert_eq!(terms_in(to(&again, 1)), [6, 6]);
}

/// After each rejection the leader goes back by at least one position, whatever the answer
/// contains, but never below the entries known to match. So it always finishes.
#[test]
fn every_refusal_leads_back_but_never_below_what_matched() {
    let mut actor = Actor::leader_of_equals(3, &[1, 1]);
    let sent = actor.propose("x");
    // A follower that reports a longer log than the rejected position permits.
    let (mut other, elected) = Actor::leader(3, &[1, 1, 1]);
    let again = other.refused(to(&elected, 1), TooShort { last: ix(9) });
    assert_eq!(append_in(to(&again, 1)).prev, at(2, 1));
    let again = other.refused(to(&again, 1), Conflict { term: term(1), first: ix(3) });
    assert_eq!(append_in(to(&again, 1)).prev, at(1, 1));
    let again = other.refused(to(&again, 1), Conflict { term: term(1), first: ix(1) });
    assert_eq!(append_in(to(&again, 1)).prev, at(0, 0));
    // A follower that rejects entries which it has acknowledged, because it has lost its disk. The
    // leader does not forget what was acknowledged.
    assert!(actor.refused(to(&sent, 1), TooShort { last: ix(0) }).messages.is_empty());
    assert_eq!((actor.matched_of(1), actor.next_of(1)), (2, 4));
}

/// A follower's log is repaired message by message, until it equals the leader's. Long conflicting
/// suffixes that span several terms take a few rounds, rather than one round for each entry.
#[test]
fn long_wrong_tails_are_mended_in_a_few_rounds() {
    let tail = |of_term: u64, n: usize| std::iter::repeat_n(of_term, n);
    let leaders: Vec<u64> = [1].into_iter().chain(tail(2, 50)).chain(tail(7, 50)).collect();
    let wrong: Vec<u64> =
        [1].into_iter().chain(tail(3, 50)).chain(tail(4, 50)).chain(tail(5, 50)).collect();
    let (mut leader, elected) = Actor::leader(3, &leaders);
    let mut follower = Actor::start(1, 3, saved(&wrong));
    let mut call = to(&elected, 1).clone();
    let mut rounds = 0;
    while leader.matched_of(1) < leaders.len() as u64 {
        rounds += 1;
        let answer = follower.ask(call.request.clone());
        let next = leader.reply(&call, answer);
        if let Some(sent) = next.messages.first() {
            call = sent.clone();
        }
    }
    assert_eq!(follower.terms(), leaders);
    assert!(rounds <= 4, "{rounds} rounds");
}

// --- When messages are sent ----------------------------------------------------------------------

/// While entries are in flight, new commands are collected. They are sent together when the answer
/// arrives.
#[test]
fn commands_gather_while_an_answer_is_awaited() {
    let mut actor = Actor::leader_of_equals(3, &[]);
    let first = actor.propose("a");
    for text in ["b", "c", "d"] {
        assert!(actor.propose(text).messages.is_empty());
    }
    let then = actor.matched(to(&first, 1));
    assert_eq!(append_in(to(&then, 1)).prev, at(1, 1));
    assert_eq!(append_in(to(&then, 1)).entries.len(), 3);
    assert!(is_silent_to(&then, 2), "the other's answer is still out");
}

/// The leader stays within the limit of the course's RPC count test: twelve commands in a row to
/// two followers, including half a second of heartbeats, take far fewer than 42 calls.
#[test]
fn a_dozen_commands_take_a_few_calls() {
    let mut actor = Actor::leader_of_equals(3, &[]);
    let mut waiting: Vec<_> = actor.propose("0").messages;
    let mut calls = waiting.len();
    for text in ["1", "2", "3", "4", "5", "6", "7", "8", "9", "10", "11"] {
        let more = actor.propose(text).messages;
        calls += more.len();
        waiting.extend(more);
    }
    for tick in 0..500 {
        for call in std::mem::take(&mut waiting) {
            waiting.extend(actor.matched(&call).messages);
        }
        waiting.extend(actor.tick_after(1).messages);
        calls += waiting.len();
        assert!(tick < 2 || actor.node.commit() == ix(12));
    }
    assert!(calls <= 16, "{calls} calls");
}

/// The leader stays within the limit on bytes: on a reliable network, each entry is sent to each
/// follower only once.
#[test]
fn each_entry_is_sent_once_to_each_follower() {
    let mut actor = Actor::leader_of_equals(3, &[]);
    let mut entries = 0;
    let mut waiting = Vec::new();
    for round in 0..50 {
        waiting.extend(actor.propose("x").messages);
        if round % 3 == 0 {
            waiting.extend(actor.tick_after(30).messages);
        }
        for call in std::mem::take(&mut waiting) {
            entries += append_in(&call).entries.len();
            waiting.extend(actor.matched(&call).messages);
        }
    }
    for call in waiting {
        entries += append_in(&call).entries.len();
    }
    assert_eq!(entries, 2 * 50);
}

/// After the first failure, a lost request is repeated at once.
#[test]
fn a_lost_request_is_repeated_at_once() {
    let mut actor = Actor::leader_of_equals(3, &[]);
    let first = actor.propose("a");
    actor.propose("b");
    let second = actor.failed(to(&first, 1));
    assert_eq!(terms_in(to(&second, 1)), [1, 1], "with what has come since");
}

/// From the second failure on, the leader sends only empty heartbeats, without new commands. So a
/// server that is down causes neither a flood of calls nor a copy of the log with every heartbeat.
/// Its first answer ends this.
#[test]
fn a_server_that_is_gone_is_sent_empty_heartbeats() {
    let mut actor = Actor::leader_of_equals(3, &[]);
    let first = actor.propose("a");
    let second = actor.failed(to(&first, 1));
    assert!(actor.failed(to(&second, 1)).messages.is_empty());
    assert!(is_silent_to(&actor.propose("b"), 1));
    for _ in 0..3 {
        let beat = actor.tick_after(HEARTBEAT);
        assert!(terms_in(to(&beat, 1)).is_empty());
        assert!(actor.failed(to(&beat, 1)).messages.is_empty());
    }
    let beat = actor.tick_after(HEARTBEAT);
    let back = actor.refused(to(&beat, 1), TooShort { last: ix(0) });
    assert_eq!(terms_in(to(&back, 1)), [1, 1]);
    actor.matched(to(&back, 1));
    assert_eq!(terms_in(to(&actor.propose("c"), 1)), [1]);
}

/// The entries get no answer. The first heartbeat is empty and asks whether the entries have
/// arrived. The second one asks for the position at which to continue, and its answer makes the
/// leader send the entries again. A call that hangs for seconds delays nothing.
#[test]
fn entries_without_an_answer_are_sent_again_after_the_next_answer() {
    let mut actor = Actor::leader_of_equals(3, &[1]);
    let sent = actor.propose("a");
    let beat = actor.tick_after(HEARTBEAT);
    let args = append_in(to(&beat, 1));
    assert_eq!((args.prev, args.entries.len()), (at(2, 2), 0));
    let probe = actor.tick_after(HEARTBEAT);
    assert_eq!(append_in(to(&probe, 1)).prev, at(1, 1));
    assert!(terms_in(to(&probe, 1)).is_empty());
    let again = actor.matched(to(&probe, 1));
    assert_eq!(append_in(to(&again, 1)), append_in(to(&sent, 1)), "the same again");
    // Seconds later the first call fails. The leader no longer waits for it.
    assert!(actor.failed(to(&sent, 1)).messages.is_empty());
}

/// If the answer to the entries is lost, the answer to the next heartbeat takes its place.
#[test]
fn a_heartbeats_answer_replaces_that_of_the_entries() {
    let mut actor = Actor::leader_of_equals(3, &[1]);
    actor.propose("a");
    let beat = actor.tick_after(HEARTBEAT);
    let effects = actor.matched(to(&beat, 1));
    assert_eq!(effects.committed, Some(range(1, 2)));
    assert!(actor.propose("b").messages.iter().any(|call| call.to == id(1)), "nothing awaited");
}

/// A rejected heartbeat shows that the entries were lost. They are sent again at once.
#[test]
fn a_heartbeats_refusal_brings_the_entries_back() {
    let mut actor = Actor::leader_of_equals(3, &[1]);
    let sent = actor.propose("a");
    let beat = actor.tick_after(HEARTBEAT);
    let again = actor.refused(to(&beat, 1), TooShort { last: ix(1) });
    assert_eq!(append_in(to(&again, 1)), append_in(to(&sent, 1)));
}

/// A lost heartbeat is not repeated, because the next one is due soon.
#[test]
fn a_lost_heartbeat_is_let_go() {
    let mut actor = Actor::leader_of_equals(3, &[1]);
    let beat = actor.tick_after(HEARTBEAT);
    assert!(actor.failed(to(&beat, 1)).messages.is_empty());
    assert!(!is_silent_to(&actor.propose("a"), 1), "and is held against nobody");
}

/// Idle followers learn of a commit soon, not only with the next heartbeat.
#[test]
fn a_commit_is_spread_soon_when_nothing_else_is_said() {
    let mut actor = Actor::leader_of_equals(3, &[]);
    let sent = actor.propose("a");
    for peer in 1..3 {
        actor.matched(to(&sent, peer));
    }
    let soon = actor.now + 10;
    assert_eq!(actor.node.wake_at(), soon);
    let told = actor.tick_after(10);
    for peer in 1..3 {
        let args = append_in(to(&told, peer));
        assert_eq!((args.leader_commit, args.entries.len()), (ix(1), 0));
    }
    assert_eq!(actor.node.wake_at(), actor.now + HEARTBEAT, "said once");
}

/// If more commands are about to be sent, these messages carry the commit index.
#[test]
fn a_commit_rides_with_the_next_entries() {
    let mut actor = Actor::leader_of_equals(3, &[]);
    let first = actor.propose("a");
    actor.matched(to(&first, 1));
    actor.matched(to(&first, 2));
    let second = actor.propose("b");
    assert_eq!(append_in(to(&second, 1)).leader_commit, ix(1));
    actor.wait(10);
    let told = actor.tick_after(0);
    assert!(told.messages.is_empty(), "{told:?}");
}

/// Long logs are sent in parts, limited by number and size. A single command is sent whatever its
/// size.
#[test]
fn a_message_is_bounded() {
    let config = Config { batch_entries: 10, batch_bytes: 100, ..Config::paper(id(0), 1) };
    // The log is created in a group of one, which then becomes a group of two.
    let mut alone = Actor::start_with(config, saved(&[]));
    alone.time_out();
    for _ in 0..25 {
        alone.propose("");
    }
    for _ in 0..4 {
        alone.propose(&"y".repeat(40));
    }
    alone.propose(&"z".repeat(1000));
    let mut log = alone.disk.read();
    log.voted_for = None;
    let mut actor = Actor::start_with(Config { servers: 2, ..config }, log);
    let asked = actor.time_out();
    let elected = actor.reply(to(&asked, 1), vote_reply(2, true));
    let mut portions = Vec::new();
    let mut sent = actor.refused(to(&elected, 1), TooShort { last: ix(0) });
    while let Some(call) = sent.messages.first() {
        portions.push(append_in(call).entries.len());
        let call = call.clone();
        sent = actor.matched(&call);
    }
    assert_eq!(portions, [10, 10, 7, 2, 1]);
    assert_eq!(actor.matched_of(1), 30);
}

/// A partitioned leader continues to lead, because it cannot know that it is cut off. It steps down
/// when it learns of a later term.
#[test]
fn a_leader_does_not_resign_without_cause() {
    let (mut actor, _) = Actor::leader(3, &[1]);
    for _ in 0..50 {
        actor.tick_after(HEARTBEAT);
    }
    assert!(actor.node.is_leader());
    assert_eq!(actor.node.term(), term(2));
}
