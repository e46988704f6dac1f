//! The run behind the book's figure of a Put whose reply is lost. `maintenance/figures.md`
//! describes the format of the recording, and `make record` rewrites it.
//!
//! The figure is a series of *frames*. Each has a caption, the state of the servers and of the
//! client Alice, and the messages in flight: `A -> B` arrives, and `A -x B` is lost. The scenario
//! runs on real servers while a [`Recorder`] listens to their events, so the figure cannot drift
//! away from the code.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kvapi::{Clerk as _, Error, GetArgs, Version};
use kvraft::versioned::{Clerk, KvServer};
use labrpc::LinkFaults;
use labrt::events::raft::{Message, State, What};
use labrt::events::{self, Event, Record, Sink, rpc};
use rsm::typed::Query as _;
use tester::verdicts::Backend;
use tester::{ServerName, TestOptions};

use crate::harness::{Found, Servers, Versioned};

const SERVERS: usize = 3;
const SEED: u64 = 1;

const RECORDING: &str = "../docs/figures/lost-reply.txt";

/// How long each message takes. It is much longer than [`POLL`], so that a frame which waits for a
/// message is taken while that message is still in flight.
const LATENCY: Duration = Duration::from_millis(10);
const POLL: Duration = Duration::from_millis(1);

#[test]
fn the_figure_of_a_lost_reply_is_current() {
    let recorder = Arc::new(Recorder::default());
    let sink = Arc::clone(&recorder);
    let run = tester::verdicts::run(
        Backend::Sim,
        SEED,
        &TestOptions::default().without_pauses(),
        move || {
            let _listening = events::listen(Arc::clone(&sink) as _);
            lose_a_reply(&sink);
        },
    );
    assert!(run.verdict.is_pass(), "{}", run.verdict.report());

    let recorded = recorder.recording.lock().frames.join("\n");
    if std::env::var_os("UPDATE_GOLDENFILES").is_some() {
        std::fs::write(RECORDING, &recorded).unwrap();
    }
    let stored = std::fs::read_to_string(RECORDING).unwrap();
    assert_eq!(stored, recorded, "the figure is stale; run `make record`");
}

/// Plays the scenario, and records a frame at each of its messages.
fn lose_a_reply(recorder: &Recorder) {
    let (harness, replicas) = Servers::new(SERVERS).on_plain_raft().start_versioned("figure");
    harness.cluster().network().set_latency(LATENCY..=LATENCY);
    labrt::sleep(Duration::from_secs(2)); // until there is a leader
    let leader = replicas.leader();
    recorder.recording.lock().leader = leader;

    let client = harness.cluster().make_client();
    let clerk = Clerk::new(client.ends_to(&[ServerName::new(tester::GROUP_0, leader)])).unwrap();
    let put = tester::spawn(move || clerk.put("x", "a", Version::ZERO));
    let frame = |kind, awaited, caption| recorder.await_frame(&replicas, kind, awaited, caption);

    frame(
        Frame::Key,
        "Alice -> S0",
        "Alice's clerk asks the leader to create x. Version 0 means that the key must not exist.",
    );
    frame(
        Frame::Plain,
        "S0 -> S1",
        "S0 appends the Put as entry 1, and sends it to the followers.",
    );

    // Lose the first reply.
    client.set_links(&LinkFaults { cut_replies: true, ..LinkFaults::default() });
    frame(
        Frame::Key,
        "S0 -x Alice",
        "Entry 1 is committed, so S0 executes it: x now has version 1. S0 replies OK, but the\n\
         reply is lost.",
    );

    // Let the retry through.
    client.set_links(&LinkFaults::default());
    frame(
        Frame::Plain,
        "Alice -> S0",
        "The clerk hears nothing, and cannot tell whether its request or the reply was lost. It\n\
         sends the same Put again.",
    );
    frame(
        Frame::Plain,
        "S0 -> S1",
        "To Raft, the copy is just another command. It becomes entry 2.",
    );
    frame(
        Frame::Key,
        "S0 -> Alice",
        "The copy names version 0, but x has version 1. So it changes nothing, and S0 replies\n\
         ErrVersion.",
    );

    // The last frame shows the result, once the followers have caught up.
    assert_eq!(tester::kv::KvHarness::join(put), Err(Error::Maybe));
    labrt::sleep(Duration::from_millis(200));
    recorder.recording.lock().messages.clear();
    recorder.recording.lock().result = Some("gets ErrMaybe");
    recorder.write_frame(
        &replicas,
        Frame::Key,
        "The Put took effect exactly once. But for all the clerk knows, somebody else created x,\n\
         so it tells Alice ErrMaybe.",
    );
    harness.cleanup();
}

/// A key frame keeps its picture where the figure cannot be animated, as without JavaScript.
#[derive(Clone, Copy)]
enum Frame {
    Key,
    Plain,
}

/// Listens to the events of the run, and turns them into frames.
#[derive(Default)]
struct Recorder {
    recording: parking_lot::Mutex<Recording>,
}

