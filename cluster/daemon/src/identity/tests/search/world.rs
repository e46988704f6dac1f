//! One state of the exhaustive search, and the steps that lead on from it.
//!
//! A [`World`] has all machines of a cluster. Each [`Step`] is a handshake, a timeout, a commit or
//! a fault, and the real rules ([`decide`]) determine how a server reacts. A log is modelled by a
//! number, its *history*, which a connected majority can begin or copy to an empty server.
//! [`World::search`] visits every reachable state, and [`checks`] has the properties that it tests.

mod checks;

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::rc::Rc;

use super::machine::{
    BACKUP, BACKUP_HISTORY, DIR_IDS_PER_FAULT, Directory, FOREIGN_HISTORY, HistoryId,
    INITIAL_STATE, Machine, OWN_HISTORY, exit_advice, new_dir, roster, used_dir,
};
use crate::advice::Advice;
use crate::identity::rules::{Caller, Handshake, Situation, decide, majority};
use crate::identity::stored::Origin;

/// No scenario has a server with a higher id.
const MAX_ID: u32 = 4;

/// One transition of the search. All from `LoseAnswer` on are faults.
#[derive(Clone, Copy, Debug)]
pub(super) enum Step {
    /// The first server calls the second one.
    Connect(u32, u32),
    /// A new server applies the rules without a call.
    Timer(u32),
    /// This server commits as the leader, if a majority is connected to it.
    Commit(u32),
    /// A handshake whose answer is lost.
    LoseAnswer(u32, u32),
    /// The server restarts with the same directory.
    Crash(u32),
    /// The volume is not mounted.
    Empty(u32),
    /// The server gets a directory from another cluster, which has removed all the other ids.
    Foreign(u32),
    /// A backup is restored on this machine only. Its roster marks every id that the machine's
    /// options lack as removed.
    Restore(u32),
    /// `init` is run on this machine only, while it cannot reach the others.
    Init(u32),
}

