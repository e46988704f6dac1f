//! The connections that other processes have opened to an endpoint.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::net::Shutdown;
use std::sync::{Arc, Weak};

use labrt::Mutex;
use labrt::net::{Acceptor, Stream};

use crate::hello::CLIENT;

#[derive(Default)]
pub(crate) struct Accepted {
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    stopped: bool,
    /// Each belongs to a thread, which closes the port when it ends.
    acceptors: Vec<Weak<Acceptor>>,
    last: u64,
    /// Connections without a complete hello, the oldest first.
    greeting: VecDeque<(u64, Stream)>,
    /// Connections with a hello, each with the id of the other server.
    open: BTreeMap<u64, (u32, Stream)>,
}

impl State {
    fn stop_acceptors(&self) {
        self.acceptors.iter().filter_map(Weak::upgrade).for_each(|acceptor| acceptor.stop());
    }
}

impl Drop for State {
    fn drop(&mut self) {
        self.stop_acceptors();
    }
}

impl Accepted {
    /// Lets `acceptor` stop with the endpoint.
    pub(crate) fn add_acceptor(&self, acceptor: &Arc<Acceptor>) {
        let mut state = self.state.lock();
        if state.stopped {
            return acceptor.stop();
        }
        state.acceptors.push(Arc::downgrade(acceptor));
    }

    /// Adds a new connection. If too many connections have not sent their hello yet, the oldest of
    /// them is closed. So a server that sends its hello at once gets through, however many others
    /// only connect.
    pub(crate) fn add(&self, stream: &Stream, limit: usize) -> io::Result<u64> {
        let copy = stream.try_clone()?;
        let mut state = self.state.lock();
        if state.stopped {
            return Err(io::ErrorKind::ConnectionAborted.into());
        }
        state.last += 1;
        let id = state.last;
        state.greeting.push_back((id, copy));
        if state.greeting.len() > limit
            && let Some((_, oldest)) = state.greeting.pop_front()
        {
            let _ = oldest.shutdown(Shutdown::Both); // its thread notices
        }
        Ok(id)
    }

    /// Records that connection `id` has sent its hello. Returns `false` if there are too many
    /// clients, or too many connections for an unknown server.
    pub(crate) fn greeted(&self, id: u64, from: u32, is_known: bool, limit: usize) -> bool {
        let mut state = self.state.lock();
        let Some(place) = state.greeting.iter().position(|(other, _)| *other == id) else {
            return false;
        };
        let Some((_, stream)) = state.greeting.remove(place) else { return false };
        // Clients and servers are counted apart, so that clients cannot lock out a new server.
        let is_same_kind = |(other, _): &&(u32, Stream)| (*other == CLIENT) == (from == CLIENT);
        if !is_known && state.open.values().filter(is_same_kind).count() >= limit {
            return false;
        }
        state.open.insert(id, (from, stream));
        true
    }

    pub(crate) fn has_other(&self, id: u64, from: u32) -> bool {
        self.state.lock().open.iter().any(|(other, (owner, _))| *other != id && *owner == from)
    }

    /// Closes the older connections of server `from`, which no longer uses them.
    pub(crate) fn close_older(&self, id: u64, from: u32) {
        for (_, (owner, older)) in self.state.lock().open.range(..id) {
            if *owner == from {
                let _ = older.shutdown(Shutdown::Both); // its threads notice
            }
        }
    }

    pub(crate) fn remove(&self, id: u64) {
        let mut state = self.state.lock();
        state.greeting.retain(|(other, _)| *other != id);
        state.open.remove(&id);
    }

    pub(crate) fn count(&self) -> usize {
        let state = self.state.lock();
        state.greeting.len() + state.open.len()
    }

    pub(crate) fn is_stopped(&self) -> bool {
        self.state.lock().stopped
    }

    pub(crate) fn stop(&self) {
        let mut state = self.state.lock();
        state.stopped = true;
        state.stop_acceptors();
        let greeting = state.greeting.iter().map(|(_, stream)| stream);
        for stream in greeting.chain(state.open.values().map(|(_, stream)| stream)) {
            let _ = stream.shutdown(Shutdown::Both); // it may be closed already
        }
    }
}
