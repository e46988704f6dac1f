//! A *proxy* carries the RPCs of one clerk or controller. It has a *gate* at which a test can hold
//! them back, and it records the latest ones for failure reports.
//!
//! ```text
//!   clerk or controller ──▶ gate ──▶ redirection ──▶ recent calls ──▶ client ──▶ network
//! ```
//! Each solution defines its own RPCs, so the gate works without knowing their content: a test
//! chooses some servers, and lets the gate close after a number of calls to them.
//!
//! A proxy uses an ordinary lock, which the simulator cannot see. So the lock must never be held
//! while a request is sent or a reply is delivered or dropped, because these may switch tasks.

mod recent;

use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use kvapi::Error;
use labrpc::ClientEnd;
use labrpc::transport::{Answer, Request, Transport};
use labrt::events::{self, Fault};
use parking_lot::Mutex;
use shardkv::Connect;
use tester::timeline::run_time;
use tester::{Client, ServerName};

pub use recent::{RecentCalls, Reply, RequestCounts, SentRequest};

/// The server on which controllers store the configuration.
pub const STORE_SERVER: ServerName = ServerName::new(0, 0);

/// A server that does not exist. It stands in for a name that cannot be parsed.
const UNKNOWN_SERVER: ServerName = ServerName::new(u64::MAX, 0);

/// A closed gate holds at most this many calls, and drops older ones. The bound is needed because a
/// caller whose calls time out sends new calls for as long as the gate is closed.
const MAX_HELD_CALLS: usize = 64;

/// How a report describes a caller whose gate is closed.
const STOPPED: &str = "stopped by the test";

/// A request and its receiver.
#[derive(Clone)]
pub struct Call {
    pub server: ServerName,
    pub request: Request,
}

impl Call {
    pub fn is_to_store(&self) -> bool {
        self.server == STORE_SERVER
    }

    pub fn is_to_group(&self) -> bool {
        !self.is_to_store()
    }
}

/// For example, `FreezeShard to G1` or `Put to the store`.
impl fmt::Display for Call {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_to_store() {
            write!(f, "{} to the store", self.request.method)
        } else {
            write!(f, "{} to G{}", self.request.method, self.server.group)
        }
    }
}

/// A call on its way through the proxy. Dropping it tells the caller that the call was lost.
struct PendingCall {
    call: Call,
    answer: Answer,
}

/// The state that the clones of a proxy share.
#[derive(Default)]
struct State {
    gate: Gate,
    routing: Routing,
    recent: RecentCalls,
    /// How many of the latest requests to groups have gone to the same server as the one before.
    repeated_requests: usize,
    /// The time of the last reply of a group that was neither `WrongLeader` nor `WrongGroup`.
    answered_at: Option<Duration>,
}

impl State {
    fn record_request(&mut self, server: ServerName, method: &'static str) {
        if self.recent.last_server() == Some(server) {
            self.repeated_requests += 1;
        } else if server != STORE_SERVER {
            self.repeated_requests = 0;
        }
        self.recent.record_request(server, method);
    }

    fn record_reply(&mut self, server: ServerName, method: &str, reply: &[u8]) {
        self.recent.record_reply(server, method, reply);
        if let Some(last) = self.recent.reply
            && last.error != Some(Error::WrongGroup)
        {
            self.answered_at = Some(last.received_at);
        }
    }
}

/// Decides which calls are held back, and keeps them.
#[derive(Default)]
struct Gate {
    /// Calls to these servers are counted.
    counted_servers: Vec<ServerName>,
    /// The counted calls so far. The last one may be held.
    counted_calls: Vec<Call>,
    closing: Option<PlannedClosing>,
    is_closed: bool,
    /// The calls that wait at the closed gate, the oldest first.
    held: VecDeque<PendingCall>,
}

/// The gate closes at a counted call that `is_selected`, once some such calls have passed.
struct PlannedClosing {
    calls_left: usize,
    is_selected: Box<dyn Fn(&Call) -> bool + Send>,
}

impl Gate {
    /// Counts a call that arrives at the open gate. Returns whether this call has closed it.
    fn count(&mut self, call: &Call) -> bool {
        if self.is_closed || !self.counted_servers.contains(&call.server) {
            return false;
        }
        if let Some(closing) = &mut self.closing
            && (closing.is_selected)(call)
        {
            self.is_closed = closing.calls_left == 0;
            closing.calls_left = closing.calls_left.saturating_sub(1);
        }
        self.counted_calls.push(call.clone());
        self.is_closed
    }

    /// Holds a call back. Returns the oldest one if that had to make room.
    fn hold(&mut self, pending: PendingCall) -> Option<PendingCall> {
        let is_full = self.held.len() == MAX_HELD_CALLS;
        let evicted = if is_full { self.held.pop_front() } else { None };
        self.held.push_back(pending);
        evicted
    }
}

