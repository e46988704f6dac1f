//! Our own Raft, `raft_core::consensus`, as a [`Server`] of the search.
//!
//! Time passes only when a timer elapses, so a run is determined by the order of its events. An
//! election timeout moves the clock of one server by more than any interval of the core.
//!
//! Each server has a disk, which holds what its steps have saved and is all that survives a crash.
//! A message may reveal only state that is on the disk (Figure 2, "Updated on stable storage before
//! responding to RPCs").
//!
//! A server that has lost its disk must *recover* the log from a leader before it votes again. This
//! file handles events; [`crashes`] has the saves and restarts, [`numbering`] the numbers that
//! match replies to requests, and [`service`] the commands and snapshots.

mod crashes;
mod numbering;
mod service;

use raft_core::consensus::{Effects, Event as CoreEvent, Node, Outgoing, Past, RoleKind, Saved};
use raft_core::messages::{Request, RequestVoteArgs, VoteKind};
use raft_core::timing::Time;
use raft_core::types::{LogPosition, ServerId, Term};

pub(crate) use self::numbering::NUMBERS_PER_EPOCH;
pub(crate) use self::service::command;
use self::service::{command_number, decode_snapshot, encode_snapshot};
use crate::lost_disk::{Loss, Stage};
use crate::message::CoreMessage;
use crate::server::{Entry, Event, Server, View};
use crate::{Action, Limitation, members};

/// Longer than the longest election timeout, so that every timer of a follower has elapsed.
const ELECTION_TICKS: u64 = 1_000;

/// A server that runs `raft_core::consensus::Node`.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct CoreServer {
    node: Node,
    /// The number of requests that it has sent to each server in its current term.
    requests_sent: Vec<u64>,
    /// The content of the disk, if it differs from the state in memory. It must be equal again
    /// before a message leaves.
    disk: Option<Box<Saved>>,
    /// Grows when the server loses its disk, or crashes while it recovers. A request's number
    /// tells in which epoch it was sent.
    epoch: u64,
    /// The latest loss of its disk.
    loss: Option<Loss>,
    pub(crate) setting: Setting,
}

/// What a search assumes about a server, besides the configuration of its node.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct Setting {
    /// Whether this server can lose its disk at some point of the search.
    pub(crate) may_lose_disk: bool,
    /// Whether [`Action::Crash`] loses the disk.
    pub(crate) loses_disk_in_crash: bool,
    /// Whether the node follows the rules for slow disks, as real servers do.
    pub(crate) slow_disks: bool,
    /// Whether each heartbeat comes so late that the requests in flight have timed out.
    pub(crate) late_heartbeats: bool,
    /// A known limitation of recovery whose runs are searched instead of being left out.
    pub(crate) includes: Option<Limitation>,
}

impl CoreServer {
    /// A server that has saved everything.
    pub(crate) fn new(node: Node) -> CoreServer {
        CoreServer::with_setting(node, Setting::default())
    }

    pub(crate) fn with_setting(mut node: Node, setting: Setting) -> CoreServer {
        if setting.slow_disks {
            node.tolerate_slow_disks();
        }
        let requests_sent = vec![0; node.config().servers as usize];
        let mut server =
            CoreServer { node, requests_sent, disk: None, epoch: 0, loss: None, setting };
        server.renumber_by_receiver(&mut []);
        server
    }

    /// The same server, but it loses its disk in every crash.
    pub(crate) fn losing_disk(mut self) -> CoreServer {
        self.setting.may_lose_disk = true;
        self.setting.loses_disk_in_crash = true;
        self
    }

    pub(crate) fn node(&self) -> &Node {
        &self.node
    }
}

/// Steps.
impl CoreServer {
    /// The ticks by which a timer moves the clock.
    pub(crate) fn ticks_of(&self, action: Action) -> u64 {
        let timing = self.node.config().timing;
        match action {
            Action::Heartbeat if self.setting.late_heartbeats => timing.resend,
            Action::Heartbeat => timing.heartbeat,
            // A follower may have postponed its election for a rival with a slow disk.
            _ if self.setting.slow_disks => ELECTION_TICKS.max(2 * timing.election_max),
            _ => ELECTION_TICKS,
        }
    }

