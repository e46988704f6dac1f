//! One random run: a few consensus cores with their disks, the network between them, and a clock.
//!
//! Each step of the run draws an [`Action`]. Whenever that makes a core handle an event, the world
//! acts as its driver: it saves, checks the safety properties, and sends the messages. A crash may
//! interrupt this at any stage. A crashed server restarts immediately, so none is ever down.

use raft_core::consensus::{
    ChangeRejected, Config, Effects, Event, Member, MemberKind, Members, Node, Past, Save, Servers,
};
use raft_core::messages::{Reply, Request};
use raft_core::timing::Time;
use raft_core::types::{Command, Index, LogPosition, ServerId};

use crate::conditions::{Action, Conditions, HEALTHY};
use crate::disk::Disk;
use crate::figure3_properties::Properties;
use crate::network::{Content, Message, Network};
use crate::random::{PerMille, Random};

const HALF_THE_TIME: PerMille = 500;

/// Saves of snapshots are rare, so a crash in one is made this much more likely than in others.
const SNAPSHOT_CRASH_FACTOR: usize = 20;

/// The stage at which a crash interrupts the effects of a step.
#[derive(Clone, Copy, PartialEq)]
pub enum CrashPoint {
    BeforeSaving,
    BetweenSnapshotAndLog,
    BeforeSending,
}

pub const CRASH_POINTS: [CrashPoint; 3] =
    [CrashPoint::BeforeSaving, CrashPoint::BetweenSnapshotAndLog, CrashPoint::BeforeSending];

