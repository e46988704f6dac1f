//! Starts, shuts down and crashes the servers of a group.
//!
//! Each start creates a new [`Incarnation`] of the server, with its own *node* (its tasks and its
//! clock) and its own *client ends* (its connections to its peers). So nothing of an earlier
//! incarnation can act in its name, and only the contents of the disk carry over. A server's
//! *uplinks* are its connections to other groups.
//!
//! The test's start function returns the server's *hosted parts*, such as its Raft and its service.
//! A server counts as running for as long as the group holds these.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use labrt::events::{self, Cluster};
use labrt::{CrashError, Node, Persister};

use super::Group;
use crate::checks::{ServiceChecks, invariants};
use crate::cluster::client::Client;
use crate::cluster::on_node::OnNode;
use crate::cluster::server::{HostedParts, Incarnation, ServerSetup};
use crate::fatal;
use crate::must::must;

/// # Starting and stopping servers
impl Group {
    /// Starts all servers in order, then connects them all.
    #[track_caller]
    pub fn start_servers(&self) {
        for i in self.indexes() {
            self.start_server(i);
        }
        self.connect_all();
        self.inner.servers.lock().is_annotated = true;
        self.annotate();
    }

    /// Starts server `i` with a copy of its disk. It stays disconnected until you connect it.
    #[track_caller]
    pub fn start_server(&self, i: usize) {
        self.check_index(i);
        if self.is_removed() {
            return;
        }

        let inner = &*self.inner;
        let (node, setup) = self.new_incarnation(i);
        events::emit(|| Cluster::Started { node: inner.names[i].clone() });

        // The test's start function runs without the group's lock, so it may use the group.
        let hosted = node.enter(|| (inner.starter)(setup));
        let server = Incarnation::rpc_server(&node, &hosted);
        let hosted = node.enter(|| OnNode::new(hosted));

        inner.network.add_server(inner.names[i].as_str(), server);
        inner.servers.lock().incarnations[i].hosted = Some(Arc::new(hosted));
        self.annotate();
    }

    /// Replaces the incarnation of server `i`, and returns what its start function needs.
    #[track_caller]
    fn new_incarnation(&self, i: usize) -> (Node, ServerSetup) {
        let inner = &*self.inner;
        let mut servers = inner.servers.lock();
        if servers.incarnations[i].is_running() {
            drop(servers);
            fatal!("{} is already running: shut it down first", inner.names[i]);
        }

        // Give it a disk and connections. The faults of its links outlast the restart.
        servers.starts[i] += 1;
        let number = servers.starts[i];
        let disk = servers.incarnations[i].disk.without_faults();
        let persister = disk.persister.clone();
        let (mut incarnation, peers) =
            Incarnation::new(&inner.network, &inner.names, i, number, disk);
        let outgoing_links = servers.links.range((i, 0)..=(i, usize::MAX));
        for (&(_, to), faults) in outgoing_links {
            must(inner.network.set_link(incarnation.end_names[to].as_str(), faults.clone()));
        }
        inner.uplinks.start(i, Client::of_server(inner.network.clone(), &inner.names[i], number));

        let node = incarnation.node.clone();
        let checks = self.register_with_checks(i, &node, &persister);
        incarnation.checks = checks.clone();
        servers.has_started_from_snapshot |= persister.snapshot_size() > 0;

        // Keep the old node if it still has tasks, so that a leak can be reported later.
        let previous = std::mem::replace(&mut servers.incarnations[i], incarnation);
        if previous.node.live_tasks() > 0 {
            servers.past_nodes.push(previous.node);
        }

        let tuning = inner.tuning;
        let owner = self.clone();
        (node, ServerSetup { peers, group: inner.gid, me: i, persister, tuning, checks, owner })
    }

    /// Tells the checks that server `i` now runs on `node`, and returns its handle to them.
    fn register_with_checks(&self, i: usize, node: &Node, disk: &Persister) -> ServiceChecks {
        self.inner.activity.assign(node);
        if let Some(group) = self.inner.checked_as {
            invariants::assign(node, group, i, disk);
        }
        ServiceChecks::of(node, i, disk, self.inner.sample_checker.clone())
    }

    /// Shuts all servers down, in order.
    #[track_caller]
    pub fn shutdown(&self) {
        for i in self.indexes() {
            self.shutdown_server(i);
        }
    }

    /// Shuts down server `i` cleanly: disconnects it, removes it from the network, copies its disk,
    /// and kills its services in order. Does nothing if the server is not running.
    ///
    /// The order matters. The server leaves the network first, because a server that is being
    /// killed must not send another positive reply. Its disk is copied next, because later writes
    /// of the dying server must not count.
    #[track_caller]
    pub fn shutdown_server(&self, i: usize) {
        self.check_index(i);
        let name = self.inner.names[i].as_str();
        events::emit(|| Cluster::ShutDown { node: name.to_owned() });
        if let Some(hosted) = self.take_down(i) {
            kill(&hosted);
        }
        self.annotate();
    }

