//! The state that the threads of one endpoint share.
//!
//! An endpoint is one process of a cluster. It has an outgoing [`Link`] to each other member, a
//! register of incoming connections, and a [`Server`] that handles their requests. This module has
//! the operations that concern several of these: changing the members, stopping, and acting on the
//! handshake between two servers, which is called the [`Introduction`].
//!
//! # Locking
//! `membership_change` is taken before any other lock. The other mutexes are held only briefly:
//! callers clone what they need, and release the lock before they run a handler or stop a link.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use labrpc::Server;
use labrt::{Instant, Mutex, Node};

use crate::accepted::Accepted;
use crate::forward::Forwarding;
use crate::hello::CLIENT;
use crate::introduction::{Introduction, Verdict};
use crate::link::Link;
use crate::link_handle::LinkHandle;
use crate::options::Options;

/// How long a starting server waits for its first handshake with each peer. That takes four round
/// trips with TLS, or 2 s on the longest supported link. The attempt to reach a peer that is down
/// ends sooner by itself.
const STARTUP_HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(4);

/// How an endpoint presents itself to the servers that it connects to.
pub(crate) enum Role {
    /// A server or a client that only sends a hello.
    Plain,
    /// An administrative command, for which servers reserve a few connections.
    Operator,
    /// A server that exchanges introductions with its peers after the hello.
    Introduced(Arc<dyn Introduction>),
}

/// The `host:port` at which a server says that it can be reached, if it names one.
type AdvertisedAddress = Option<String>;

/// The links that existed before a change of the members.
struct PreviousLinks<'a> {
    removed: Vec<Arc<LinkHandle>>,
    /// Each with its member's address, which may have changed.
    kept: Vec<(Arc<LinkHandle>, &'a str)>,
}

/// Everything behind an [`Endpoint`](crate::Endpoint).
pub(crate) struct Shared {
    pub(crate) options: Arc<Options>,
    /// In a simulation, the node on which the endpoint's tasks run.
    pub(crate) node: Node,

    /// The outgoing links, by the id of the other server.
    pub(crate) links: Mutex<BTreeMap<u32, Arc<LinkHandle>>>,
    /// Whether [`set_members`](Shared::set_members) has ever been called.
    members_can_change: AtomicBool,
    /// Held during a change of the members.
    membership_change: Mutex<()>,

    /// The connections that others have opened to this endpoint.
    pub(crate) incoming: Accepted,
    /// The server that handles requests. `None` before [`Endpoint::serve`](crate::Endpoint::serve);
    /// requests then fail with `NoReply`.
    pub(crate) server: Mutex<Option<Arc<Server>>>,
    /// Which calls of clients are passed on to the leader, if any.
    pub(crate) forwarding: Mutex<Option<Arc<Forwarding>>>,

    /// See [`Endpoint::for_operator`](crate::Endpoint::for_operator).
    pub(crate) is_operator: bool,
    /// `None` if there is no handshake beyond the hello.
    pub(crate) introduction: Option<Arc<dyn Introduction>>,
    /// Why this server must leave the cluster, if it must.
    pub(crate) unfit: Mutex<Option<String>>,
    started: Instant,
    /// Set once the initial peers have been tried, so that later ones do not pause this server.
    is_startup_over: AtomicBool,
}

impl Shared {
    /// Creates the state, with a link for each other member. The links are not started yet.
    pub(crate) fn new(role: Role, options: Options) -> Arc<Shared> {
        let options = Arc::new(options);
        let node = Node::current();
        let is_operator = matches!(role, Role::Operator);
        let introduction = match role {
            Role::Introduced(introduction) => Some(introduction),
            Role::Plain | Role::Operator => None,
        };

        Arc::new_cyclic(|shared| {
            let mut links = BTreeMap::new();
            for (id, address) in options.members.iter().filter(|(id, _)| **id != options.me) {
                let link = Link::new(&options, shared.clone(), *id, address.clone());
                links.insert(*id, LinkHandle::new(link));
            }
            Shared {
                links: Mutex::new(links),
                members_can_change: AtomicBool::new(false),
                membership_change: Mutex::default(),
                node,
                options,
                incoming: Accepted::default(),
                server: Mutex::default(),
                forwarding: Mutex::default(),
                is_operator,
                introduction,
                unfit: Mutex::default(),
                started: labrt::now(),
                is_startup_over: AtomicBool::new(false),
            }
        })
    }

    /// Call this when `peer` has connected. It is evidently up, so our link skips its back-off.
    pub(crate) fn on_peer_up(&self, peer: u32) {
        if let Some(link) = self.link(peer) {
            link.reconnect_now();
        }
    }

    /// A copy of the list of links, for use without the lock.
    pub(crate) fn links(&self) -> Vec<Arc<LinkHandle>> {
        self.links.lock().values().cloned().collect()
    }

