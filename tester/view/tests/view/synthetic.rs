//! Builds the trace of a small artificial run, as any implementation of Raft might emit it. The
//! crate's unit tests use this file too.
//!
//! ```text
//! let mut trace = Trace::with_servers(2);
//! trace.show(SECOND, S0, leader(2).log(&[1, 2]).commit(1));
//! trace.send(2 * SECOND, S0, S1, "AppendEntries [2]").reply("ok");
//! ```
//!
//! | to add | use |
//! |---|---|
//! | a server's Raft state | `show`, or `report` for a plain [`State`] without entries |
//! | an RPC | `send` or `append_entries`, and then a method of [`Call`] for its outcome |
//! | a fault | `crash`, `restart`, `set_link`, `stall` or `begin_fault` |
//! | any other event | `add` for the test, `add_on` for a node, or `insert` to choose the task |
//!
//! Times are in nanoseconds. Nothing checks that the events make sense, so a test needs only those
//! that it is about, and can describe a faulty Raft.
#![allow(dead_code, reason = "each test program uses a part of this file")]

use events::raft::{Entry, Message, Outcome, Position, Reply, Reporter, Role, State, What};
use events::{Cluster, Event, Fault, Level, Log, Member, Operation, Raft, Record, Rpc, rpc};

pub const US: u64 = 1000;
pub const MS: u64 = 1000 * US;
pub const SECOND: u64 = 1000 * MS;

/// The position of a node among those of its trace.
pub type Node = u32;
pub const S0: Node = 0;
pub const S1: Node = 1;
pub const S2: Node = 2;
/// The client of [`Trace::with_client`], which reports call `C0`.
pub const CLIENT: Node = 3;

/// The task of the test's own events, and of the calls of [`Trace::send`].
pub const TEST_TASK: u64 = 0;
/// The task of a node's other events.
const NODE_TASK: u64 = 1;
/// Server `n` changes its state in the task `FIRST_STATE_TASK + n`.
const FIRST_STATE_TASK: u64 = 900;
/// The AppendEntries with the number `n` is sent by the task `FIRST_APPEND_TASK + n`.
pub const FIRST_APPEND_TASK: u64 = 1000;

/// The events of a run. They stay in the order of time, in whatever order they are added.
#[derive(Default)]
pub struct Trace {
    pub records: Vec<Record>,
    names: Vec<String>,
    /// For each node, what turns its states into events.
    reporters: Vec<Reporter>,
}

impl Trace {
    /// A run of nodes with these names. No event says yet what they are.
    pub fn with_nodes(names: impl IntoIterator<Item = impl ToString>) -> Trace {
        let names: Vec<String> = names.into_iter().map(|name| name.to_string()).collect();
        let reporters = (0..).take(names.len()).map(Reporter::new).collect();
        Trace { records: Vec::new(), names, reporters }
    }

    /// A run of this many servers of group 0.
    pub fn with_servers(count: u32) -> Trace {
        let mut trace = Trace::with_nodes((0..count).map(|server| format!("server-0-{server}")));
        for server in 0..count {
            trace.declare(server, Member::Server { group: 0, server: server.into() });
        }
        trace
    }

    /// A run of [`CLIENT`] and three other nodes. Each of those becomes a Raft server with its
    /// first state, and until then has a name such as `server-0-1` in reports.
    pub fn with_client() -> Trace {
        let mut trace = Trace::with_nodes(["server-0-0", "server-0-1", "server-0-2", "client-0"]);
        trace.declare(CLIENT, Member::Client { number: 0 });
        trace
    }

    /// Like [`with_client`](Trace::with_client), and clerk 0 of the history uses that client.
    pub fn with_clerk() -> Trace {
        let mut trace = Trace::with_client();
        trace.add(0, Operation::Clerk { clerk: 0, node: trace.name(CLIENT) });
        trace
    }

    /// The full name of a node.
    pub fn name(&self, node: Node) -> String {
        self.names[node as usize].clone()
    }

    /// Adds an event of any node and task, after all others of its time.
    pub fn insert(
        &mut self,
        time: u64,
        node: &str,
        task: u64,
        event: impl Into<Event>,
    ) -> &mut Record {
        let record = Record {
            t: time,
            node: node.into(),
            task: "task".into(),
            number: task,
            about: None,
            event: event.into(),
        };
        let position = self.records.partition_point(|other| other.t <= time);
        self.records.insert(position, record);
        &mut self.records[position]
    }

    /// Adds an event of the test.
    pub fn add(&mut self, time: u64, event: impl Into<Event>) {
        self.insert(time, "test", TEST_TASK, event);
    }

    /// Adds an event of a node.
    pub fn add_on(&mut self, time: u64, node: Node, event: impl Into<Event>) {
        self.insert(time, &self.name(node), NODE_TASK, event);
    }

