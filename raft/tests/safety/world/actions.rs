//! What can happen in one step of a random run: a fault, a request from a client or an operator,
//! the passing of time, or the arrival of a message.
//!
//! The run's `Conditions` say how likely each [`Action`] is. An action that is impossible at the
//! moment, such as deposing a leader when there is none, does nothing. Events reach the servers
//! through `World::handle_event`, which also checks the safety properties.

use raft_core::consensus::{ChangeRejected, Event, Member, MemberKind, Members, Past, Servers};
use raft_core::types::{Command, Index, LogPosition, ServerId};

use super::World;
use crate::conditions::Action;
use crate::disk::Disk;
use crate::network::{Content, Message};
use crate::random::PerMille;

const HALF_THE_TIME: PerMille = 500;

impl World {
    /// Draws an action and performs it. Actions that need a server get a random one.
    pub(super) fn take_random_action(&mut self) {
        let server = self.random_server();
        match self.conditions.draw_action(&mut self.random) {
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

    fn random_server(&mut self) -> ServerId {
        ServerId::new(self.random.below(self.servers.len()) as u32)
    }

    fn ids(&self) -> impl Iterator<Item = ServerId> + use<> {
        (0..self.servers.len() as u32).map(ServerId::new)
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

        // Keep three voters if disks get lost, because in a group of two a server cannot recover
        // while the members change.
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
            // A leader changes voters only after a commit in its own term. Like the real driver,
            // propose the current members again, so that a later attempt can succeed.
            Err(ChangeRejected::NothingCommitted) => {
                let _ = self.propose_members(leader, &old_list);
            }
            Ok(_) | Err(_) => {}
        }
    }

    /// Asks the leader to append an entry with these members, and carries out the effects.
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
        let received = Index::ZERO + self.random.below(delivered.get() as usize + 1);
        let (index, data) = if self.random.happens(SERVICE_IS_WRONG) {
            (delivered.next() + self.random.below(MAX_ENTRIES_AHEAD), b"nonsense".to_vec())
        } else {
            (received, self.properties.digest_at(received).to_le_bytes().to_vec())
        };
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

    /// Hands the next message to its receiver, and sends the reply if it was a request.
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