    pub(crate) fn link(&self, to: u32) -> Option<Arc<LinkHandle>> {
        self.links.lock().get(&to).cloned()
    }

    /// Whether server `id` could be another member. If the members can change, any other server
    /// could be one, because it may have been added a moment ago.
    pub(crate) fn may_be_peer(&self, id: u32) -> bool {
        if id == self.options.me {
            return false;
        }
        self.options.members.contains_key(&id) || self.members_can_change.load(Ordering::Acquire)
    }

    /// Starts links to new members, stops those to former ones, and updates the addresses.
    pub(crate) fn set_members(self: &Arc<Shared>, members: &BTreeMap<u32, String>) {
        self.members_can_change.store(true, Ordering::Release);
        let _changing = self.membership_change.lock();
        if self.incoming.is_stopped() {
            return;
        }

        let PreviousLinks { removed, kept } = self.update_list_of_links(members);

        // These calls take the links' own locks and wake threads, so they run without the list's
        // lock. Unlike `stop`, `retire` runs no callback of a failed call on this thread.
        for link in &removed {
            link.retire();
        }
        for (link, address) in &kept {
            link.set_address(address);
        }

        // A concurrent `stop` may have missed the new links.
        if self.incoming.is_stopped() {
            for link in &self.links() {
                link.retire();
            }
        }
    }

    /// Makes the list of links match `members`, and starts the new links.
    fn update_list_of_links<'a>(
        self: &Arc<Shared>,
        members: &'a BTreeMap<u32, String>,
    ) -> PreviousLinks<'a> {
        let mut links = self.links.lock();
        let former_members = links.extract_if(.., |id, _| !members.contains_key(id));
        let removed = former_members.map(|(_, link)| link).collect();

        let mut kept = Vec::new();
        let peers = members.iter().filter(|(id, _)| **id != self.options.me && **id != CLIENT);
        for (&id, address) in peers {
            if let Some(link) = links.get(&id) {
                kept.push((Arc::clone(link), address.as_str()));
            } else {
                let link = Link::new(&self.options, Arc::downgrade(self), id, address.clone());
                link.start_eventually(&self.node);
                links.insert(id, LinkHandle::new(link));
            }
        }
        PreviousLinks { removed, kept }
    }

    /// Closes all connections permanently, and fails the waiting calls.
    pub(crate) fn stop(&self) {
        // This comes first, so that a concurrent `set_members` retires the links that it adds.
        self.incoming.stop();
        for link in self.links() {
            link.stop();
        }

        // Break a cycle of references: the server may own client ends, and through them this
        // endpoint. The destructors run without the locks.
        let server = self.server.lock().take();
        let forwarding = self.forwarding.lock().take();
        drop((server, forwarding));
    }
}

/// Introductions, in which two servers exchange facts and decide whether they belong together.
impl Shared {
    /// Acts on the application's verdict about another server. An error is the reason to close the
    /// connection. If it is this server that does not belong, the whole endpoint stops.
    pub(crate) fn act_on_verdict(
        &self,
        introduction: &dyn Introduction,
        verdict: Verdict,
    ) -> Result<AdvertisedAddress, String> {
        // What the application has just learned may lift an earlier refusal of some peer.
        if introduction.has_news() {
            for link in &self.links() {
                link.reconnect_now();
            }
        }

        match verdict {
            Verdict::Fits { address } => Ok(address),
            Verdict::Refused(reason) => Err(reason),
            Verdict::Unfit(reason) => {
                self.unfit.lock().get_or_insert_with(|| reason.clone());
                self.stop();
                Err(reason)
            }
        }
    }

    /// Sends this server's introduction to the others again, if it has changed.
    pub(crate) fn introduce_again(&self) {
        if let Some(introduction) = &self.introduction
            && introduction.has_changed()
        {
            for link in &self.links() {
                link.introduce_again(&**introduction);
            }
        }
    }

    /// Whether all other servers have answered or could not be reached. Until then, this server
    /// neither calls nor serves its peers, because one of them may know that its data is stale or
    /// belongs to another cluster.
    pub(crate) fn has_tried_all_peers(&self) -> bool {
        if self.introduction.is_none() || self.is_startup_over.load(Ordering::Acquire) {
            return true;
        }

        // The list of peers is final only once the server has started, because reading its log may
        // reveal more members.
        let knows_all_peers = self.server.lock().is_some();
        let has_timed_out = self.started.elapsed() > STARTUP_HANDSHAKE_TIMEOUT;
        let has_tried = has_timed_out || self.links.lock().values().all(|link| link.was_tried());
        if has_tried && knows_all_peers {
            self.is_startup_over.store(true, Ordering::Release);
        }
        has_tried
    }
}