struct Server {
    node: Node,
    disk: Disk,
    /// The last index that this server's service has received.
    delivered: Index,
}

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
    /// Starts `config.servers` new servers, whose configurations differ only in their ids.
    pub fn new(seed: u64, config: Config) -> World {
        let mut random = Random::new(seed);
        let ids: Vec<ServerId> = (0..config.servers).map(ServerId::new).collect();
        let mut servers = Vec::new();
        for &id in &ids {
            let node = Node::new(Config { id, ..config }, Time::ZERO, &mut random).unwrap();
            servers.push(Server { node, disk: Disk::default(), delivered: Index::ZERO });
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
            let server = self.random_server();
            match conditions.draw_action(&mut self.random) {
                Action::Crash => self.restart(server),
                Action::Wipe => self.maybe_wipe(server),
                Action::Partition => self.network.repartition(&mut self.random),
                Action::Depose => self.depose_leader(),
                Action::Propose => self.propose(server),
                Action::Transfer => self.transfer_leadership(),
                Action::ChangeMembers => self.change_membership_of(server),
                Action::Snapshot => self.take_snapshot(server),
                Action::PassTime => self.pass_time(server),
                Action::Deliver => self.deliver_next(),
            }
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

    fn ids(&self) -> impl Iterator<Item = ServerId> + use<> {
        (0..self.servers.len() as u32).map(ServerId::new)
    }

    fn random_server(&mut self) -> ServerId {
        ServerId::new(self.random.below(self.servers.len()) as u32)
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

/// The actions.
impl World {
    /// Crashes and restarts a server, which loses its memory but keeps its disk. Messages in flight
    /// stay in flight, including answers to calls from before the crash.
    fn restart(&mut self, id: ServerId) {
        let Server { node, disk, delivered } = &mut self.servers[id.get()];
        *node = Node::restore(*node.config(), disk.read(), self.now, &mut self.random)
            .expect("a crash leaves a state that can be restored");
        *delivered = node.applied();
        self.properties.after_restart(node);
    }

    /// Crashes a server and erases its disk, if the group can survive that. Only one member at a
    /// time may be without its disk, or entries would be lost.
    fn maybe_wipe(&mut self, id: ServerId) {
        // An uncommitted membership change may still be overwritten, so treat a server as a member
        // if any log lists it.
        let possible_members: Servers =
            self.nodes().flat_map(|node| node.members().all().iter()).collect();
        let all_are_intact =
            possible_members.iter().all(|member| self.node(member).past() == Past::Member);
        if !all_are_intact || !self.node(id).config().rules.recovery {
            return;
        }

        self.lost_disks += 1;
        self.servers[id.get()].disk = Disk::default();
        self.properties.forget_votes_of(id);
        self.restart(id);
    }

    /// Cuts the leader off, perhaps while it is replicating a last command, and connects all
    /// others.
    fn depose_leader(&mut self) {
        /// So few messages arrive that the command often reaches only some of the followers.
        const DELIVERY_LIMIT: usize = 8;
        const ALSO_CRASHES: PerMille = 300;

        let Some(leader) = self.leader() else { return };
        if self.random.happens(HALF_THE_TIME) {
            self.propose(leader);
        }
        for _ in 0..self.random.below(DELIVERY_LIMIT) {
            self.deliver_next();
        }

        self.network.heal();
        self.network.isolate(leader);
        if self.random.happens(ALSO_CRASHES) {
            self.restart(leader);
        }
    }

    fn propose(&mut self, id: ServerId) {
        self.commands_proposed += 1;
        let command = Command::from(format!("command {}", self.commands_proposed).as_str());
        self.handle_event(id, Event::Propose(command));
    }

    /// Asks the leader to transfer its leadership to a random server, or to one of its own choice.
    fn transfer_leadership(&mut self) {
        let Some(leader) = self.leader() else { return };
        let target = self.random_server();
        let names_target = self.random.happens(HALF_THE_TIME);
        self.handle_event(leader, Event::TransferLeadership { to: names_target.then_some(target) });
    }

    /// Asks the leader to give a server a random kind of membership.
    fn change_membership_of(&mut self, id: ServerId) {
        let Some(leader) = self.leader() else { return };
        let members = self.node(leader).members();
        let kind =
            self.random.choose(&[MemberKind::Voter, MemberKind::Learner, MemberKind::Removed]);

        // In a group of two, a server cannot recover while the members change.
        let min_voters = if self.conditions.wipe > 0 { 3 } else { 1 };
        let was_voter = members.voters.contains(id);
        if was_voter && members.voters.len() <= min_voters {
            return;
        }

        let old_list: Vec<Member> = self.ids().map(|id| member(members, id)).collect();
        let mut new_list = old_list.clone();
        new_list[id.get()].kind = kind;
        let changes_voters = was_voter != (kind == MemberKind::Voter);

        match self.propose_members(leader, &new_list) {
            Ok(_) if changes_voters => self.voter_changes += 1,
            // Like the real driver, give the leader an entry of its own term for the next attempt.
            Err(ChangeRejected::NothingCommitted) => {
                let _ = self.propose_members(leader, &old_list);
            }
            Ok(_) | Err(_) => {}
        }
    }

    fn propose_members(
        &mut self,
        leader: ServerId,
        list: &[Member],
    ) -> Result<LogPosition, ChangeRejected> {
        let (effects, outcome) = self.servers[leader.get()].node.change_members(self.now, list);
        self.carry_out(leader, None, effects);
        outcome
    }

    /// Lets a service take a snapshot at some index that it has received, however old. Sometimes
    /// the service is wrong and names an index that it has not received, which must be ignored.
    fn take_snapshot(&mut self, id: ServerId) {
        const SERVICE_IS_WRONG: PerMille = 100;
        const MAX_ENTRIES_AHEAD: usize = 5;

        let delivered = self.servers[id.get()].delivered;
        let mut index = Index::ZERO + self.random.below(delivered.get() as usize + 1);
        let mut data = self.properties.digest_at(index).to_le_bytes().to_vec();
        if self.random.happens(SERVICE_IS_WRONG) {
            index = delivered.next() + self.random.below(MAX_ENTRIES_AHEAD);
            data = b"nonsense".to_vec();
        }
        self.handle_event(id, Event::SnapshotTaken { index, data: data.into(), checksum: 0 });
    }

    /// Advances the clock. Each server whose deadline has passed gets a tick. So does
    /// `woken_early`, because a needless tick must be harmless.
    fn pass_time(&mut self, woken_early: ServerId) {
        self.now = self.now + self.random.below(self.conditions.tick_limit) as u64;
        for id in self.ids() {
            if id == woken_early || self.node(id).wake_at() <= self.now {
                self.handle_event(id, Event::Tick);
            }
        }
    }

    fn deliver_next(&mut self) {
        let Some(message) = self.network.take_next(&self.conditions, &mut self.random) else {
            return;
        };
        let Message { caller, callee, sent, .. } = message;
        match message.content {
            Content::Request(request) => {
                if let Some(reply) = self.handle_event(callee, Event::Request(request)) {
                    self.network.send(Message { content: Content::Reply(reply), ..message });
                }
            }
            Content::Reply(reply) => {
                self.handle_event(caller, Event::Reply { from: callee, sent, reply });
            }
            Content::Failure => {
                self.handle_event(caller, Event::Failed { from: callee, sent });
            }
        }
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

impl Server {
    /// Executes the writes of a save that come before the crash, or all if there is none.
    fn save(&mut self, save: &Save, crash: Option<CrashPoint>) {
        if crash == Some(CrashPoint::BeforeSaving) {
            return;
        }
        self.disk.write_snapshot(&self.node, save);

        if crash == Some(CrashPoint::BetweenSnapshotAndLog) {
            return;
        }
        self.disk.write_header_and_log(&self.node, save);
        self.disk.assert_matches(&self.node);
    }

    /// Checks that the service receives everything exactly once, and in order.
    fn deliver_to_service(&mut self, effects: &Effects) {
        if let Some(snapshot) = &effects.install {
            assert!(snapshot.last.index > self.delivered, "a snapshot leads the service back");
            self.delivered = snapshot.last.index;
        }
        if let Some(committed) = effects.committed {
            let expected = self.delivered.next();
            assert_eq!(committed.first, expected, "entries are handed out in order, each once");
            self.delivered = committed.last;
        }
        assert_eq!(self.delivered, self.node.applied());
    }
}

/// How a list of `members` describes the server `id`.
fn member(members: Members, id: ServerId) -> Member {
    let kind = if members.voters.contains(id) {
        MemberKind::Voter
    } else if members.learners.contains(id) {
        MemberKind::Learner
    } else {
        MemberKind::Removed
    };
    Member { id, kind, address: String::new() }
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