    /// Implements [`Server::step_with_crashes`]. `has_waited` says whether the longest election
    /// timeout has passed since the start of this server, so that its recovery may end.
    pub(crate) fn handle(
        &mut self,
        event: Event<&CoreMessage>,
        has_waited: bool,
        send: &mut dyn FnMut(usize, CoreMessage),
    ) -> Vec<CoreServer> {
        let request = match event {
            Event::Receive(CoreMessage::Request { request, .. }) => Some(request),
            _ => None,
        };
        if let Some(loss) = &mut self.loss {
            loss.begin_step(&self.node, request);
        }

        match event {
            Event::Own(Action::Crash) if self.setting.loses_disk_in_crash => self.lose_disk(),
            Event::Own(Action::Crash) => *self = self.restarted(self.disk()),
            // The request was sent in an earlier epoch, so nobody waits for the reply.
            Event::Receive(CoreMessage::Reply { sent, .. })
                if sent.number() / NUMBERS_PER_EPOCH != self.epoch => {}
            _ => return self.step_save_and_send(event, has_waited, send),
        }
        Vec::new()
    }

    /// Does what a real server's driver does for one event. Returns the servers that result from a
    /// crash during the save.
    fn step_save_and_send(
        &mut self,
        event: Event<&CoreMessage>,
        has_waited: bool,
        send: &mut dyn FnMut(usize, CoreMessage),
    ) -> Vec<CoreServer> {
        let term_before = self.node.term();
        let disk_before = self.disk();
        let mut effects = self.step_node(event, has_waited);
        let crashed = self.save(disk_before, &effects);

        // Remove what only tells how this state was reached, so that equal states compare equal.
        if self.node.term() != term_before {
            self.requests_sent.fill(0);
        }
        self.renumber_by_receiver(&mut effects.messages);
        self.node.forget_past();

        for Outgoing { to, request, sent } in effects.messages {
            send(to.get(), CoreMessage::Request { request, sent });
        }
        if let Some(reply) = effects.reply
            && let Event::Receive(CoreMessage::Request { request, sent }) = event
        {
            send(request.from().get(), CoreMessage::reply(self.node.id(), reply, *sent));
        }
        crashed
    }

    /// Translates an event of the search into one of the node, and lets the node handle it.
    fn step_node(&mut self, event: Event<&CoreMessage>, has_waited: bool) -> Effects {
        // After each step, the node forgets how much time has passed, so its clock is at zero.
        let mut now = Time::ZERO;
        let event = match event {
            Event::Receive(CoreMessage::Request { request, .. }) => {
                if has_waited && self.may_recover_by(request) {
                    now = now + ELECTION_TICKS;
                }
                CoreEvent::Request(request.clone())
            }
            Event::Receive(CoreMessage::Reply { from, reply, sent }) => {
                CoreEvent::Reply { from: *from, sent: *sent, reply: reply.clone() }
            }
            Event::Own(timer @ (Action::ElectionTimeout | Action::Heartbeat)) => {
                now = now + self.ticks_of(timer);
                CoreEvent::Tick
            }
            Event::Own(Action::Propose) => {
                CoreEvent::Propose(command(self.node.last().index.next().get()))
            }
            Event::Own(Action::Snapshot) => {
                let index = self.node.applied();
                let data = encode_snapshot(&self.view().log[..index.get() as usize]);
                CoreEvent::SnapshotTaken { index, data: data.into(), checksum: 0 }
            }
            Event::Own(Action::Promote(to)) if members::is_voter(&self.node, to) => {
                CoreEvent::TransferLeadership { to: Some(ServerId::new(to.into())) }
            }
            Event::Own(change @ (Action::Promote(_) | Action::Remove(_))) => {
                return members::change(&mut self.node, change);
            }
            Event::Own(Action::Crash) => unreachable!("a crash replaces the node"),
        };

        // Nothing is random, but each epoch must draw another nonce for its recovery.
        let epoch = self.epoch;
        self.node.step(now, event, &mut |low: u64, _high: u64| low + epoch)
    }

    /// Whether this request may begin or continue a recovery.
    fn may_recover_by(&self, request: &Request) -> bool {
        let must_not_vote = self.loss.is_some_and(|loss| loss.stage == Stage::MustNotVote);
        (must_not_vote || self.node.past() == Past::Recovering)
            && matches!(request, Request::Append(_) | Request::Snapshot(_))
            && request.term() >= self.node.term()
    }
}

impl Server for CoreServer {
    type Message = CoreMessage;