    /// Adds an event of a server's Raft.
    pub fn add_raft(&mut self, time: u64, server: Node, what: What) {
        self.add_on(time, server, Raft { server, what });
    }

    /// Says that a node is a server or a client.
    pub fn declare(&mut self, node: Node, member: Member) {
        self.add(0, Cluster::Member { node: self.name(node), member });
    }

    /// Gives a node a name for reports. A client with such a label counts as a controller.
    pub fn label(&mut self, node: Node, label: &str) {
        self.add(0, Cluster::Named { node: self.name(node), name: label.to_owned() });
    }

    /// Starts a server as a follower with an empty log.
    pub fn start(&mut self, time: u64, server: Node) {
        self.add(time, Cluster::Started { node: self.name(server) });
        self.reporters[server as usize] = Reporter::new(server);
        self.report(time, server, State::default());
    }

    pub fn crash(&mut self, time: u64, server: Node) {
        self.add(time, Cluster::Crashed { node: self.name(server) });
    }

    /// Crashes a server just before `time` and starts it again. It has yet to show its new state.
    pub fn restart(&mut self, time: u64, server: Node) {
        self.crash(time - 1, server);
        self.add(time, Cluster::Started { node: self.name(server) });
    }

    /// Adds a server's state without its entries, unless that is unchanged.
    pub fn report(&mut self, time: u64, server: Node, state: State) {
        if let Some(event) = self.reporters[server as usize].report(state) {
            self.insert(time, &self.name(server), FIRST_STATE_TASK + u64::from(server), event);
        }
    }

    /// Adds a server's state, and its entries if the builder was given a log.
    pub fn show(&mut self, time: u64, server: Node, builder: StateBuilder) {
        let StateBuilder { state, entries } = builder;
        self.report(time, server, state);
        if let Some(entries) = entries {
            self.add_raft(time, server, What::Entries { first: state.base.index + 1, entries });
        }
    }

    /// Adds a line that a user's code has logged.
    pub fn log_line(&mut self, time: u64, node: Node, target: &'static str, text: &str) {
        let text = text.to_owned();
        let line = Log { level: Level::Info, target: target.into(), text, fields: [].into() };
        self.add_on(time, node, line);
    }

    /// Begins the first fault of a schedule, which hits the servers with the numbers `targets`.
    pub fn begin_fault(&mut self, time: u64, name: &str, targets: &[usize]) {
        self.add(time, Fault::Began { fault: 0, name: name.to_owned(), targets: targets.to_vec() });
    }

    /// Sets the condition of a link, such as `cut`, or repairs the link.
    pub fn set_link(&mut self, time: u64, from: Node, to: Node, state: Option<&str>) {
        let nodes = vec![self.name(from), self.name(to)];
        let state = state.map(str::to_owned);
        self.add(time, Fault::Condition { name: "link".to_owned(), nodes, state });
    }

    /// Stalls a task at `raft.rs:80`.
    pub fn stall(&mut self, time: u64, server: Node, task: Task<'_>, duration: u64) {
        let event = Fault::Stalls { at: "raft.rs:80".to_owned(), nanos: duration };
        let record = self.insert(time, &self.name(server), task.number, event);
        record.task = task.name.to_owned().into();
    }

    /// Sends a `request` such as `Put {k}`, whose first word is the method. The call stays in
    /// flight unless the result is used to end it.
    pub fn send(&mut self, time: u64, from: Node, to: Node, request: &str) -> Call<'_> {
        let (method, text) = request.split_once(' ').expect("a method and its arguments");
        let sent = self.sent_event(from, to, "Service", method);

        // The trace grows with every call, so its length gives each of them another number.
        let number = self.records.len() as u64;
        let mut call = Call { number, sent: time, from, to, trace: self };
        call.add_event(time, sent);
        call.add_event(time, rpc::What::Request { text: text.to_owned() });
        call
    }

    /// Sends an AppendEntries of term 1 that Raft describes itself. The call has this `number`, and
    /// also that many entries, which gives each call another text and makes call 0 a heartbeat.
    pub fn append_entries(&mut self, time: u64, from: Node, to: Node, number: u64) -> Call<'_> {
        let prev = Position::default();
        let message =
            Message::AppendEntries { term: 1, prev, entries: number, terms: None, commit: 0 };
        let sent = self.sent_event(from, to, "Raft", "AppendEntries");

        let mut call = Call { number, sent: time, from, to, trace: self };
        call.add_in_sender(time, Raft { server: from, what: What::Sent { to, message } });
        call.add_in_sender(time, Rpc { call: number, what: sent });
        call
    }

    fn sent_event(&self, from: Node, to: Node, service: &'static str, method: &str) -> rpc::What {
        rpc::What::Sent {
            from: self.name(from).into(),
            to: Some(self.name(to).into()),
            service: service.into(),
            method: method.to_owned().into(),
            bytes: 40,
            fate: rpc::Fate::Delivered,
        }
    }
}