    /// Crashes server `i` like a power cut: its tasks stop where they are. Simulation only.
    ///
    /// # Errors
    /// [`CrashError::NotSimulated`] on threads. The server is unaffected, so shut it down instead.
    #[track_caller]
    pub fn crash_server(&self, i: usize) -> Result<(), CrashError> {
        self.check_index(i);
        let node = self.inner.servers.lock().incarnations[i].node.clone();
        node.crash()?;
        let name = self.inner.names[i].as_str();
        events::emit(|| Cluster::Crashed { node: name.to_owned() });
        drop(self.take_down(i));
        self.annotate();
        Ok(())
    }

    /// Performs the steps that a shutdown and a crash share. It removes the server's services from
    /// the group and returns them, so that the caller can kill or drop them.
    fn take_down(&self, i: usize) -> Option<HostedParts> {
        let inner = &*self.inner;
        let mut servers = inner.servers.lock();
        servers.disconnect(&inner.network, i, &self.indexes());
        inner.uplinks.cut(i);
        inner.uplinks.end(i);
        inner.network.delete_server(inner.names[i].as_str());
        inner.activity.record_stop(&inner.names[i]);

        let incarnation = &mut servers.incarnations[i];
        incarnation.checks.end();
        incarnation.disk = incarnation.disk.at_next_start();
        incarnation.hosted.take()
    }

    /// Kills every service that still runs, without the other steps of a shutdown.
    pub(crate) fn kill_all(&self) {
        let hosted: Vec<_> = {
            let mut servers = self.inner.servers.lock();
            for incarnation in &servers.incarnations {
                incarnation.checks.end();
            }
            servers.incarnations.iter_mut().filter_map(|server| server.hosted.take()).collect()
        };

        for i in self.indexes() {
            self.uplinks().end(i);
        }
        for server in &hosted {
            kill(server);
        }
    }

    /// Shuts the group down for good. From now on, clients may wait for it for any time.
    #[track_caller]
    pub(crate) fn remove(&self) {
        self.inner.is_removed.store(true, Ordering::SeqCst);
        self.inner.waits.stop_watching();
        self.shutdown();
    }

    /// Whether the test has [removed](crate::Cluster::exit_group) this group. Its servers then stay
    /// down, even if a nemesis that is still running tries to restart them.
    pub fn is_removed(&self) -> bool {
        self.inner.is_removed.load(Ordering::SeqCst)
    }

    /// Whether server `i` is running.
    pub fn is_running(&self, i: usize) -> bool {
        self.check_index(i);
        self.inner.servers.lock().incarnations[i].is_running()
    }

    /// Whether server `i` is running, is not paused, and has a working disk. Only then can you
    /// expect a direct call (one that bypasses the network) to return, because many servers hold
    /// their lock while they write to a disk that may hang.
    pub fn is_responsive(&self, i: usize) -> bool {
        self.is_running(i) && !self.node(i).is_paused() && !self.persister(i).is_hanging()
    }

    /// The server that considers itself the leader, or the one with the highest term if several do.
    /// Only [responsive](Group::is_responsive) servers are asked, so a nemesis may call this.
    ///
    /// It knows only the Rafts that the start function has passed to [`ServiceChecks::watch`] or
    /// [`ServiceChecks::show`], and so returns `None` for a group without Raft.
    pub fn leader(&self) -> Option<usize> {
        let claims = (0..self.n()).filter_map(|i| Some((self.term_led_by(i)?, i)));
        claims.max().map(|(_term, i)| i)
    }

    /// The term of server `i`, if it is responsive and considers itself the leader.
    fn term_led_by(&self, i: usize) -> Option<raft::Term> {
        let checks = self.inner.servers.lock().incarnations[i].checks.clone();
        let node = self.node(i);
        if !self.is_responsive(i) {
            return None;
        }

        let status = node.enter(|| checks.raft_state())?;
        status.is_leader().then_some(status.term)
    }

    /// The node of the current incarnation of server `i`.
    pub fn node(&self, i: usize) -> Node {
        self.check_index(i);
        self.inner.servers.lock().incarnations[i].node.clone()
    }

    /// The nodes, including those of earlier incarnations, that still have tasks.
    pub(crate) fn nodes_with_tasks(&self) -> Vec<Node> {
        let servers = self.inner.servers.lock();
        let nodes =
            servers.incarnations.iter().map(|server| &server.node).chain(&servers.past_nodes);
        nodes.filter(|node| node.live_tasks() > 0).cloned().collect()
    }

    /// The largest number of times that any one server has been started.
    pub(crate) fn most_starts(&self) -> u64 {
        self.inner.servers.lock().starts.iter().copied().max().unwrap_or(0)
    }
}

/// Kills the parts of a server in order, on its node.
fn kill(server: &HostedParts) {
    server.call(|parts| {
        for part in parts {
            part.kill();
        }
    });
}
