//! The connections that other processes have opened to an endpoint.
//!
//! This register limits their number, and keeps a handle to each so that any thread can close it. A
//! connection is added when it arrives, admitted once its first frame (the *hello*) has said who is
//! calling, and removed when its thread exits.

use std::collections::BTreeMap;
use std::io;
use std::net::Shutdown;
use std::sync::{Arc, Weak};
use std::time::Duration;

use labrt::net::{Acceptor, Stream};
use labrt::{Instant, Mutex};

use crate::hello::CLIENT;

/// How long the limit for clients stays lowered after the system has refused a thread.
const SHORTAGE_DURATION: Duration = Duration::from_mins(1);

/// The time that disconnected clients get to free their threads, before more are disconnected.
const SHED_INTERVAL: Duration = Duration::from_secs(1);

/// Connections are numbered in the order of their arrival.
pub(crate) type ConnectionId = u64;

/// The register of an endpoint's incoming connections and listening ports.
#[derive(Default)]
pub(crate) struct Accepted {
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    stopped: bool,
    /// Each acceptor is owned by a thread, which closes the port when it exits.
    acceptors: Vec<Weak<Acceptor>>,
    last_id: ConnectionId,
    /// Connections without a complete hello.
    awaiting_hello: BTreeMap<ConnectionId, Stream>,
    open: BTreeMap<ConnectionId, OpenConnection>,
    last_shedding: Option<Shedding>,
}

/// A connection whose hello has been accepted.
struct OpenConnection {
    /// The other server's id, or [`CLIENT`].
    from: u32,
    stream: Stream,
}

impl OpenConnection {
    fn is_client(&self) -> bool {
        self.from == CLIENT
    }
}

/// An occasion on which clients were disconnected for lack of threads.
#[derive(Clone, Copy)]
struct Shedding {
    time: Instant,
    /// The number of clients that were kept, but at least one.
    client_limit: usize,
}

impl Accepted {
    /// Registers `acceptor`, so that it is stopped when the endpoint stops.
    pub(crate) fn add_acceptor(&self, acceptor: &Arc<Acceptor>) {
        let mut state = self.state.lock();
        if state.stopped {
            return acceptor.stop();
        }
        state.acceptors.push(Arc::downgrade(acceptor));
    }

    /// Adds a new connection. If too many connections have not sent their hello yet, the oldest of
    /// them is closed. A server that sends its hello promptly therefore gets through, however many
    /// idle connections arrive.
    pub(crate) fn add(&self, stream: &Stream, limit: usize) -> io::Result<ConnectionId> {
        let copy = stream.try_clone()?;
        let mut state = self.state.lock();
        if state.stopped {
            return Err(io::ErrorKind::ConnectionAborted.into());
        }

        state.last_id += 1;
        let id = state.last_id;
        state.awaiting_hello.insert(id, copy);
        if state.awaiting_hello.len() > limit
            && let Some((_, oldest)) = state.awaiting_hello.pop_first()
        {
            close(&oldest);
        }
        Ok(id)
    }

    /// Records that connection `id` has sent its hello. Returns `false` if it was closed meanwhile,
    /// or if there is a `limit` and so many connections of its kind are open.
    pub(crate) fn admit(&self, id: ConnectionId, from: u32, limit: Option<usize>) -> bool {
        let mut state = self.state.lock();
        let Some(stream) = state.awaiting_hello.remove(&id) else { return false };

        // Clients and servers are counted separately, so that clients cannot lock out a new server.
        let is_client = from == CLIENT;
        let same_kind = state.open.values().filter(|open| open.is_client() == is_client);
        if limit.is_some_and(|limit| same_kind.count() >= limit) {
            return false;
        }
        state.open.insert(id, OpenConnection { from, stream });
        true
    }

    /// Call this when the system refuses a thread. Disconnects the newer half of the clients and
    /// keeps their places empty for a while, so that peers and operators can still connect.
    pub(crate) fn shed_clients(&self, cause: &io::Error) {
        let mut state = self.state.lock();
        let clients: Vec<_> = state.open.values().filter(|open| open.is_client()).collect();
        let is_recent = |shedding: Shedding| shedding.time.elapsed() < SHED_INTERVAL;
        if clients.is_empty() || state.last_shedding.is_some_and(is_recent) {
            return;
        }

        let kept = clients.len() / 2;
        for client in &clients[kept..] {
            close(&client.stream);
        }
        state.last_shedding = Some(Shedding { time: labrt::now(), client_limit: kept.max(1) });
        drop(state);

        log::warn!(
            target: "wire",
            "cannot start a thread: {cause}. Disconnecting all but {kept} clients. Raise the limit \
             for threads (ulimit -u, or TasksMax in a systemd unit), or lower --max-clients"
        );
    }

