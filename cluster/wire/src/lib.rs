//! labrpc over TCP: typed calls between the processes of a cluster.
//!
//! An [`Endpoint`] is one process of a cluster. It creates the [`ClientEnd`]s that Raft and the
//! services expect, and passes incoming requests to a [`Server`]. The layers above do not know
//! sockets.
//!
//! ```text
//!   server 1                                                server 2
//!   ClientEnd ─▶ link: table of calls, outbox ══ TCP ══▶ incoming ─▶ Server::serve ─▶ handler
//!             ◀─ reply, error or deadline     ◀═════════ outbox   ◀────────────────── answer
//! ```
//! Each server connects to every other one. It sends its requests on its own connections, and the
//! replies come back on them. A connection has two threads, one for reading and one for writing:
//! clusters are small, and blocking code is easy to follow.
//!
//! # Calls
//! Calls have the same contract as in [`labrpc`]. A call ends with its reply, with an error that
//! names a mistake, or with [`NoReply`], if the connection is lost, the deadline passes, or a queue
//! is full. After `NoReply`, the handler may or may not have run. No request is sent twice.
//!
//! # Limits
//! [`Limits`] limits every queue. A connection is closed if it is silent for 5 s (both sides ping
//! every second), if a frame is damaged, or if the other side does not read. A lost connection is
//! opened again after 10 ms, then after pauses that double up to 1 s. If the other server connects
//! to this one, it is opened again at once.
//!
//! # Large messages
//! A message of more than 64 KiB is sent in chunks, with short messages between them. So even a
//! snapshot of a gigabyte delays a heartbeat by at most 256 KiB.
//!
//! # Authentication
//! With [`Options::tls`], both sides of a connection have certificates, and the certificate of a
//! server names its id. Without TLS, a hello names the cluster and both servers. This protects only
//! against mistakes, so listen where only members of the cluster can connect.
//!
//! # In a simulation
//! An endpoint runs unchanged on a [`SimNet`](labrt::net::SimNet). Start it on a node that is
//! attached to the network, and pass its port to [`Endpoint::listen_on`]. Its threads are then
//! tasks of this node. Leave TLS off: its keys and its clock do not depend on the seed.
//!
//! All locks are labrt's. No lock that a destructor or a call needs is held at a switch point, so a
//! node can crash anywhere.
//!
//! [`NoReply`]: labrpc::CallError::NoReply
#![forbid(unsafe_code)]

mod accepted;
mod calls;
mod connection;
mod forward;
mod frame;
mod held;
mod hello;
mod incoming;
mod introduction;
mod link;
mod options;
mod outbox;
mod shared;
mod station;
mod stream;
mod tasks;
pub mod tls;

use std::collections::BTreeMap;
use std::fmt;
use std::io;
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use labrpc::{Answer, CallError, ClientEnd, Request, Server, Transport};
use labrt::net::{Acceptor, Listener};
use labrt::{Mutex, Node};

pub use hello::{CLIENT, MAGIC, MAX_CLUSTER_NAME, VERSION};
pub use introduction::{Introduction, Verdict};
pub use link::PeerStats;
pub use options::{Limits, Options};

use accepted::Accepted;
use forward::Forwarding;
use held::Held;
use link::Link;
use shared::Shared;

/// Why an endpoint cannot be started.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    #[error("the name of the cluster has {0} bytes: at most {MAX_CLUSTER_NAME} are allowed")]
    ClusterName(usize),
    #[error("no server may have the id {CLIENT}: count from 1")]
    ReservedId,
    #[error("server {0} is not one of the members")]
    NotAMember(u32),
    #[error("cannot start a thread: {0}")]
    Thread(#[from] io::Error),
}

/// One process of a cluster, or a client of the cluster. Clones are handles to the same endpoint.
/// When the last one and its client ends are dropped, all connections are closed. Keep a handle for
/// as long as the client ends are in use.
#[derive(Clone)]
pub struct Endpoint {
    shared: Arc<Shared>,
    _stop: Arc<StopAtEnd>,
}

struct StopAtEnd(Weak<Shared>);

impl Drop for StopAtEnd {
    fn drop(&mut self) {
        if let Some(shared) = self.0.upgrade() {
            shared.stop();
        }
    }
}

/// The shortest pause between two looks at the deadlines of calls. A call ends so much too late.
const DEADLINE_PAUSE_MIN: Duration = Duration::from_millis(50);

/// The longest such pause. The thread that looks outlives its endpoint by so much.
const DEADLINE_PAUSE_MAX: Duration = Duration::from_secs(1);

/// How often changed facts are sent to the other servers.
const LOOK_AT_FACTS: Duration = Duration::from_secs(1);

