//! One random run: a few consensus cores with their disks, the network between them, and a clock.
//!
//! Each step of the run takes one of the [`actions`]. Whenever that makes a core handle an event,
//! the world acts as its driver: it saves, checks the safety properties, and sends the messages. A
//! crash may interrupt this at any stage. A crashed server restarts at once, so none is ever down.

mod actions;

use raft_core::consensus::{Config, Effects, Event, Node, Past, Save, Saved, Servers};
use raft_core::messages::{Reply, Request};
use raft_core::timing::Time;
use raft_core::types::{Index, ServerId};

use crate::conditions::{Conditions, HEALTHY};
use crate::disk::Disk;
use crate::figure3_properties::Properties;
use crate::network::Network;
use crate::random::Random;
use crate::server::{CRASH_POINTS, CrashPoint, Server};

/// Saves of snapshots are rare, so a crash in one is made this much more likely than in others.
const SNAPSHOT_CRASH_FACTOR: usize = 20;

/// The whole state of a run, which its seed determines. The public counters let a test check that
/// its runs were eventful enough.
pub struct World {
    seed: u64,
    steps_taken: usize,
    random: Random,
    conditions: Conditions,
    now: Time,
    /// Indexed by id. Includes the servers that are not members at the moment.
    servers: Vec<Server>,
    network: Network,
    /// Numbers the commands, so that each is unique.
    commands_proposed: u64,

    /// The checker, which panics if the run is unsafe.
    pub properties: Properties,
    /// The number of crashes at each of the [`CRASH_POINTS`].
    pub crashes: [usize; CRASH_POINTS.len()],
    pub lost_disks: usize,
    /// The number of voters that were added or removed.
    pub voter_changes: usize,
}

/// Prints the seed if a check panics.
impl Drop for World {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let World { seed, steps_taken, .. } = self;
            eprintln!(
                "step {steps_taken} of seed {seed}; to repeat: LAB_SEED={seed} cargo test -p \
                 raft-core --test safety"
            );
        }
    }
}

impl World {
    /// Starts `config.servers` servers that are declared new, and differ only in their ids.
    pub fn new(seed: u64, config: Config) -> World {
        let mut random = Random::new(seed);
        let ids: Vec<ServerId> = (0..config.servers).map(ServerId::new).collect();
        let mut servers = Vec::new();
        for &id in &ids {
            let past = if config.rules.recovery { Past::Voted } else { Past::Empty };
            let saved = Saved { past, ..Saved::default() };
            let disk = Disk::from(saved.clone());
            let node = Node::restore(Config { id, ..config }, saved, Time::ZERO, &mut random);
            servers.push(Server { node: node.unwrap(), disk, delivered: Index::ZERO });
        }

        World {
            seed,
            steps_taken: 0,
            random,
            conditions: HEALTHY,
            now: Time::ZERO,
            servers,
            network: Network::new(ids),
            commands_proposed: 0,
            properties: Properties::default(),
            crashes: Default::default(),
            lost_disks: 0,
            voter_changes: 0,
        }
    }

    /// Takes this many random steps.
    pub fn run(&mut self, conditions: Conditions, steps: usize) {
        self.conditions = conditions;
        for _ in 0..steps {
            self.steps_taken += 1;
            self.take_random_action();
        }
    }

    /// Ends all faults and checks that the group works: it must commit new commands, and all its
    /// members must keep up.
    pub fn assert_recovers(&mut self) {
        const MAX_ATTEMPTS: usize = 40;
        const STEPS_PER_ATTEMPT: usize = 1_000;
        const NEW_COMMITS: usize = 5;
        /// Commands keep arriving, so a healthy member may be a little behind.
        const LAG_LIMIT: usize = 20;

        self.network.heal();
        let committed_before = self.properties.committed();
        for _ in 0..MAX_ATTEMPTS {
            self.run(HEALTHY, STEPS_PER_ATTEMPT);
            let committed = self.properties.committed();
            let all_keep_up = self
                .nodes()
                .filter(|node| self.is_member(node.id()))
                .all(|node| node.commit().get() as usize + LAG_LIMIT > committed);
            if committed >= committed_before + NEW_COMMITS && all_keep_up {
                return;
            }
        }

        let states: Vec<String> = self.nodes().map(describe).collect();
        panic!("the group does not recover in fair conditions:\n{}", states.join("\n"));
    }