    fn step(
        &mut self,
        event: Event<&CoreMessage>,
        send: &mut dyn FnMut(usize, CoreMessage),
    ) -> Option<CoreServer> {
        self.step_with_crashes(event, send).into_iter().next()
    }

    fn step_with_crashes(
        &mut self,
        event: Event<&CoreMessage>,
        send: &mut dyn FnMut(usize, CoreMessage),
    ) -> Vec<CoreServer> {
        // Any timer may fire at any moment, so the wait of a recovery can always be over.
        let has_waited = true;
        self.handle(event, has_waited, send)
    }

    fn can(&self, action: Action) -> bool {
        let node = &self.node;
        let is_fixed = self.node.config().members.is_none();
        match action {
            // On a leader, this timeout aborts a transfer, or lets check-quorum depose it.
            Action::ElectionTimeout => {
                !node.is_leader()
                    || node.transfer_target().is_some()
                    || node.config().rules.check_quorum
            }
            Action::Heartbeat | Action::Propose => node.is_leader(),
            Action::Snapshot => node.applied() > node.base().index,
            Action::Crash => true,
            Action::Promote(to) if is_fixed => self.can_transfer(to),
            Action::Promote(_) | Action::Remove(_) => members::can_change(node, action),
        }
    }

    fn can_transfer(&self, to: u8) -> bool {
        let node = &self.node;
        let is_other = node.id().get() != usize::from(to) && members::is_voter(node, to);
        node.is_leader() && node.transfer_target().is_none() && is_other
    }

    fn lose_disk(&mut self) {
        self.loss = Some(Loss::new(&self.node, self.loss, self.setting.includes));
        if self.numbers_by_epoch() {
            self.epoch += 1;
        }
        *self = self.restarted(Saved::default());
    }

    fn admits(group: &[&CoreServer]) -> Result<bool, String> {
        for server in group {
            let nodes = group.iter().map(|server| &server.node);
            if let Some(loss) = server.loss
                && !loss.admits(&server.node, nodes)?
            {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn is_done_with(&self, message: &CoreMessage) -> bool {
        match message {
            // A server that has lost its disk may mistake any old request for a new one.
            CoreMessage::Request { .. } if self.setting.may_lose_disk => false,
            // A server with a live leader rejects a vote for a later term now, but perhaps not
            // later.
            CoreMessage::Request { request: Request::Vote(args), .. } => {
                args.term <= self.node.term()
            }
            // After a crash, the leader's messages can restore entries that were not saved.
            CoreMessage::Request { request, .. } => request.term() < self.node.term(),
            CoreMessage::Reply { .. } => true,
        }
    }

    /// From now on, a reply to this request reveals only this server's term. Any stale request
    /// would get the same reply, so we substitute one from term 0.
    fn rest_of(&self, message: &CoreMessage) -> Option<CoreMessage> {
        let CoreMessage::Request { request, sent } = message else { return None };
        let request = Request::Vote(RequestVoteArgs {
            term: Term::ZERO,
            candidate: request.from(),
            last: LogPosition::ZERO,
            kind: VoteKind::Vote,
            is_member: false,
        });
        Some(CoreMessage::Request { request, sent: sent.only_term(Term::ZERO) })
    }

    /// Pre-vote, which recovery uses too, breaks ties by server id, so with it the servers are not
    /// interchangeable.
    fn is_symmetric(&self) -> bool {
        let rules = self.node.config().rules;
        !rules.pre_vote && !rules.recovery
    }

    fn view(&self) -> View {
        let node = &self.node;
        let mut log =
            node.snapshot().map_or_else(Vec::new, |snapshot| decode_snapshot(&snapshot.data));
        log.extend(node.entries().map(|(_, entry)| Entry {
            term: entry.term.get() as u32,
            command: command_number(&entry.command),
        }));
        View {
            term: node.term().get() as u32,
            leader: node.role() == RoleKind::Leader,
            log,
            commit: node.commit().get() as usize,
        }
    }

    fn voters(&self) -> Option<Vec<usize>> {
        // After a lost disk, a committed entry may lack a majority. An empty list allows that.
        if self.setting.may_lose_disk {
            return Some(Vec::new());
        }
        let members_can_change = self.node.config().members.is_some();
        members_can_change.then(|| self.node.members().voters.iter().map(ServerId::get).collect())
    }
}

/// Stands in for the node's random numbers, which would otherwise multiply the states.
pub(crate) fn draw_lowest(low: u64, _high: u64) -> u64 {
    low
}
