//! Runs one consensus core under the control of a test, which plays all the other servers.
//!
//! A [`TestServer`] carries out the effects of each step as a driver would, except for the
//! messages. Those are returned to the test, which picks one with [`Calls`] and decides its fate:
//!
//! ```text
//!   let sent = leader.propose("x");
//!   leader.receive_success(sent.call_to(S1));    S1 acknowledges the entry
//!   leader.fail_call(sent.call_to(S2));          the call to S2 fails
//! ```
//! A call that the test ignores is never answered. Time passes only when the test says so. Logs are
//! written as the terms of their entries.

use raft_core::consensus::{
    ChangeRejected, Config, Effects, Event, Node, Outgoing, RoleKind, Saved,
};
use raft_core::messages::{AppendEntriesArgs, AppendOutcome, Reply, Request};
use raft_core::timing::{Rng, Time};
use raft_core::types::{Command, LogPosition, ServerId, Snapshot, Term};

use crate::disk::Disk;
use crate::notation::{
    Membership, S0, append_reply, first_peers, heartbeat, saved_log, snapshot_taken, vote_granted,
};

/// The default heartbeat interval, in ticks.
pub const HEARTBEAT: u64 = 100;

/// The election timeout of every [`TestServer`] in ticks, which is the default minimum.
pub const ELECTION_TIMEOUT: u64 = 300;

/// The default maximum election timeout. A leader expects replies within this many ticks.
pub const MAX_ELECTION_TIMEOUT: u64 = 600;

/// Always returns the lowest number, so that every election timeout is [`ELECTION_TIMEOUT`].
pub fn lowest_rng() -> impl Rng {
    |low: u64, _high: u64| low
}

/// The server under test, with its disk, its clock and its service.
pub struct TestServer {
    pub node: Node,
    pub disk: Disk,
    pub now: Time,
    /// What the service has received since the server last started, in order.
    pub applied: Vec<Applied>,
}

/// One message to the service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Applied {
    /// The entry with this index and term.
    Entry(u64, Term),
    /// A snapshot up to this index.
    Snapshot(u64),
}

/// The result of asking a server to change the membership.
pub struct ChangeAttempt {
    pub effects: Effects,
    /// The position of the membership entry, or why there is none.
    pub outcome: Result<LogPosition, ChangeRejected>,
}

/// Starting points. Those without a `config` create S0 with the paper's rules alone.
impl TestServer {
    /// Starts a server at time 0, from a disk with this content.
    pub fn start(config: Config, saved: Saved) -> TestServer {
        let disk = Disk::from(saved.clone());
        let node = Node::restore(config, saved, Time::ZERO, &mut lowest_rng())
            .expect("the saved state is valid");
        TestServer { node, disk, now: Time::ZERO, applied: Vec::new() }
    }

    /// A follower in a group of three, in the term of its last entry.
    pub fn follower(log: &[u64]) -> TestServer {
        TestServer::start(Config::paper(S0, 3), saved_log(log))
    }

    /// Lets a follower learn from its leader that the entries up to `commit` are committed. They
    /// are left out of `applied`, so that it shows only what happens next.
    pub fn with_commit_index(mut self, commit: u64) -> TestServer {
        let last = self.node.last();
        self.reply_to(heartbeat(last.term).after(last.index.get(), last.term).commit(commit));
        assert_eq!(self.node.commit().get(), commit);
        self.applied.clear();
        self
    }

    /// A candidate in the term after that of its last entry, and its vote requests.
    pub fn candidate_of(servers: u32, log: &[u64]) -> (TestServer, Effects) {
        let mut candidate = TestServer::start(Config::paper(S0, servers), saved_log(log));
        let vote_requests = candidate.time_out();
        assert_eq!(candidate.role(), RoleKind::Candidate);
        (candidate, vote_requests)
    }

    /// The leader of the term after that of its last entry, and its *probes*: the first, empty
    /// AppendEntries requests, which are not answered yet.
    pub fn leader_of(servers: u32, log: &[u64]) -> (TestServer, Effects) {
        let mut leader = TestServer::start(Config::paper(S0, servers), saved_log(log));
        let probes = leader.win_election();
        (leader, probes)
    }

    /// Like `leader_of`, after all followers have answered that their logs equal the leader's.
    pub fn synced_leader_of(servers: u32, log: &[u64]) -> TestServer {
        TestServer::synced_leader(Config::paper(S0, servers), saved_log(log))
    }