impl Endpoint {
    /// Starts to connect to the other members. Returns at once.
    ///
    /// # Errors
    /// [`Error`] if the options contradict each other.
    pub fn start(options: Options) -> Result<Endpoint, Error> {
        Endpoint::start_with(options, None, false)
    }

    /// [`start`](Endpoint::start) for a short administrative command. Servers keep a few
    /// connections for these beyond [`Limits::clients`], so clients cannot lock the operator out.
    ///
    /// # Errors
    /// Those of [`start`](Endpoint::start).
    pub fn for_operator(options: Options) -> Result<Endpoint, Error> {
        Endpoint::start_with(options, None, true)
    }

    /// [`start`](Endpoint::start) with facts that servers exchange before their first call, after
    /// which each of them can refuse the other.
    pub fn introduced(
        options: Options,
        introduction: Arc<dyn Introduction>,
    ) -> Result<Endpoint, Error> {
        Endpoint::start_with(options, Some(introduction), false)
    }

    fn start_with(
        options: Options,
        introduction: Option<Arc<dyn Introduction>>,
        is_operator: bool,
    ) -> Result<Endpoint, Error> {
        let Options { cluster, me, members, .. } = &options;
        if cluster.len() > MAX_CLUSTER_NAME {
            return Err(Error::ClusterName(cluster.len()));
        }
        if members.contains_key(&CLIENT) {
            return Err(Error::ReservedId);
        }
        if *me != CLIENT && !members.contains_key(me) {
            return Err(Error::NotAMember(*me));
        }
        let (options, node) = (Arc::new(options), Node::current());
        let shared = Arc::new_cyclic(|shared| {
            let others = options.members.iter().filter(|(id, _)| **id != options.me);
            let link = |(id, address): (&u32, &String)| {
                (*id, Held::new(Link::new(&options, shared.clone(), *id, address.clone())))
            };
            Shared {
                links: Mutex::new(others.map(link).collect()),
                can_change: AtomicBool::new(false),
                changing: Mutex::default(),
                node: node.clone(),
                options: Arc::clone(&options),
                incoming: Accepted::default(),
                server: Mutex::default(),
                forwarding: Mutex::default(),
                is_operator,
                introduction,
                unfit: Mutex::default(),
                started: labrt::now(),
                asked: AtomicBool::new(false),
            }
        });
        let stop = Arc::new(StopAtEnd(Arc::downgrade(&shared)));
        for link in shared.links() {
            link.start(&node)?;
        }
        let weak = Arc::downgrade(&shared);
        // No call that is made during a pause of this length can expire in it.
        let longest = options.shortest_deadline().min(DEADLINE_PAUSE_MAX);
        tasks::start(&node, "wire-deadlines", None, move || {
            while let Some(shared) = weak.upgrade() {
                let latest = labrt::now() + longest;
                let links = shared.links().into_iter();
                let next = links.filter_map(|link| link.expire()).fold(latest, Ord::min);
                drop(shared);
                labrt::sleep((next - labrt::now()).max(DEADLINE_PAUSE_MIN));
            }
        })?;
        let weak = Arc::downgrade(&shared);
        if shared.introduction.is_some() {
            tasks::start(&node, "wire-facts", None, move || {
                while let Some(shared) = weak.upgrade().filter(|it| !it.incoming.is_stopped()) {
                    shared.introduce_again();
                    drop(shared);
                    labrt::sleep(LOOK_AT_FACTS);
                }
            })?;
        }
        Ok(Endpoint { shared, _stop: stop })
    }

    /// A client end for the server `to`. Calls to this server itself, or to an unknown one, are
    /// never answered.
    pub fn end(&self, to: u32) -> ClientEnd {
        match self.shared.link(to) {
            Some(link) => ClientEnd::new(link as Arc<dyn Transport>),
            None => ClientEnd::new(Arc::new(Nowhere)),
        }
    }

    /// Changes the members and their addresses. Does not wait for connections. A client end stays
    /// valid while its server is a member. From now on, unknown servers may connect, because they
    /// may have been added a moment ago: the [`Introduction`] decides about them.
    pub fn set_members(&self, members: &BTreeMap<u32, String>) {
        let Shared { links, options, can_change, changing, incoming, node, .. } = &*self.shared;
        can_change.store(true, Ordering::Release);
        let _changing = changing.lock();
        if incoming.is_stopped() {
            return;
        }
        let mut links = links.lock();
        let former: Vec<_> = links.extract_if(.., |id, _| !members.contains_key(id)).collect();
        let mut staying = Vec::new();
        for (id, address) in members.iter().filter(|(id, _)| ![options.me, CLIENT].contains(id)) {
            if let Some(link) = links.get(id) {
                staying.push((Arc::clone(link), address));
                continue;
            }
            let link = Link::new(options, Arc::downgrade(&self.shared), *id, address.clone());
            match link.start(node) {
                Ok(()) => drop(links.insert(*id, Held::new(link))),
                Err(problem) => log::error!(target: "wire", "no thread for server {id}: {problem}"),
            }
        }
        drop(links);
        former.iter().for_each(|(_, link)| link.retire());
        staying.iter().for_each(|(link, address)| link.move_to(address));
        // A stop in the meantime may have missed the new links.
        if incoming.is_stopped() {
            self.shared.links().iter().for_each(|link| link.retire());
        }
    }