/// Sends calls to other servers than their caller has chosen. A *redirection* stays within the
/// addressed group, whereas a *diversion* leads to another group.
#[derive(Default)]
struct Routing {
    /// Each of these servers receives all calls to its group.
    redirected_to: Vec<ServerName>,
    /// This server receives the calls to all groups.
    diverted_to: Option<ServerName>,
}

impl Routing {
    /// The server that really receives a call that is addressed to `server`.
    fn destination(&self, server: ServerName) -> ServerName {
        if let Some(target) = self.diverted_to
            && server != STORE_SERVER
        {
            return target;
        }
        let in_same_group = self.redirected_to.iter().find(|target| target.group == server.group);
        in_same_group.copied().unwrap_or(server)
    }
}

/// The proxy of one client. Its gate is open at first. Clones are handles to the same proxy.
#[derive(Clone)]
pub struct Proxy {
    client: Client,
    state: Arc<Mutex<State>>,
}

impl Proxy {
    pub fn new(client: &Client) -> Proxy {
        Proxy { client: client.clone(), state: Arc::default() }
    }

    /// Returns a function that maps a server's name to a client end whose calls use this proxy.
    pub fn connect(&self) -> Connect {
        let proxy = self.clone();
        Arc::new(move |name: &str| {
            let server = name.parse().unwrap_or(UNKNOWN_SERVER);
            ClientEnd::new(Arc::new(ProxyEnd { proxy: proxy.clone(), server }))
        })
    }

    /// The client behind the proxy, whose links a test can cut.
    pub fn client(&self) -> &Client {
        &self.client
    }

    /// The name of the client's node in traces and reports.
    pub fn node(&self) -> String {
        client_node(self.client.number())
    }

    pub fn recent_calls(&self) -> RecentCalls {
        self.state.lock().recent
    }

    /// Whether a group has replied since this time of the run, other than to send the caller on.
    pub fn has_answer_since(&self, time: Duration) -> bool {
        self.state.lock().answered_at.is_some_and(|answered_at| answered_at >= time)
    }

    /// Whether the caller has sent many requests in a row to one server of a group.
    pub fn stays_with_one_server(&self) -> bool {
        /// A caller that searches for a leader does not try one server this often.
        const MANY_REQUESTS: usize = 10;

        self.state.lock().repeated_requests >= MANY_REQUESTS
    }

    /// Counts the caller's requests from zero, because one of its functions is being called.
    pub fn reset_request_counts(&self) {
        let mut state = self.state.lock();
        state.recent.counts = RequestCounts { since: run_time(), ..Default::default() };
        state.repeated_requests = 0;
    }

    /// Whether the test lets calls through: the gate is open, and the client is connected.
    pub fn is_unblocked(&self) -> bool {
        !self.is_closed() && self.client.reaches(STORE_SERVER)
    }

    // ---- counting calls ----

    /// Begins to count the calls to these servers, from zero, and cancels a planned closing.
    pub fn count_calls_to(&self, servers: Vec<ServerName>) {
        self.restart_count(servers, None);
    }

    /// Lets `calls` calls to these servers pass. The next one closes the gate for all calls.
    pub fn close_after(&self, calls: usize, servers: Vec<ServerName>) {
        self.close_after_selected(calls, servers, |_| true);
    }

    /// Like [`Proxy::close_after`], but only the selected calls bring the closing nearer.
    pub fn close_after_selected(
        &self,
        calls: usize,
        servers: Vec<ServerName>,
        is_selected: impl Fn(&Call) -> bool + Send + 'static,
    ) {
        let closing = PlannedClosing { calls_left: calls, is_selected: Box::new(is_selected) };
        self.restart_count(servers, Some(closing));
    }

    /// Closes the gate at the very next call to one of these servers.
    pub fn close_at_next_call_to(&self, servers: Vec<ServerName>) {
        self.close_after(0, servers);
    }

    /// Forgets the counted calls, counts no further ones, and cancels a planned closing.
    pub fn stop_counting(&self) {
        self.restart_count(Vec::new(), None);
    }

    fn restart_count(&self, servers: Vec<ServerName>, closing: Option<PlannedClosing>) {
        let gate = &mut self.state.lock().gate;
        gate.counted_servers = servers;
        gate.counted_calls.clear();
        gate.closing = closing;
    }

    /// The calls that were counted, including the one that closed the gate.
    pub fn counted_calls(&self) -> Vec<Call> {
        self.state.lock().gate.counted_calls.clone()
    }

    // ---- the gate ----