    fn node(&self, id: ServerId) -> &Node {
        &self.servers[id.get()].node
    }

    fn nodes(&self) -> impl Iterator<Item = &Node> {
        self.servers.iter().map(|server| &server.node)
    }

    /// The leader with the highest term. Deposed ones may not know yet that they are.
    fn leader(&self) -> Option<ServerId> {
        self.nodes().filter(|node| node.is_leader()).max_by_key(|node| node.term()).map(Node::id)
    }

    /// Whether a server is a member according to the leader's log. Without a leader, all are.
    fn is_member(&self, id: ServerId) -> bool {
        self.leader().is_none_or(|leader| self.node(leader).members().all().contains(id))
    }
}

/// The driver of the cores.
impl World {
    /// Sends an event to a server, and returns the reply that leaves the server, if any.
    fn handle_event(&mut self, id: ServerId, event: Event) -> Option<Reply> {
        let request = match &event {
            Event::Request(request) => Some(request.clone()),
            _ => None,
        };
        let effects = self.servers[id.get()].node.step(self.now, event, &mut self.random);
        self.carry_out(id, request.as_ref(), effects)
    }

    /// Carries out the effects of a step, unless a crash interrupts them. `request` is the one that
    /// the step has handled, and the result is its reply.
    fn carry_out(
        &mut self,
        id: ServerId,
        request: Option<&Request>,
        effects: Effects,
    ) -> Option<Reply> {
        let crash = self.draw_crash(&effects.save);
        self.servers[id.get()].save(&effects.save, crash);
        if let Some(point) = crash {
            self.crashes[point as usize] += 1;
            self.restart(id);
            return None;
        }

        self.check_properties(id, request, &effects);
        self.servers[id.get()].deliver_to_service(&effects);
        self.network.start_calls(id, effects.messages, &mut self.random);
        effects.reply
    }

    /// Crashes and restarts a server, which loses its memory but keeps its disk. Messages in flight
    /// stay in flight, including answers to calls from before the crash.
    fn restart(&mut self, id: ServerId) {
        let Server { node, disk, delivered } = &mut self.servers[id.get()];
        *node = Node::restore(*node.config(), disk.read(), self.now, &mut self.random)
            .expect("a crash leaves a state that can be restored");
        *delivered = node.applied();
        self.properties.after_restart(node);
    }

    /// Decides whether a step with this save is interrupted, and where.
    fn draw_crash(&mut self, save: &Save) -> Option<CrashPoint> {
        let factor = if save.snapshot { SNAPSHOT_CRASH_FACTOR } else { 1 };
        if save.is_empty() || !self.random.happens(factor * self.conditions.crash) {
            return None;
        }
        match self.random.choose(&CRASH_POINTS) {
            CrashPoint::BetweenSnapshotAndLog if !save.snapshot => Some(CrashPoint::BeforeSending),
            point => Some(point),
        }
    }

    fn check_properties(&mut self, id: ServerId, request: Option<&Request>, effects: &Effects) {
        let Server { node, disk, .. } = &self.servers[id.get()];
        let committed_before = self.properties.committed();
        self.properties.after_step(node, disk, request, effects);
        if self.properties.committed() > committed_before {
            self.properties.after_commit(self.nodes());
        }
    }
}

/// One line about a server, for the report about a group that does not recover.
fn describe(node: &Node) -> String {
    let names = |set: Servers| set.iter().map(|id| id.to_string()).collect::<Vec<_>>();
    format!(
        "{} {:?} {} {:?} commit {} log {} to {}, voters {:?}, learners {:?}",
        node.id(),
        node.role(),
        node.term(),
        node.past(),
        node.commit(),
        node.base(),
        node.last(),
        names(node.members().voters),
        names(node.members().learners),
    )
}