    /// The number of clients that may connect at present, out of the `configured` ones.
    pub(crate) fn client_limit(&self, configured: usize) -> usize {
        match self.state.lock().last_shedding {
            Some(shedding) if shedding.time.elapsed() < SHORTAGE_DURATION => {
                shedding.client_limit.min(configured)
            }
            _ => configured,
        }
    }

    /// Whether server `from` has an open connection other than `id`.
    pub(crate) fn has_other(&self, id: ConnectionId, from: u32) -> bool {
        self.state.lock().open.iter().any(|(other, open)| *other != id && open.from == from)
    }

    /// Closes the connections that server `from` opened before `id`, and no longer uses.
    pub(crate) fn close_older(&self, id: ConnectionId, from: u32) {
        for (_, older) in self.state.lock().open.range(..id) {
            if older.from == from {
                close(&older.stream);
            }
        }
    }

    /// Closes all connections of server `from`.
    pub(crate) fn close_all_from(&self, from: u32) {
        self.close_older(ConnectionId::MAX, from);
    }

    /// Closes the connections of all servers, and leaves those of clients open.
    pub(crate) fn close_servers(&self) {
        for server in self.state.lock().open.values().filter(|open| !open.is_client()) {
            close(&server.stream);
        }
    }

    pub(crate) fn remove(&self, id: ConnectionId) {
        let mut state = self.state.lock();
        state.awaiting_hello.remove(&id);
        state.open.remove(&id);
    }

    pub(crate) fn count(&self) -> usize {
        let state = self.state.lock();
        state.awaiting_hello.len() + state.open.len()
    }

    pub(crate) fn is_stopped(&self) -> bool {
        self.state.lock().stopped
    }

    /// Closes all ports and connections, and any that are added later.
    pub(crate) fn stop(&self) {
        let mut state = self.state.lock();
        state.stopped = true;
        state.stop_acceptors();
        let open_streams = state.open.values().map(|open| &open.stream);
        for stream in state.awaiting_hello.values().chain(open_streams) {
            close(stream);
        }
    }
}

impl State {
    fn stop_acceptors(&self) {
        for acceptor in self.acceptors.iter().filter_map(Weak::upgrade) {
            acceptor.stop();
        }
    }
}

impl Drop for State {
    fn drop(&mut self) {
        self.stop_acceptors();
    }
}

/// Closes a connection, unless it is closed already. Its threads notice, and unregister it.
fn close(stream: &Stream) {
    let _ = stream.shutdown(Shutdown::Both);
}

#[cfg(test)]
mod tests {
    use std::io::{Read as _, Write as _};
    use std::net::{TcpListener, TcpStream};

    use super::*;

    /// More than the test's five connections.
    const LIMIT: usize = 9;
    const SERVER: u32 = 2;

    /// Both ends of a connection.
    struct Sockets {
        remote: TcpStream,
        local: TcpStream,
    }

    impl Sockets {
        /// Opens a connection, and registers it as coming `from` a client or a server.
        fn admit(accepted: &Accepted, listener: &TcpListener, from: u32) -> Sockets {
            let remote = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
            let (local, _) = listener.accept().unwrap();
            let id = accepted.add(&local.try_clone().unwrap().into(), LIMIT).unwrap();
            assert!(accepted.admit(id, from, (from == CLIENT).then_some(LIMIT)));
            Sockets { remote, local }
        }

        fn can_pass_a_byte(mut self) -> bool {
            let _ = self.local.write_all(b"x");
            self.remote.read(&mut [0]).is_ok_and(|bytes| bytes == 1)
        }
    }

    #[test]
    fn a_lack_of_threads_disconnects_the_newer_clients_and_no_server() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let accepted = Accepted::default();
        let clients = [CLIENT; 4].map(|from| Sockets::admit(&accepted, &listener, from));
        let server = Sockets::admit(&accepted, &listener, SERVER);

        accepted.shed_clients(&io::ErrorKind::WouldBlock.into());

        assert_eq!(accepted.client_limit(LIMIT), 2);
        assert_eq!(clients.map(Sockets::can_pass_a_byte), [true, true, false, false]);
        assert!(server.can_pass_a_byte());
    }
}