    pub fn is_closed(&self) -> bool {
        self.state.lock().gate.is_closed
    }

    /// Whether a call waits at the gate.
    pub fn holds_call(&self) -> bool {
        !self.state.lock().gate.held.is_empty()
    }

    /// Holds all calls from now on.
    pub fn close(&self) {
        self.state.lock().gate.is_closed = true;
        self.show_condition(Some(STOPPED));
    }

    /// Sends the held calls, and lets all further calls pass.
    pub fn open(&self) {
        for pending in self.open_gate() {
            self.forward(pending);
        }
    }

    /// Drops the held calls, and lets all further calls pass.
    pub fn open_and_lose_requests(&self) {
        drop(self.open_gate());
    }

    /// Drops the held calls. The gate stays closed, so it holds the caller's next attempt.
    pub fn lose_requests(&self) {
        let held = self.release_held_calls(&mut self.state.lock().gate);
        self.show_condition(Some("its request is lost, and its next calls are held back"));
        drop(held);
    }

    /// Sends the held calls, and drops their replies. The gate stays closed, so it holds the
    /// caller's next attempt.
    pub fn send_and_lose_replies(&self) {
        let held = self.release_held_calls(&mut self.state.lock().gate);
        self.show_condition(Some("its reply is lost, and its next calls are held back"));

        for PendingCall { call, answer } in held {
            let lose_reply = Answer::from_fn(move |outcome| {
                if outcome.is_ok() {
                    events::emit(|| Fault::DropsReply);
                }
                drop(answer);
            });
            self.forward(PendingCall { call, answer: lose_reply });
        }
    }

    /// Opens the gate, and returns the calls that it held.
    fn open_gate(&self) -> VecDeque<PendingCall> {
        let gate = &mut self.state.lock().gate;
        gate.is_closed = false;
        self.release_held_calls(gate)
    }

    /// Empties the gate, cancels a planned closing, and shows the gate's state in the report.
    fn release_held_calls(&self, gate: &mut Gate) -> VecDeque<PendingCall> {
        self.show_condition(gate.is_closed.then_some(STOPPED));
        gate.closing = None;
        std::mem::take(&mut gate.held)
    }

    /// Tells failure reports what the gate is doing to its caller. They list this among the
    /// injected faults, until a call with `None` ends it.
    fn show_condition(&self, condition: Option<&str>) {
        events::emit(|| Fault::Condition {
            name: "gate".to_owned(),
            nodes: vec![self.node()],
            state: condition.map(str::to_owned),
        });
    }

    // ---- routing and forwarding ----

    /// From now on, each of these servers receives all calls that are meant for its group, so that
    /// a test can decide which server the caller reaches first.
    pub fn redirect_to(&self, servers: Vec<ServerName>) {
        self.state.lock().routing.redirected_to = servers;
    }

    /// Undoes [`Proxy::redirect_to`].
    pub fn end_redirection(&self) {
        self.redirect_to(Vec::new());
    }

    /// From now on, this server receives all calls that are not meant for the store, whichever
    /// group they are meant for.
    pub fn divert_all_groups_to(&self, server: ServerName) {
        self.state.lock().routing.diverted_to = Some(server);
    }

    /// Counts a new call, and then holds it or forwards it.
    fn on_call(&self, pending: PendingCall) {
        let mut state = self.state.lock();
        let has_just_closed = state.gate.count(&pending.call);
        if has_just_closed {
            self.show_condition(Some(STOPPED));
        }

        // Both dropping a call and sending one may switch tasks, so release the lock first.
        if state.gate.is_closed {
            let evicted = state.gate.hold(pending);
            drop(state);
            drop(evicted);
        } else {
            drop(state);
            self.forward(pending);
        }
    }

    /// Sends a call that has passed the gate, and records it and its reply.
    fn forward(&self, PendingCall { call, answer }: PendingCall) {
        let method = call.request.method;
        let server = self.state.lock().routing.destination(call.server);
        self.state.lock().record_request(server, method);

        let state = Arc::clone(&self.state);
        let record_and_answer = Answer::from_fn(move |outcome| {
            if let Ok(reply) = &outcome {
                state.lock().record_reply(server, method, reply);
            }
            answer.give(outcome);
        });
        self.client.end_to(server).forward(call.request, record_and_answer);
    }
}

/// The client end of a proxy to one server.
struct ProxyEnd {
    proxy: Proxy,
    server: ServerName,
}

impl Transport for ProxyEnd {
    fn send(&self, request: Request, answer: Answer) {
        self.proxy.on_call(PendingCall { call: Call { server: self.server, request }, answer });
    }
}

/// The name that the client with this number has in traces and reports.
pub fn client_node(client: u64) -> String {
    format!("client-{client}")
}
