//! Drives the consensus cores of a scenario. A core does no I/O: it answers each event with
//! [`Effects`], which are carried out here, with a line of output for each.
//!
//! Along the way, two properties of the paper's Figure 3 are checked: no term has two leaders, and
//! all services apply the same entries. A violation panics, so that it can never be recorded as a
//! script's expected output.

use raft_core::consensus::{Effects, Event, Node, Recovery};
use raft_core::types::{Index, ServerId, Snapshot};

use super::{Error, Group};
use crate::server::{Server, fixed_timeout};
use crate::show;

impl Group {
    /// Sends one event to a server, and [carries out](Group::carry_out) the effects.
    pub(super) fn step(&mut self, id: ServerId, event: Event) -> Result<Effects, Error> {
        let Server { now, election_timeout, .. } = *self.server(id);
        let effects = self.node_mut(id)?.step(now, event, &mut fixed_timeout(election_timeout));
        self.carry_out(id, effects)
    }

    /// Saves, sends and applies, in that order. Returns the effects, or empty ones if the server
    /// has crashed while saving.
    pub(super) fn carry_out(&mut self, id: ServerId, effects: Effects) -> Result<Effects, Error> {
        // A copy of the core can be read while the rest of the group changes.
        let node = self.node(id)?.clone();
        node.check_whole_log();
        self.print_transitions(&node, &effects);

        if !effects.save.is_empty() {
            let crash = self.server(id).planned_crash.take();
            let saved = self.server(id).save(&node, effects.save, crash);
            if !saved.is_empty() {
                self.print(&format!("{id} saves {}", saved.join("; ")));
            }
            if crash.is_some() {
                self.crash(id);
                return Ok(Effects::default());
            }
        }

        for call in &effects.messages {
            self.send(id, call.clone());
        }
        if let Some(snapshot) = &effects.install {
            self.install(id, snapshot);
        }
        for index in effects.committed.into_iter().flatten() {
            self.apply(id, &node, index);
        }
        self.check_single_leader(&node);
        Ok(effects)
    }

    /// Prints the start or the end of a recovery, and a new role.
    fn print_transitions(&mut self, node: &Node, effects: &Effects) {
        let id = node.id();
        match effects.recovery {
            None => {}
            Some(Recovery::Begun) => self.print(&format!("{id} may have lost its disk: no votes")),
            Some(Recovery::Ended { last }) => {
                self.print(&format!("{id} is refilled up to {last}, and votes again"));
            }
        }
        if let Some(role) = effects.new_role {
            self.print(&format!("{id} is {} in {}", show::role(role), node.term()));
        }
    }

    /// Replaces the state of a server's service by a leader's snapshot.
    fn install(&mut self, id: ServerId, snapshot: &Snapshot) {
        let state = String::from_utf8_lossy(&snapshot.data).into_owned();
        self.print(&format!(
            "{id} gives the service the snapshot up to {}: {state}",
            snapshot.last
        ));
        self.server(id).applied = snapshot.last.index;
    }

    /// Hands a committed entry to a server's service.
    fn apply(&mut self, id: ServerId, node: &Node, index: Index) {
        let entry = node.entry(index).expect("a committed entry is not in the log").clone();
        let command = show::command(&entry.command);
        self.print(&format!("{id} applies {index}@{}: {command}", entry.term));

        let server = self.server(id);
        assert_eq!(server.applied.next(), index, "{id} applies in index order");
        server.applied = index;

        // State Machine Safety (Figure 3).
        let first = self.applied.entry(index).or_insert_with(|| entry.clone());
        assert_eq!(*first, entry, "{id} applies another entry at {index} than others did");
    }

    /// Election Safety (Figure 3).
    fn check_single_leader(&mut self, node: &Node) {
        if node.is_leader() {
            let leader = *self.leaders.entry(node.term()).or_insert(node.id());
            assert_eq!(leader, node.id(), "two leaders in {}", node.term());
        }
    }
}
