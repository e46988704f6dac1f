//! A leader limits the number and the size of its uncommitted entries, so that its log cannot grow
//! without bound while no majority answers.
//!
//! Each test plays the two followers of S0. A log is written as the terms of its entries, and
//! `at(6, T2)` is the position with index 6 and term 2.

use raft_core::consensus::{Config, ProposeRejected};

use crate::harness::{Calls, TestServer};
use crate::notation::{S0, S1, T2, at, indexes, saved_log};

fn entry_limit(max_uncommitted_entries: usize) -> Config {
    Config { max_uncommitted_entries, max_uncommitted_bytes: usize::MAX, ..Config::paper(S0, 3) }
}

fn byte_limit(max_uncommitted_bytes: usize) -> Config {
    Config { max_uncommitted_entries: usize::MAX, max_uncommitted_bytes, ..Config::paper(S0, 3) }
}

/// A leader that gets no answers accepts only as many commands as its limits allow, and then
/// returns an error.
#[test]
fn uncommitted_entries_are_bounded() {
    // Each command has three bytes, so the fourth is the one that reaches the limit of ten.
    for (config, accepted_commands) in [(entry_limit(3), 3), (byte_limit(10), 4)] {
        let mut leader = TestServer::synced_leader(config, saved_log(&[]));
        let mut calls = Vec::new();
        for count in 0..accepted_commands {
            let effects = leader.propose("abc");
            assert!(effects.proposed.is_some(), "only {count} commands are accepted");
            calls.extend(effects.messages);
        }

        let one_too_many = leader.propose("abc");
        assert_eq!(one_too_many.rejected, Some(ProposeRejected::Overloaded));
        assert_eq!(one_too_many.proposed, None);

        // Once S1 has acknowledged everything, the leader accepts commands again.
        while let Some(call) = calls.pop() {
            if call.to == S1 {
                calls.extend(leader.receive_success(&call).messages);
            }
        }
        assert!(leader.propose("abc").proposed.is_some());
    }
}

/// A newly elected leader has more uncommitted entries than its limits allow. It still accepts one
/// command, which commits all entries before it. Otherwise a group that restarts with a long log
/// would never accept a command again.
#[test]
fn the_first_command_of_a_term_commits_a_log_beyond_the_limits() {
    for config in [entry_limit(3), byte_limit(10)] {
        let mut leader = TestServer::start(config, saved_log(&[1, 1, 1, 1, 1]));
        let probes = leader.win_election();
        leader.receive_success(probes.call_to(S1));

        let first = leader.propose("a");
        assert_eq!(first.proposed, Some(at(6, T2)));
        assert_eq!(leader.propose("b").rejected, Some(ProposeRejected::Overloaded));

        assert_eq!(leader.receive_success(first.call_to(S1)).committed, Some(indexes(1..=6)));
        assert!(leader.propose("b").proposed.is_some());
    }
}
