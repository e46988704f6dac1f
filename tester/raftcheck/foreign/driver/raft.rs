//! Wraps a third-party Raft library that does no I/O in the API of the labs. In a handout, this
//! file replaces the learner's Raft.
//!
//! ```text
//!   tests of lab 3 ──▶ Raft (here): clock, RPCs ──▶ adapter (library.rs) ──▶ the library
//!                        │ after each step (state.rs)
//!                        └─▶ save ─▶ raftcheck ─▶ deliver ─▶ send (parcel.rs)
//! ```
//!
//! The variable `LAB_FOREIGN` selects the adapter. The driver works only in the simulation.

mod adapters;
mod contents;
pub mod library;
mod parcel;
mod state;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use labrpc::{ClientEnd, Service};
use labrt::channel::{self, Receiver};
use labrt::events::{self, raft::Message, raft::Reply, raft::What};
use labrt::{Mutex, Persister};
use raftcheck::{Checker, GroupId};

use self::contents::Contents;
use self::library::TICK;
use self::parcel::{Messages, Outgoing, Parcel, Step};
use self::state::State;
use crate::apply_msg::ApplyMsg;
use crate::inside::Inside;
use crate::options::{Error, Options, ProposeError, Proposed};
use crate::status::{Role, Status};
use crate::types::{Command, Index, Term};

/// The values that the servers of a run share.
#[derive(Default)]
struct Run {
    messages: Messages,
    /// Each group of the test needs a second group in the checker, because the library's indexes
    /// include no-op entries and the test's do not.
    groups: parking_lot::Mutex<BTreeMap<Option<GroupId>, (GroupId, Arc<Contents>)>>,
}

struct Server {
    me: usize,
    peers: Vec<ClientEnd>,
    disk: Persister,
    run: Arc<Run>,
    state: Mutex<State>,
}

/// One server, with the methods of the labs' Raft. Clones are handles to the same server.
#[derive(Clone)]
pub struct Raft(Arc<Server>);

impl Raft {
    /// Starts a server from its disk.
    ///
    /// # Errors
    /// [`Error::Corrupt`] if the saved state cannot be read.
    ///
    /// # Panics
    /// On threads, or if `LAB_FOREIGN` names no adapter.
    pub fn start(options: Options) -> Result<(Raft, Receiver<ApplyMsg>), Error> {
        let Options { peers, me, persister: disk, .. } = options;
        let (Some(run), Some(checker)) = (labrt::sim::local::<Run>(), Checker::of_run()) else {
            panic!("a foreign Raft runs only in the simulation");
        };
        let name = std::env::var("LAB_FOREIGN").unwrap_or_default();
        let Some((_, start)) = adapters::ALL.iter().find(|(known, _)| *known == name) else {
            panic!("LAB_FOREIGN={name}: there is no adapter of this name");
        };
        let library = start(state::read(&disk, me, peers.len())?);

        // The first server of a group registers it with the checker.
        let test_group = checker.group_at(&labrt::Node::current());
        let add_group = || (checker.add_group(name, peers.len()), Arc::default());
        let (group, contents) =
            run.groups.lock().entry(test_group).or_insert_with(add_group).clone();

        let (apply, applied) = channel::unbounded();
        let state = Mutex::new(State::new(library, contents, apply, checker.life(group, me)));
        let server = Arc::new(Server { me, peers, disk, run, state });
        server.step(None, |_| ()); // the start may have effects, too

        let ticking = Arc::clone(&server);
        labrt::spawn_named("ticker", move || {
            // The servers must not tick at the same moments.
            labrt::sleep(labrt::random_range(Duration::ZERO..TICK));
            while ticking.step(None, |state| state.library.tick()).is_some() {
                labrt::sleep(TICK);
            }
        });
        Ok((Raft(server), applied))
    }