/// Why a server applies the rules.
enum Trigger<'a> {
    Timer,
    /// Another server has called it.
    Call(&'a Handshake),
    /// Another server has answered its call.
    Answer(&'a Handshake),
}

/// A machine that many states share, with its cached hash.
#[derive(Clone)]
struct SharedMachine {
    machine: Rc<Machine>,
    hash: u64,
}

/// One state of the search.
#[derive(Clone)]
pub(super) struct World {
    machines: BTreeMap<u32, SharedMachine>,
    /// The members of the operator's cluster.
    pub(super) members: Vec<u32>,
    /// The number of the latest history.
    last_history: HistoryId,
    /// How many faults have happened so far.
    faults: u8,
    /// The path to this state, for the message of a failure.
    steps: Vec<Step>,
}

fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

impl World {
    /// `dirs` has each machine's directory, together with the ids in its `--cluster`.
    pub(super) fn new(members: &[u32], dirs: Vec<(&[u32], Directory)>) -> World {
        let mut world = World {
            machines: BTreeMap::new(),
            members: members.to_vec(),
            last_history: BACKUP_HISTORY,
            faults: 0,
            steps: Vec::new(),
        };
        for (configured_ids, dir) in dirs {
            world.put_machine(Machine::start(configured_ids.to_vec(), dir, None));
        }
        world
    }

    pub(super) fn machine(&self, id: u32) -> &Machine {
        &self.machines[&id].machine
    }

    fn put_machine(&mut self, machine: Machine) {
        let id = machine.dir.stored.id;
        self.machines.insert(id, SharedMachine { hash: hash(&machine), machine: Rc::new(machine) });
    }

    /// Changes a copy of the machine, because other states may share the original.
    fn update_machine(&mut self, id: u32, change: impl FnOnce(&mut Machine)) {
        let mut machine = self.machine(id).clone();
        change(&mut machine);
        self.put_machine(machine);
    }

    fn ids(&self) -> Vec<u32> {
        self.machines.keys().copied().collect()
    }

    /// This server, and the running voters that it has admitted and that have admitted it.
    fn connected(&self, id: u32) -> Vec<u32> {
        let own = self.machine(id);
        let is_mutual = |other: &u32| {
            *other == id
                || (own.admitted.contains(other) && self.machine(*other).admitted.contains(&id))
        };
        own.dir.stored.voters().into_iter().filter(is_mutual).collect()
    }
}

/// Exploring the states.
impl World {
    /// Visits all states that can be reached with at most `max_faults` of these faults. Returns
    /// their number.
    pub(super) fn search(self, max_faults: u8, faults: &[fn(u32) -> Step]) -> usize {
        let mut seen = BTreeSet::from([self.fingerprint()]);
        let mut unexplored = vec![self];
        while let Some(world) = unexplored.pop() {
            let mut steps = world.regular_steps();
            if world.faults < max_faults {
                steps.extend(world.fault_steps(faults));
            }
            for step in steps.into_iter().chain(world.timer_steps()) {
                let mut next = world.clone();
                next.take_step(step);
                if seen.insert(next.fingerprint()) {
                    unexplored.push(next);
                }
            }
            world.check_one_cluster();
            world.check_recovery();
        }
        seen.len()
    }

    /// Equal for two states that differ only in the path that led to them.
    fn fingerprint(&self) -> u64 {
        let machines: Vec<u64> = self.machines.values().map(|shared| shared.hash).collect();
        hash((machines, self.faults))
    }

    /// The possible next steps, except for faults and timers.
    pub(super) fn regular_steps(&self) -> Vec<Step> {
        let mut steps = Vec::new();
        for id in self.ids().into_iter().filter(|id| !self.machine(*id).has_exited) {
            let called = self.ids().into_iter().filter(|to| self.can_call(id, *to));
            steps.extend(called.map(|to| Step::Connect(id, to)));
            steps.push(Step::Commit(id));
        }
        steps
    }

    /// The possible lost answers, and each of these `faults` on each member.
    fn fault_steps(&self, faults: &[fn(u32) -> Step]) -> Vec<Step> {
        let mut steps = Vec::new();
        // Answers are lost only while some directory is looking for its cluster.
        if self.ids().iter().any(|id| self.machine(*id).dir.stored.is_new) {
            for step in self.regular_steps() {
                if let Step::Connect(from, to) = step {
                    steps.push(Step::LoseAnswer(from, to));
                }
            }
        }
        for fault in faults {
            steps.extend(self.members.iter().copied().map(fault));
        }
        steps
    }

    /// A timeout for each running server that is new.
    fn timer_steps(&self) -> Vec<Step> {
        let waits = |id: &u32| self.machine(*id).dir.stored.is_new && !self.machine(*id).has_exited;
        self.ids().into_iter().filter(waits).map(Step::Timer).collect()
    }

    /// Whether both servers run, and the first one counts the second as a member.
    fn can_call(&self, from: u32, to: u32) -> bool {
        let is_running = |id| self.machines.contains_key(&id) && !self.machine(id).has_exited;
        from != to
            && is_running(from)
            && is_running(to)
            && self.machine(from).dir.stored.members.contains(&to)
    }
}

/// Taking one step.
impl World {
    pub(super) fn take_step(&mut self, step: Step) {
        self.steps.push(step);
        match step {
            Step::Connect(from, to) => {
                let answer = self.apply_rules(to, Trigger::Call(&self.handshake(from, None)));
                self.apply_rules(from, Trigger::Answer(&answer));
            }
            Step::Timer(id) => drop(self.apply_rules(id, Trigger::Timer)),
            Step::Commit(id) => self.commit(id),
            Step::LoseAnswer(from, to) => {
                self.apply_rules(to, Trigger::Call(&self.handshake(from, None)));
                self.faults += 1;
            }
            Step::Crash(id) => self.restart_as_fault(id, None),
            Step::Empty(id) => self.restart_as_fault(id, Some(self.next_dir(id, None))),
            Step::Foreign(id) => {
                let mut dir = used_dir(id, FOREIGN_HISTORY, &[id], Some(roster(MAX_ID, &[id])));
                dir.stored.members.clone_from(&self.members); // so that it calls them
                self.restart_as_fault(id, Some(dir));
            }
            Step::Restore(id) => {
                let mut dir = self.next_dir(id, Some(BACKUP));
                let listed = &self.machine(id).configured_ids;
                dir.stored.roster = Some(roster(MAX_ID, listed));
                dir.stored.left_out.extend(self.members.iter().filter(|id| !listed.contains(id)));
                self.restart_as_fault(id, Some(dir));
            }
            Step::Init(id) => {
                self.restart_as_fault(id, Some(self.next_dir(id, Some(INITIAL_STATE))));
            }
        }
    }

    /// Applies the rules on server `id`, as `Identity` does, and returns the handshake with which
    /// it answers.
    fn apply_rules(&mut self, id: u32, trigger: Trigger<'_>) -> Handshake {
        let mut machine = self.machine(id).clone();
        let mut caller = None;
        if let Trigger::Call(handshake) | Trigger::Answer(handshake) = trigger {
            let from = handshake.stored.id;
            let is_reached = matches!(trigger, Trigger::Answer(_));
            machine.pending.insert(from, handshake.clone());
            caller = Some(Caller { id: from, is_connected: false, is_reached });
        }

        let stored = &machine.dir.stored;
        let situation = Situation {
            stored,
            disk: machine.dir.disk(),
            offer: &machine.offer,
            pending: &machine.pending,
            has_waited: true,
            knows_used_cluster: machine.pending.values().any(Handshake::is_from_used_cluster),
            raft_runs: !stored.is_new || stored.members.len() > 1,
            can_start_over: true,
        };
        let decision = decide(situation, caller);
        if let Some(caller) = caller {
            self.check_admission(&machine, caller.id, &decision);
        }
        self.check_advice(id, &decision);

        machine.apply(&decision, caller);
        self.put_machine(machine);
        // The text of a refusal does not matter to the rules.
        let answer = self.handshake(id, decision.ruling.is_err().then(String::new));
        match exit_advice(&decision) {
            Some(Advice::Restart(_)) => self.restart(id, None), // systemd does that
            Some(_) => self.disconnect(id),
            None if decision.starts_over => self.restart(id, None),
            None => {}
        }
        answer
    }

    fn handshake(&self, id: u32, refusal: Option<String>) -> Handshake {
        let Machine { dir, offer, .. } = self.machine(id);
        Handshake { refusal, ..Handshake::new(&dir.stored, dir.disk(), offer) }
    }

    /// Lets server `id` lead if a connected majority has its history, and copies that to the rest.
    fn commit(&mut self, id: u32) {
        let Directory { stored, history } = self.machine(id).dir.clone();
        let connected = self.connected(id);
        let supporters =
            connected.iter().filter(|other| self.machine(**other).dir.history == history);
        // A server that has joined knows no members until it has the log.
        let knows_no_members = history.is_none() && stored.roster.is_some();
        if stored.is_new || knows_no_members || supporters.count() < majority(stored.voters().len())
        {
            return;
        }

        // The first commit of an empty or restored cluster begins a history of its own.
        let history = match history {
            None | Some(BACKUP_HISTORY) => {
                self.last_history += 1;
                self.last_history
            }
            Some(history) => history,
        };
        for other in connected {
            let current =
                self.machine(other).dir.history.filter(|history| *history != BACKUP_HISTORY);
            self.check(current.is_none_or(|current| current == history), "two histories are mixed");
            if current.is_none() {
                self.update_machine(other, |other| other.dir.history = Some(history));
            }
        }
    }

    /// Starts a server again, with another directory or the same one.
    fn restart(&mut self, id: u32, dir: Option<Directory>) {
        let Machine { configured_ids, dir: current, mut original_dir, .. } =
            self.machine(id).clone();
        if dir.is_some() && current.history == Some(OWN_HISTORY) {
            original_dir = Some(current.clone());
        }
        let machine = Machine::start(configured_ids, dir.unwrap_or(current), original_dir);
        self.put_machine(machine);
        self.disconnect(id);
    }

    fn restart_as_fault(&mut self, id: u32, dir: Option<Directory>) {
        self.faults += 1;
        self.restart(id, dir);
    }

    /// A new directory for the next fault, with an id that no other directory in this run has.
    fn next_dir(&self, id: u32, origin: Option<Origin>) -> Directory {
        let dir_id = DIR_IDS_PER_FAULT * u64::from(self.faults + 1) + u64::from(id);
        new_dir(id, &self.machine(id).configured_ids, dir_id, origin)
    }

    /// Closes the connections of a server.
    fn disconnect(&mut self, id: u32) {
        for other in self.ids() {
            if self.machine(other).admitted.contains(&id) {
                self.update_machine(other, |other| other.admitted.retain(|peer| *peer != id));
            }
        }
    }
}