/// A task of a server.
pub struct Task<'a> {
    pub name: &'a str,
    pub number: u64,
}

/// A call that has been sent, and whose outcome is still open.
pub struct Call<'a> {
    trace: &'a mut Trace,
    number: u64,
    sent: u64,
    from: Node,
    to: Node,
}

impl Call<'_> {
    /// Adds an event of the network about this call.
    pub fn add_event(&mut self, time: u64, what: rpc::What) {
        self.trace.add(time, Rpc { call: self.number, what });
    }

    /// Adds an event of the task that has sent an AppendEntries.
    fn add_in_sender(&mut self, time: u64, event: impl Into<Event>) {
        self.trace.insert(
            time,
            &self.trace.name(self.from),
            FIRST_APPEND_TASK + self.number,
            event,
        );
    }

    /// The request is handled after 1 ms, and the reply arrives after 2 ms.
    pub fn reply(&mut self, text: &str) {
        self.reply_at(self.sent + 2 * MS, text);
    }

    /// The request is handled after 1 ms at the latest, and the reply arrives at `time`.
    pub fn reply_at(&mut self, time: u64, text: &str) {
        let handled = time.min(self.sent + MS);
        self.add_event(handled, rpc::What::Delivered);
        self.add_event(handled, rpc::What::Handled);
        self.add_event(handled, rpc::What::Reply { text: text.to_owned() });
        self.add_event(time, rpc::What::Answered { bytes: 10 });
    }

    /// Like [`reply`](Call::reply), but the test discards the reply as it arrives.
    pub fn drop_reply(&mut self, text: &str) {
        self.reply(text);
        self.trace.add(self.sent + 2 * MS, Fault::DropsReply);
    }

    /// The follower accepts an AppendEntries, and the sender's Raft has the reply after 500 µs.
    pub fn accept(&mut self) {
        let ended = self.sent + 500 * US;
        self.add_event(self.sent + 200 * US, rpc::What::Delivered);
        self.add_event(self.sent + 250 * US, rpc::What::Handled);
        self.add_event(ended, rpc::What::Answered { bytes: 10 });

        let reply = Reply::Append { term: 1, outcome: Outcome::Matched };
        let what = What::Received { from: self.to, reply };
        self.add_in_sender(ended, Raft { server: self.from, what });
    }

    /// The request is lost, and the call fails after 500 µs.
    pub fn lose(&mut self) {
        // A trace has the fate of a request in the event of its sending.
        for record in self.trace.records.iter_mut().rev() {
            if let Event::Rpc(Rpc { call, what: rpc::What::Sent { fate, .. } }) = &mut record.event
                && *call == self.number
            {
                *fate = rpc::Fate::Lost;
                break;
            }
        }
        self.add_event(self.sent + 500 * US, rpc::What::Failed { error: "no reply".to_owned() });
    }
}

/// Describes a server for [`Trace::show`]. Start with [`follower`], [`candidate`] or [`leader`].
/// Whatever is not set is 0.
pub struct StateBuilder {
    state: State,
    entries: Option<Vec<Entry>>,
}

pub fn follower(term: u64) -> StateBuilder {
    StateBuilder::new(Role::Follower, term)
}

pub fn candidate(term: u64) -> StateBuilder {
    StateBuilder::new(Role::Candidate, term)
}

pub fn leader(term: u64) -> StateBuilder {
    StateBuilder::new(Role::Leader, term)
}

impl StateBuilder {
    fn new(role: Role, term: u64) -> StateBuilder {
        StateBuilder { state: State { role, term, ..State::default() }, entries: None }
    }

    pub fn vote(mut self, candidate: Node) -> StateBuilder {
        self.state.vote = Some(candidate);
        self
    }

    /// A snapshot up to an entry of term 1 at `index`. Set this before the log.
    pub fn snapshot(mut self, index: u64) -> StateBuilder {
        self.state.base = Position { index, term: 1 };
        self.state.last = self.state.base;
        self
    }

    /// Entries with these `terms` after the snapshot. The command of entry 3 of term 2 is `<3@2>`.
    pub fn log(mut self, terms: &[u64]) -> StateBuilder {
        let entries = self.entries.insert(Vec::new());
        for (index, &term) in (self.state.base.index + 1..).zip(terms) {
            entries.push(Entry::new(term, index as u32, format!("<{index}@{term}>")));
            self.state.last = Position { index, term };
        }
        self
    }

    pub fn commit(mut self, index: u64) -> StateBuilder {
        self.state.commit = index;
        self
    }
}