impl Sink for Recorder {
    fn record(&self, record: &Record) {
        let mut recording = self.recording.lock();
        match &record.event {
            Event::Raft(event) => recording.on_raft_event(event.server as usize, &event.what),
            Event::Rpc(event) => recording.on_rpc_event(event.call, &event.what),
            _ => {}
        }
    }
}

impl Recorder {
    /// Waits for a message whose line starts with `awaited`, and writes a frame. The test's time
    /// limit ends the wait if there is none.
    fn await_frame(&self, replicas: &Versioned, kind: Frame, awaited: &str, caption: &str) {
        loop {
            self.recording.lock().messages.clear();
            labrt::sleep(POLL);
            if self.recording.lock().messages.iter().any(|line| line.starts_with(awaited)) {
                return self.write_frame(replicas, kind, caption);
            }
        }
    }

    /// Looks up `x` on every server, and adds a frame that shows this moment.
    fn write_frame(&self, replicas: &Versioned, kind: Frame, caption: &str) {
        let get = GetArgs { key: "x".to_owned() };
        let look_up = |server: &KvServer| server.rsm().with_machine(|machine| get.look(machine));
        let stores: Vec<Found> =
            (0..SERVERS).map(|server| replicas.replica(server).call(look_up)).collect();

        self.recording.lock().add_frame(kind, caption, &stores);
    }
}

/// The finished frames, and what the next one will show.
#[derive(Default)]
struct Recording {
    /// The figure calls this server S0, so that it does not depend on who wins the election.
    leader: usize,
    servers: BTreeMap<usize, ServerView>,
    /// The id of the clerk's latest RPC.
    call: Option<u64>,
    /// The text of the latest reply. The event that reports its loss does not repeat it.
    reply: String,
    /// The lines for the clerk's messages, and for Raft's that carry entries, since the last poll.
    messages: Vec<String>,
    /// What Alice is told, once her call has returned.
    result: Option<&'static str>,
    frames: Vec<String>,
}

impl Recording {
    /// The name of a server in the figure.
    fn name(&self, server: usize) -> String {
        format!("S{}", (server + SERVERS - self.leader) % SERVERS)
    }

    /// Adds a frame with a line for each server, for Alice, and for each message in flight.
    /// `stores` has what each server stores for the key `x`.
    fn add_frame(&mut self, kind: Frame, caption: &str, stores: &[Found]) {
        let mut lines: Vec<String> = self
            .servers
            .iter()
            .map(|(&server, view)| view.describe(&self.name(server), &stores[server]))
            .collect();
        lines.sort();

        lines.push(format!("Alice {}", self.result.unwrap_or("waits")));
        self.messages.sort();
        lines.extend(self.messages.iter().cloned());

        let caption = caption.replace('\n', "\n# ");
        let command = match kind {
            Frame::Key => "frame key",
            Frame::Plain => "frame",
        };
        self.frames.push(format!("# {caption}\n\n{command}\n---\n{}\n", lines.join("\n")));
    }

    /// Tracks the servers' states, and notes each AppendEntries that carries an entry.
    fn on_raft_event(&mut self, server: usize, event: &What) {
        match event {
            What::State { state, .. } => self.servers.entry(server).or_default().state = *state,
            What::Applied { index } => self.servers.entry(server).or_default().applied = *index,
            What::Sent {
                to,
                message: Message::AppendEntries { term, prev, entries: 1, commit, .. },
            } => self.messages.push(format!(
                "{} -> {}: AppendEntries T{term}, after {prev}: entry {}; commit {commit}",
                self.name(server),
                self.name(*to as usize),
                prev.index + 1
            )),
            _ => {}
        }
    }

    /// Notes the messages of the clerk's latest Put, and ignores all other calls.
    fn on_rpc_event(&mut self, call: u64, event: &rpc::What) {
        match event {
            rpc::What::Sent { method, .. } if method == "Put" => self.call = Some(call),
            _ if self.call != Some(call) => {}
            rpc::What::Request { text } => self.messages.push(format!("Alice -> S0: Put {text}")),
            rpc::What::Reply { text } => {
                self.messages.push(format!("S0 -> Alice: {text}"));
                self.reply.clone_from(text);
            }
            rpc::What::ReplyLost { .. } => {
                self.messages.push(format!("S0 -x Alice: {}", self.reply))
            }
            _ => {}
        }
    }
}

/// What the events have shown of one server.
#[derive(Default)]
struct ServerView {
    state: State,
    /// The last index that it has applied.
    applied: u64,
}

impl ServerView {
    /// The server's line in a frame. It shows the log as the terms of its entries.
    fn describe(&self, name: &str, store: &Found) -> String {
        let ServerView { state, applied } = self;
        assert_eq!(state.term, 1, "so all entries are of term 1");

        let role = state.role.word();
        let log = vec!["1"; state.last.index as usize].join(" ");
        let commit = state.commit;
        let store = match store {
            Ok((value, version)) => format!("x = {value:?}, version {}", version.get()),
            Err(_) => "x does not exist".to_owned(),
        };
        format!("{name} {role} T1 log [{log}] commit {commit} applied {applied}; store {store}")
    }
}
