//! The small runs that the tests of the page share.
//!
//! A page is made from a [`Trace`], which has the events, and a [`Run`], which has the verdict, the
//! operations and the story. `leader(4).log(&[1, 2]).commit(1)` is a leader of term 4 whose entries
//! have the terms 1 and 2, and whose commit index is 1.

use events::Cluster;
use events::raft::{Role, What};
use view::history::Op;
use view::{Failure, Run};

use crate::synthetic::{MS, S0, S1, S2, Trace, US, candidate, follower, leader};

/// When [`failed_run`] fails.
pub const FAILED_AT: u64 = 12_800 * US;

/// Three servers elect S1, which then makes calls 0 to 9, one each millisecond from 3 ms on. The
/// even ones go to S0 and the odd ones to S2, and call 4 is lost. S2 saves, and S0 crashes.
pub fn election_and_calls() -> Trace {
    let mut trace = Trace::with_servers(3);
    for server in [S0, S1, S2] {
        trace.start(0, server);
    }
    trace.show(MS, S1, candidate(1).vote(S1));
    trace.show(2 * MS, S1, leader(1).vote(S1));

    for number in 0..10 {
        let receiver = if number % 2 == 0 { S0 } else { S2 };
        let mut call = trace.append_entries((3 + number) * MS, S1, receiver, number);
        if number == 4 { call.lose() } else { call.accept() }
    }
    trace.add_raft(9 * MS, S2, What::Saved { term_and_vote: true, entries: 0, bytes: 12 });
    trace.crash(FAILED_AT - 100 * US, S0);

    // This would break the page unless it is escaped.
    trace.add(FAILED_AT - 50 * US, Cluster::Began { title: "</script><b>".to_owned() });
    trace
}

/// A failure on S1 at the end of [`election_and_calls`]. Two clerks each make a Get of 2 ms, and
/// the second, which returns at 7 ms, is marked as a contradiction.
pub fn failed_run() -> Run {
    let get = |clerk, called, key: &str| Op {
        client: clerk,
        op: "get".to_owned(),
        key: key.to_owned(),
        call: called,
        returned: Some(called + 2 * MS),
        ..Op::default()
    };

    let mut run = Run::default();
    run.title = "a <test>, seed 3".to_owned();
    run.verdict = "fail".to_owned();
    run.report = "invariant broken at 0.0128 s: something\n  #0 test/root: sleeps".to_owned();
    run.ops = vec![get(0, 3500 * US, "k"), get(1, 5 * MS, "stale")];
    run.marked = vec![1];
    run.failure =
        Some(Failure { t: FAILED_AT, node: "server-0-1".into(), what: "invariant broken".into() });
    run
}

/// At 1 ms, S0 and S1 conflict at index 2, as in Figure 8 of the paper. At 5 ms they agree on 62
/// entries, and S0 has a snapshot of the first two. S2 never shows its log.
pub fn conflicting_logs() -> Trace {
    let mut trace = Trace::with_servers(3);
    trace.show(MS, S0, leader(4).log(&[1, 2]).commit(1));
    trace.show(MS, S1, follower(3).log(&[1, 3]).commit(1));
    trace.add_raft(MS, S2, What::Reported { term: 3, role: Role::Follower });

    let new_entries = [4; 60];
    let whole_log = [&[1, 2][..], &new_entries].concat();
    trace.show(5 * MS, S0, leader(4).snapshot(2).log(&new_entries).commit(62));
    trace.show(5 * MS, S1, follower(4).log(&whole_log).commit(62));
    trace
}