    /// Proposes a command.
    ///
    /// # Errors
    /// If the server does not lead, rejects the command, or has stopped.
    pub fn propose(&self, command: impl Into<Command>) -> Result<Proposed, ProposeError> {
        let command = command.into();
        let stepped = self.0.step(None, |state| {
            let view = state.library.view();
            if view.role != Role::Leader {
                return Err(ProposeError::NotLeader);
            }
            let number = state.last_number() + 1;
            if state.propose(state::numbered(number, &command)) {
                Ok(Proposed { index: Index::new(number), term: Term::new(view.term) })
            } else {
                Err(ProposeError::Overloaded)
            }
        });
        let (result, _) = stepped.ok_or(ProposeError::ShutDown)?;
        result
    }

    /// The term and the role.
    pub fn state(&self) -> Status {
        let state = self.0.state.lock();
        let view = state.library.view();
        let role = if state.is_stopped() { Role::Stopped } else { view.role };
        Status { term: Term::new(view.term), role }
    }

    /// The log and the indexes, as the library counts them.
    pub fn inside(&self) -> Option<Inside> {
        Some(self.0.state.lock().inside())
    }

    /// Replaces the log up to the command `index` by a snapshot.
    pub fn snapshot(&self, index: Index, data: impl Into<Arc<Vec<u8>>>) {
        self.0.step(None, |state| state.compact(index.get(), &data.into()));
    }

    /// The size of the saved state in bytes, without the snapshot.
    pub fn persist_bytes(&self) -> usize {
        self.0.disk.raft_state_size()
    }

    /// The RPC that the other servers call.
    pub fn service(&self) -> Service {
        let server = Arc::clone(&self.0);
        Service::new("Raft").method::<Step>(move |parcel| {
            let answers = server.receive(&parcel, Some(parcel.from));
            server.run.messages.pack(server.me, answers)
        })
    }

    /// Stops the server.
    pub fn kill(&self) {
        self.0.state.lock().stop();
    }
}

impl fmt::Debug for Raft {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Raft").finish_non_exhaustive()
    }
}

impl Server {
    /// Passes messages to the library. Returns its messages for `caller`, and sends the others.
    fn receive(self: &Arc<Server>, parcel: &Parcel, caller: Option<usize>) -> Vec<Outgoing> {
        let mut answers = Vec::new();
        for message in self.run.messages.unpack(parcel) {
            let stepped = self.step(caller, |state| state.library.receive(&*message));
            if let Some(((), for_caller)) = stepped {
                answers.extend(for_caller);
            }
        }
        answers
    }

    /// Takes one step. Returns the result of `body` and the messages for `caller`, and sends the
    /// other messages. `None` if the server has stopped, which it does when its disk fails.
    fn step<R>(
        self: &Arc<Server>,
        caller: Option<usize>,
        body: impl FnOnce(&mut State) -> R,
    ) -> Option<(R, Vec<Outgoing>)> {
        let mut state = self.state.lock();
        if state.is_stopped() {
            return None;
        }
        let result = body(&mut state);
        let Ok(messages) = state.finish_step(&self.disk) else {
            state.stop();
            return None;
        };
        drop(state);

        let (for_caller, others): (Vec<_>, Vec<_>) =
            messages.into_iter().partition(|message| Some(message.to) == caller);
        for message in others {
            let server = Arc::clone(self);
            labrt::spawn_named("send", move || server.send(message));
        }
        Some((result, for_caller))
    }

    /// Sends a message as an RPC, and passes the messages in the reply to the library.
    fn send(self: &Arc<Server>, message: Outgoing) {
        let messages = &self.run.messages;
        let server = self.me as u32;
        let peer = message.to;

        let parcel = messages.pack(self.me, vec![message]);
        events::emit(|| {
            let message = Message::Other { text: messages.text(&parcel) };
            events::Raft { server, what: What::Sent { to: peer as u32, message } }
        });

        let Ok(answers) = self.peers[peer].call::<Step>(&parcel) else { return };
        events::emit(|| {
            let reply = Reply::Other { text: messages.text(&answers) };
            events::Raft { server, what: What::Received { from: peer as u32, reply } }
        });
        self.receive(&answers, None);
    }
}