    /// Like `synced_leader_of`, for S0 with any configuration and disk.
    pub fn synced_leader(config: Config, saved: Saved) -> TestServer {
        let mut leader = TestServer::start(config, saved);
        let probes = leader.win_election();
        leader.receive_all_successes(&probes);
        leader
    }
}

/// The driver. Every event below returns the effects of its step, unless it says otherwise.
impl TestServer {
    /// Sends the server an event, and carries out the effects except for the messages.
    pub fn step(&mut self, event: Event) -> Effects {
        let effects = self.node.step(self.now, event, &mut lowest_rng());
        self.carry_out(&effects);
        effects
    }

    /// Saves and applies, and checks that the disk then holds exactly the server's state.
    fn carry_out(&mut self, effects: &Effects) {
        self.disk.write_snapshot(&self.node, &effects.save);
        self.disk.write_header_and_log(&self.node, &effects.save);
        self.disk.assert_matches(&self.node);
        self.node.check_whole_log();

        if let Some(snapshot) = &effects.install {
            self.applied.push(Applied::Snapshot(snapshot.last.index.get()));
        }
        for index in effects.committed.into_iter().flatten() {
            let entry = self.node.entry(index).expect("committed entries can be read");
            self.applied.push(Applied::Entry(index.get(), entry.term));
        }
    }

    /// Crashes the server and restarts it from its disk.
    pub fn restart(&mut self) {
        self.node =
            Node::restore(*self.node.config(), self.disk.read(), self.now, &mut lowest_rng())
                .expect("what was saved can be restored");
        self.applied.clear();
    }
}

/// Requests from other servers.
impl TestServer {
    /// Delivers a request from another server.
    pub fn receive(&mut self, request: impl Into<Request>) -> Effects {
        let effects = self.step(Event::Request(request.into()));
        assert!(effects.reply.is_some(), "every request has an answer");
        effects
    }

    /// Delivers a request, and returns the server's reply.
    pub fn reply_to(&mut self, request: impl Into<Request>) -> Reply {
        self.receive(request).reply.expect("`receive` has checked it")
    }

    /// Delivers an AppendEntries request, and returns the outcome in the server's reply.
    pub fn receive_append(&mut self, request: impl Into<Request>) -> AppendOutcome {
        match self.reply_to(request) {
            Reply::Append(reply) => reply.outcome,
            other => panic!("another kind of answer: {other:?}"),
        }
    }

    /// Delivers a request for a vote or a pre-vote, and returns whether the server grants it.
    pub fn grants(&mut self, request: Request) -> bool {
        match self.reply_to(request) {
            Reply::Vote(reply) => reply.granted,
            other => panic!("another kind of answer: {other:?}"),
        }
    }
}

/// The outcomes of this server's own calls.
impl TestServer {
    /// Delivers a reply to a call of this server.
    pub fn receive_reply(&mut self, call: &Outgoing, reply: Reply) -> Effects {
        self.step(Event::Reply { from: call.to, sent: call.sent, reply })
    }

    /// Delivers the reply of a follower that has accepted an AppendEntries call.
    pub fn receive_success(&mut self, call: &Outgoing) -> Effects {
        self.receive_reply(call, append_reply(call.request.term(), AppendOutcome::Matched))
    }

    /// Lets the followers accept all calls in `sent`. Any further calls stay unanswered.
    pub fn receive_all_successes(&mut self, sent: &Effects) {
        for call in &sent.messages {
            self.receive_success(call);
        }
    }

    /// Delivers the reply of a follower that has rejected an AppendEntries call.
    pub fn receive_rejection(&mut self, call: &Outgoing, reason: AppendOutcome) -> Effects {
        self.receive_reply(call, append_reply(call.request.term(), reason))
    }

    /// Tells the server that one of its calls has ended without a reply.
    pub fn fail_call(&mut self, call: &Outgoing) -> Effects {
        self.step(Event::Failed { from: call.to, sent: call.sent })
    }
}

/// Requests from the service and the operator.
impl TestServer {
    /// Submits a client's command, which only a leader accepts.
    pub fn propose(&mut self, command: &str) -> Effects {
        self.step(Event::Propose(Command::from(command)))
    }

    /// Lets the service take a snapshot of its state after the entry at index `last`.
    pub fn snapshot_up_to(&mut self, last: u64) -> Effects {
        self.step(snapshot_taken(last))
    }

    /// Asks the server to append an entry with this membership.
    pub fn change_members(&mut self, membership: &Membership) -> ChangeAttempt {
        let (effects, outcome) = self.node.change_members(self.now, &membership.list);
        self.carry_out(&effects);
        ChangeAttempt { effects, outcome }
    }
}