    /// Closes the connections that server `from` has made to this one. If it connects again, it
    /// introduces itself again.
    pub fn disconnect(&self, from: u32) {
        self.shared.incoming.close_older(u64::MAX, from);
    }

    /// Client ends for all members, in the order of their ids.
    pub fn ends(&self) -> Vec<ClientEnd> {
        self.shared.options.members.keys().map(|id| self.end(*id)).collect()
    }

    /// Passes all requests that arrive from now on to `server`.
    pub fn serve(&self, server: Server) {
        let former = self.shared.server.lock().replace(Arc::new(server));
        drop(former); // without the lock
    }

    /// Forwards a client's calls to the leader if the client keeps coming back to this server.
    /// Each of `names` is a `Service` or a `Service.Method`. `leader` returns the id of another
    /// server that leads; it is called for each such call and must not block.
    pub fn forward(
        &self,
        names: Vec<String>,
        leader: impl Fn() -> Option<u32> + Send + Sync + 'static,
    ) {
        let forwarding = Arc::new(Forwarding { names, leader: Box::new(leader) });
        let former = self.shared.forwarding.lock().replace(forwarding);
        drop(former); // without the lock
    }

    /// Accepts connections at `listener`, on a thread of its own, until the endpoint ends.
    ///
    /// # Errors
    /// If the listener or the thread fails.
    pub fn listen(&self, listener: TcpListener) -> io::Result<SocketAddr> {
        self.listen_on(listener.into())
    }

    /// [`listen`](Endpoint::listen) with a listener of either back end. Returns its address.
    ///
    /// # Errors
    /// If the listener or the thread fails.
    pub fn listen_on(&self, listener: Listener) -> io::Result<SocketAddr> {
        let address = listener.local_addr()?;
        let acceptor = Arc::new(Acceptor::new(listener)?);
        self.shared.incoming.add_acceptor(&acceptor);
        let weak = Arc::downgrade(&self.shared);
        tasks::start(&self.shared.node, "wire-accept", None, move || {
            while let Some(stream) = acceptor.accept()
                && let Some(shared) = weak.upgrade()
            {
                // If no thread can be started for it, the connection is closed.
                let _ = incoming::accept(&shared, stream);
            }
        })?;
        Ok(address)
    }

    /// Serves a connection that was accepted elsewhere, such as on a port with several protocols.
    /// The connection of a server begins with [`MAGIC`], which must not have been consumed yet.
    ///
    /// # Errors
    /// If the connection or its thread fails.
    pub fn accept(&self, stream: TcpStream) -> io::Result<()> {
        stream.set_nonblocking(false)?;
        incoming::accept(&self.shared, stream.into())
    }

    /// The connections to the other servers, by id.
    pub fn peers(&self) -> Vec<PeerStats> {
        self.shared.links().iter().map(|link| link.stats()).collect()
    }

    /// A function that returns whether there is a connection to the server with an id. It does not
    /// keep the endpoint running.
    pub fn connections(&self) -> impl Fn(u32) -> bool + Send + Sync + use<> {
        let shared = Arc::downgrade(&self.shared);
        move |to| {
            let link = shared.upgrade().and_then(|shared| shared.link(to));
            link.is_some_and(|link| link.is_connected() && !link.is_stopped())
        }
    }

    /// Connections that others have made to this endpoint.
    pub fn incoming_connections(&self) -> usize {
        self.shared.incoming.count()
    }

    /// The reason why this server must not take part ([`Verdict::Unfit`]). The endpoint has then
    /// stopped, and the server must stop, too.
    pub fn unfit(&self) -> Option<String> {
        self.shared.unfit.lock().clone()
    }

    /// Closes all connections for good, which ends the calls on them.
    pub fn stop(&self) {
        self.shared.stop();
    }
}

impl fmt::Debug for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Options { cluster, me, .. } = &*self.shared.options;
        write!(f, "Endpoint({me} of {cluster:?})")
    }
}

/// The client end of a server that cannot be called.
struct Nowhere;

impl Transport for Nowhere {
    fn send(&self, _: Request, answer: Answer) {
        answer.give(Err(CallError::NoReply));
    }
}
