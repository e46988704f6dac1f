//! Figure 8: "A time sequence showing why a leader cannot determine commitment using log entries
//! from older terms" (§5.4.2). Each log is shown as the terms of its entries.
//!
//! ```text
//!        (a)        (b)        (c)          (d) if S1 crashes   (e) if it does not
//!   S1   1 2        1 2        1 2 4        1 3                  1 2 4
//!   S2   1 2        1 2        1 2          1 3                  1 2 4
//!   S3   1          1          1 2          1 3                  1 2 4
//!   S4   1          1          1            1 3                  1
//!   S5   1          1 3        1 3          1 3                  1 3
//! ```

use raft_core::consensus::{Config, Effects, Outgoing};
use raft_core::messages::Reply;
use raft_core::types::{ServerId, Term};

use crate::harness::{Applied, Calls, HEARTBEAT, TestServer};
use crate::notation::{T1, T2, T3, T4, T5, index, saved_log};

// Unlike the other tests, these use the figure's names for the servers, which count from 1.
const S1: ServerId = ServerId::new(0);
const S2: ServerId = ServerId::new(1);
const S3: ServerId = ServerId::new(2);
const S4: ServerId = ServerId::new(3);
const S5: ServerId = ServerId::new(4);

const NOBODY: &[ServerId] = &[];

/// The five servers of the figure, with a network that delivers only what a test asks for.
struct Group {
    servers: [TestServer; 5],
}

impl Group {
    /// Plays (a) to (c). S1's entry of term 2 is on a majority; S5 has an entry of term 3 instead.
    fn at_step_c() -> Group {
        let start = |id| TestServer::start(Config::paper(id, 5), saved_log(&[1]));
        let mut group = Group { servers: [S1, S2, S3, S4, S5].map(start) };

        // (a) S1 leads term 2. Its entry reaches only S2.
        let probes = group.elect(S1, T2, &[S2, S3, S4]);
        group.exchange(S1, probes, NOBODY);
        group.replicate_new_entry(S1, &[S2]);
        assert_eq!(group.server(S2).log_terms(), [1, 2]);

        // (b) S1 crashes. S5 wins term 3 with the votes of S3 and S4, and appends another entry.
        group.server(S1).restart();
        let probes = group.elect(S5, T3, &[S3, S4]);
        group.exchange(S5, probes, NOBODY);
        group.replicate_new_entry(S5, NOBODY);
        assert_eq!(group.server(S5).log_terms(), [1, 3]);

        // (c) S5 crashes. S1 wins term 4 and continues to replicate its entry of term 2, now to S3.
        group.server(S5).restart();
        let probes = group.elect(S1, T4, &[S2, S3, S4]);
        group.exchange(S1, probes, &[S2, S3]);
        for id in [S1, S2, S3] {
            assert_eq!(group.server(id).log_terms(), [1, 2]);
        }
        group
    }

    fn server(&mut self, id: ServerId) -> &mut TestServer {
        &mut self.servers[id.get()]
    }

    /// Lets `candidate` time out until it is in `term`. Returns its vote requests for that term.
    fn start_election(&mut self, candidate: ServerId, term: Term) -> Effects {
        let candidate = self.server(candidate);
        let mut vote_requests = candidate.time_out();
        while candidate.node.term() < term {
            vote_requests = candidate.time_out();
        }
        assert_eq!(candidate.node.term(), term);
        vote_requests
    }

    /// Lets `candidate` win `term` with the votes of `voters`. Returns its first calls as leader,
    /// which probe the logs of the others.
    fn elect(&mut self, candidate: ServerId, term: Term, voters: &[ServerId]) -> Vec<Outgoing> {
        let vote_requests = self.start_election(candidate, term);
        let mut probes = Vec::new();
        for &voter in voters {
            probes.extend(self.deliver(candidate, vote_requests.call_to(voter)));
        }
        assert!(self.server(candidate).node.is_leader(), "the candidate should win {term}");
        probes
    }

    /// Delivers a call and its reply. Returns the caller's next calls.
    fn deliver(&mut self, caller: ServerId, call: &Outgoing) -> Vec<Outgoing> {
        let reply = self.server(call.to).reply_to(call.request.clone());
        self.server(caller).receive_reply(call, reply).messages
    }

    /// Delivers the calls, and those that follow from them, to the `reachable` servers. All other
    /// calls fail.
    fn exchange(&mut self, caller: ServerId, mut calls: Vec<Outgoing>, reachable: &[ServerId]) {
        while let Some(call) = calls.pop() {
            if reachable.contains(&call.to) {
                calls.extend(self.deliver(caller, &call));
            } else {
                calls.extend(self.server(caller).fail_call(&call).messages);
            }
        }
    }

    /// Gives the leader a command, which only the `reachable` servers receive.
    fn replicate_new_entry(&mut self, leader: ServerId, reachable: &[ServerId]) {
        let calls = self.server(leader).propose("command").messages;
        self.exchange(leader, calls, reachable);
        // A follower whose calls have failed gets entries only after it has answered a heartbeat.
        self.send_heartbeats(leader, reachable);
    }

    fn send_heartbeats(&mut self, leader: ServerId, reachable: &[ServerId]) {
        let calls = self.server(leader).tick_after(HEARTBEAT).messages;
        self.exchange(leader, calls, reachable);
    }
}

/// (c): the entry of term 2 is on a majority, but it is not committed.
#[test]
fn c_an_old_entry_on_a_majority_is_not_committed() {
    let mut group = Group::at_step_c();

    // A faulty leader would commit after the first round, and tell its followers in the second.
    group.send_heartbeats(S1, &[S2, S3]);
    group.send_heartbeats(S1, &[S2, S3]);

    assert_eq!(group.server(S1).node.commit(), index(0));
    assert!(group.servers.iter().all(|server| server.applied.is_empty()));
}

/// (d): S5 can still win an election, and its entry of term 3 then replaces the entry of term 2 on
/// all servers. If the latter had been committed in (c), a committed entry would be lost.
#[test]
fn d_the_old_entry_may_still_be_overwritten() {
    let mut group = Group::at_step_c();

    group.server(S1).restart();
    let probes = group.elect(S5, T5, &[S2, S3, S4]);
    group.exchange(S5, probes, &[S1, S2, S3, S4]);
    for server in &group.servers {
        assert_eq!(server.log_terms(), [1, 3]);
        assert_eq!(server.node.commit(), index(0), "the entry of term 3 is an old one too");
    }

    group.replicate_new_entry(S5, &[S1, S2, S3, S4]);
    assert_eq!(group.server(S5).node.commit(), index(3));
}

/// (e): if S1 first replicates an entry of its own term, all earlier entries are committed as well,
/// and S5 can no longer win.
#[test]
fn e_an_entry_of_the_leaders_own_term_settles_it() {
    let mut group = Group::at_step_c();

    group.replicate_new_entry(S1, &[S2, S3]);
    assert_eq!(group.server(S1).node.commit(), index(3));
    assert_eq!(
        group.server(S1).applied,
        [Applied::Entry(1, T1), Applied::Entry(2, T2), Applied::Entry(3, T4)]
    );

    // S1 crashes. S5 asks all servers, but only S4 votes for it.
    group.server(S1).restart();
    let mut supporters = Vec::new();
    for call in &group.start_election(S5, T5).messages {
        let reply = group.server(call.to).reply_to(call.request.clone());
        if matches!(&reply, Reply::Vote(vote) if vote.granted) {
            supporters.push(call.to);
        }
        group.server(S5).receive_reply(call, reply);
    }
    assert_eq!(supporters, [S4]);
    assert!(!group.server(S5).node.is_leader());
}