/// The passing of time.
impl TestServer {
    /// Lets time pass without a step, so that no timer fires.
    pub fn wait(&mut self, ticks: u64) {
        self.now = self.now + ticks;
    }

    /// Lets time pass, and then fires the timers that are due.
    pub fn tick_after(&mut self, ticks: u64) -> Effects {
        self.wait(ticks);
        self.step(Event::Tick)
    }

    /// Lets the election timeout elapse without any message arriving.
    pub fn time_out(&mut self) -> Effects {
        self.tick_after(ELECTION_TIMEOUT)
    }

    /// Lets `count` heartbeat intervals pass, in which only `responsive` answer this leader.
    pub fn run_heartbeats(&mut self, count: u64, responsive: &[ServerId]) {
        for _ in 0..count {
            let heartbeats = self.tick_after(HEARTBEAT);
            if self.node.is_leader() {
                for &peer in responsive {
                    self.receive_success(heartbeats.call_to(peer));
                }
            }
        }
    }

    /// Lets S0 time out and be elected. Returns the effects of the step in which it wins.
    pub fn win_election(&mut self) -> Effects {
        let mut effects = self.time_out();
        if self.role() == RoleKind::PreCandidate {
            effects = self.receive_majority(&effects);
        }
        if self.role() == RoleKind::Candidate {
            effects = self.receive_majority(&effects);
        }
        assert_eq!(self.role(), RoleKind::Leader);
        effects
    }

    /// Lets just enough peers grant the `requests`. Returns the effects of the deciding reply.
    fn receive_majority(&mut self, requests: &Effects) -> Effects {
        let term = self.node.term();
        let mut effects = Effects::default();
        for peer in first_peers(self.node.config().servers / 2) {
            effects = self.receive_reply(requests.call_to(peer), vote_granted(term));
        }
        effects
    }
}

/// Short ways to read the server's state.
impl TestServer {
    pub fn role(&self) -> RoleKind {
        self.node.role()
    }

    /// The terms of the entries after the snapshot.
    pub fn log_terms(&self) -> Vec<u64> {
        self.node.entries().map(|(_, entry)| entry.term.get()).collect()
    }

    /// This leader's `matchIndex` for a follower.
    pub fn match_index(&self, peer: ServerId) -> u64 {
        self.node.progress(peer).expect("the server leads this peer").matched.get()
    }

    /// This leader's `nextIndex` for a follower.
    pub fn next_index(&self, peer: ServerId) -> u64 {
        self.node.progress(peer).expect("the server leads this peer").next.get()
    }
}

/// Picks calls out of the effects of a step.
pub trait Calls {
    fn has_call_to(&self, peer: ServerId) -> bool;

    /// The call to `peer`. Panics unless there is exactly one.
    fn call_to(&self, peer: ServerId) -> &Outgoing;

    /// The arguments of the call to `peer`, which must be an AppendEntries.
    fn append_to(&self, peer: ServerId) -> &AppendEntriesArgs {
        append_args(self.call_to(peer))
    }

    /// The terms of the entries in the call to `peer`.
    fn entry_terms_to(&self, peer: ServerId) -> Vec<u64> {
        self.append_to(peer).entries.iter().map(|entry| entry.term.get()).collect()
    }

    /// The snapshot in the call to `peer`, which must be an InstallSnapshot.
    fn snapshot_to(&self, peer: ServerId) -> &Snapshot {
        match &self.call_to(peer).request {
            Request::Snapshot(args) => &args.snapshot,
            other => panic!("not an InstallSnapshot: {other:?}"),
        }
    }
}

impl Calls for Effects {
    fn has_call_to(&self, peer: ServerId) -> bool {
        self.messages.iter().any(|call| call.to == peer)
    }

    fn call_to(&self, peer: ServerId) -> &Outgoing {
        let mut calls = self.messages.iter().filter(|call| call.to == peer);
        let call = calls.next().unwrap_or_else(|| panic!("no call to {peer}: {self:?}"));
        assert!(calls.next().is_none(), "more than one call to {peer}: {self:?}");
        call
    }
}

/// The arguments of a call, which must be an AppendEntries.
pub fn append_args(call: &Outgoing) -> &AppendEntriesArgs {
    match &call.request {
        Request::Append(args) => args,
        other => panic!("not an AppendEntries: {other:?}"),
    }
}
