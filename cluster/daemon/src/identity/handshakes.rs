//! Exchanges handshakes with peers, and carries out what the [`rules`] decide about them.
//!
//! Before two servers exchange any RPC, each sends the other a *handshake* with its `identity.json`
//! ([`Stored`]), so that a server with the wrong data directory can be refused. The crate `wire`
//! drives this through the trait [`Introduction`]:
//!
//! ```text
//!   caller: facts ──▶ callee: judge, facts ──▶ caller: judge_answer
//! ```
//! The rules are a pure function, so this file keeps their input ([`HandshakeState`]), and saves
//! their output. It takes the locks of [`Identity`] in this order: `file` (`identity.json` on the
//! disk), `stored` (its current content in memory), and `handshakes`.
//!
//! A directory is *new* until it belongs to a cluster, and the *founders* of a cluster are the
//! directories that bootstrapped it. An *epoch* is a version of a directory.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

use labrt::{Instant, MutexGuard};
use wire::{Introduction, Verdict};

use super::disk::DiskSummary;
use super::rules::{self, Caller, Handshake, Objection, Ruling, Situation};
use super::stored::{Founders, Stored};
use super::{CONTACT_WINDOW, EPOCH_INTERVAL, Identity, SavedFile};
use crate::advice::Advice;

/// How long the handshake of a refused server is remembered. A running server keeps sending new
/// ones.
pub(super) const HANDSHAKE_LIFETIME: Duration = Duration::from_secs(5);

/// What this process has learned from handshakes. None of it is saved.
pub(super) struct HandshakeState {
    /// The latest handshake of each server that has recently called but was not admitted, by id.
    pending: BTreeMap<u32, Handshake>,
    /// When each of these handshakes arrived.
    arrived_at: BTreeMap<u32, Instant>,
    /// The handshake with which each peer was last admitted.
    pub(super) admitted: BTreeMap<u32, Handshake>,
    /// Whether a server with data has called since the start. Unlike `pending`, this never expires.
    has_seen_data: bool,
    /// Whether a cluster that may have executed requests has called or answered since the start.
    pub(super) knows_used_cluster: bool,
    /// The founders with which this server proposes to bootstrap. Empty if it makes no offer.
    offer: Founders,
    /// The time by which every running server will have called this one ([`CONTACT_WINDOW`]).
    pub(super) waits_until: Instant,
    /// Whether Raft has started.
    pub(super) raft_runs: bool,
    /// Whether a bootstrap has failed, and [`Identity::start_over_if_due`] has yet to undo it.
    pub(super) must_start_over: bool,
    /// After starting over, this server joins no cluster until this time. By then the others of the
    /// failed bootstrap have given it up too, so that they do not keep drawing each other back in.
    pub(super) quiet_until: Instant,
    /// Why this server must exit.
    pub(super) exit_reason: Option<Objection>,
}

impl HandshakeState {
    /// The state of a server that has just started.
    pub(super) fn new() -> HandshakeState {
        HandshakeState {
            pending: BTreeMap::new(),
            arrived_at: BTreeMap::new(),
            admitted: BTreeMap::new(),
            has_seen_data: false,
            knows_used_cluster: false,
            offer: Founders::new(),
            waits_until: labrt::now() + CONTACT_WINDOW,
            raft_runs: false,
            must_start_over: false,
            quiet_until: labrt::now(),
            exit_reason: None,
        }
    }

    fn forget_expired(&mut self) {
        self.arrived_at.retain(|_, time| time.elapsed() < HANDSHAKE_LIFETIME);
        self.pending.retain(|id, _| self.arrived_at.contains_key(id));
    }

    /// Adds a handshake to the pending ones, and notes whether its id is already in use.
    fn receive(&mut self, caller: Caller, mut handshake: Handshake, now: Instant) {
        let admitted = self.admitted.get(&caller.id);
        let is_other_process = admitted.is_some_and(|last| last.process != handshake.process);
        handshake.is_duplicate = caller.is_connected;
        handshake.is_rival = caller.is_connected && is_other_process;

        self.arrived_at.insert(caller.id, now);
        self.pending.insert(caller.id, later_handshake(handshake, admitted));
    }

    /// Remembers if a server with data has called. Its cluster exists even if it goes down again.
    fn note_peers_with_data(&mut self, disk: DiskSummary, now: Instant) {
        let sees_data = self.pending.values().any(|peer| peer.has_data);
        if sees_data && !self.has_seen_data && !disk.has_data {
            // That server may have just started, with an outdated list of voters. Advise nothing
            // until the others have had time to call, and to elect a leader.
            self.waits_until = now + CONTACT_WINDOW;
        }
        self.has_seen_data |= sees_data;
        self.knows_used_cluster |= self.pending.values().any(Handshake::is_from_used_cluster);
    }

    /// Remembers that the caller was admitted, or that this server must exit. The handshake of a
    /// refused caller stays pending.
    fn record_ruling(&mut self, ruling: &Ruling, caller: Option<Caller>) {
        match (ruling, caller) {
            (Ok(()), Some(caller)) => {
                if let Some(handshake) = self.pending.remove(&caller.id) {
                    self.admitted.insert(caller.id, handshake);
                }
            }
            (Err(objection), _) if objection.must_exit => {
                self.exit_reason = Some(objection.clone());
            }
            _ => {}
        }
    }
}

/// Returns the later of two handshakes from one process. Each pair of servers has two connections,
/// so handshakes can be reordered, and the earlier one would then look like a stale or new
/// directory.
fn later_handshake(handshake: Handshake, admitted: Option<&Handshake>) -> Handshake {
    let Some(admitted) = admitted else { return handshake };
    let is_same_process = handshake.process.is_some() && handshake.process == admitted.process;
    let was_overtaken =
        handshake.stored.is_new || admitted.stored.epoch.is_after(&handshake.stored.epoch);
    if is_same_process && was_overtaken {
        // Keep the refusal of this handshake: it applies to this connection, on which the other
        // server then serves nothing.
        Handshake { refusal: handshake.refusal, ..admitted.clone() }
    } else {
        handshake
    }
}

impl Identity {
    /// What a new server is waiting for, with advice. `None` once it belongs to a cluster.
    pub(crate) fn waits_for(&self) -> Option<Objection> {
        self.decide_and_save(None).err()
    }

    /// Records that a cluster with data has answered, so that this server bootstraps no second one.
    pub(crate) fn note_used_cluster(&self) {
        self.handshakes.lock().knows_used_cluster = true;
    }

    /// Parses a peer's handshake, and decides whether to admit that peer.
    fn judge_handshake(&self, caller: Caller, handshake: &[u8]) -> Verdict {
        let handshake: Handshake = match serde_json::from_slice(handshake) {
            Ok(handshake) => handshake,
            Err(problem) => {
                return Verdict::Refused(format!(
                    "cannot read the handshake of server {}: {problem}",
                    caller.id
                ));
            }
        };

        let address = handshake.address.clone();
        match self.decide_and_save(Some((caller, handshake))) {
            Ok(()) => Verdict::Fits { address },
            Err(objection) if objection.must_exit => Verdict::Unfit(objection.give()),
            Err(objection) => Verdict::Refused(objection.give()),
        }
    }

    /// Applies the rules, to a peer's handshake if there is one, and saves the result.
    fn decide_and_save(&self, call: Option<(Caller, Handshake)>) -> Ruling {
        let before = self.stored.lock().clone();
        let file = if before.is_new { Some(self.file.lock()) } else { None };
        let ruling = self.apply_rules(call, file);
        if self.stored.lock().must_be_saved_now(&before) {
            self.save();
        }
        ruling
    }

    /// Applies the rules to the state in memory. `file` must be locked if the directory is new,
    /// because joining a cluster is saved here.
    fn apply_rules(
        &self,
        call: Option<(Caller, Handshake)>,
        file: Option<MutexGuard<'_, SavedFile>>,
    ) -> Ruling {
        let mut stored = self.stored.lock();
        let now = labrt::now();
        let state = &mut *self.handshakes.lock();
        if let Some(objection) = &state.exit_reason {
            return Err(objection.clone());
        }

        // Bring the input of the rules up to date.
        state.forget_expired();
        let caller = call.as_ref().map(|(caller, _)| *caller);
        let is_new_stranger = caller.is_some_and(|Caller { id, .. }| {
            !stored.members.contains(&id) && !state.pending.contains_key(&id)
        });
        if let Some((caller, handshake)) = call {
            state.receive(caller, handshake, now);
        }
        let disk = DiskSummary::of(&self.persister);
        state.note_peers_with_data(disk, now);
        if state.must_start_over || now < state.quiet_until {
            return Err(Objection::starting_over(stored.id));
        }

        let decision = rules::decide(self.situation(&stored, state, disk, now), caller);

        // The crate `wire` logs only why it refuses a member.
        if let Err(objection @ Objection { advice: Advice::Choose(..), .. }) = &decision.ruling
            && is_new_stranger
        {
            log::warn!(target: "server", "{objection}");
        }

        // Carry the decision out. If the new cluster cannot be saved, none of it takes effect.
        let has_joined = stored.is_new && !decision.stored.is_new;
        if let Some(mut file) = file.filter(|_| has_joined) {
            self.save_cluster(&decision.stored, &mut file)?;
        }
        let has_news = has_joined || decision.offer != state.offer || decision.calls_back;
        self.unannounced.admission_change.fetch_or(has_news, Ordering::AcqRel);

        *stored = decision.stored;
        state.offer = decision.offer;
        state.must_start_over = decision.starts_over;
        state.record_ruling(&decision.ruling, caller);
        decision.ruling
    }

    /// Collects everything that the rules need to know about this server.
    fn situation<'a>(
        &self,
        stored: &'a Stored,
        state: &'a HandshakeState,
        disk: DiskSummary,
        now: Instant,
    ) -> Situation<'a> {
        Situation {
            stored,
            disk,
            offer: &state.offer,
            pending: &state.pending,
            has_waited: now >= state.waits_until,
            knows_used_cluster: state.knows_used_cluster,
            raft_runs: state.raft_runs,
            can_start_over: self.can_start_over.load(Ordering::Relaxed),
        }
    }

    /// Writes the file of a directory that has just joined a cluster. This cannot wait, because the
    /// file must record the cluster before Raft saves anything.
    fn save_cluster(&self, stored: &Stored, file: &mut SavedFile) -> Ruling {
        stored.write(&self.directory).map_err(|problem| {
            Objection::new(format!("{problem:#}"), Advice::MakeRoom(vec![stored.id]))
        })?;
        file.content.clone_from(stored);
        Ok(())
    }
}

impl Introduction for Identity {
    /// Encodes this server's handshake, which is the same for every peer apart from `refusal`.
    fn facts(&self, _peer: u32, refusal: Option<&str>) -> Vec<u8> {
        let stored = self.stored.lock();
        let disk = DiskSummary::of(&self.persister);
        let mut handshake = Handshake::new(&stored, disk, &self.handshakes.lock().offer);
        handshake.address.clone_from(&self.address);
        handshake.refusal = refusal.map(str::to_owned);
        handshake.process = Some(self.process_id());
        serde_json::to_vec(&handshake).unwrap_or_default()
    }

    /// Judges a peer that has called this server. `is_connected` tells whether its id is in use.
    fn judge(&self, from: u32, handshake: &[u8], is_connected: bool) -> Verdict {
        self.judge_handshake(Caller { id: from, is_connected, is_reached: false }, handshake)
    }

    /// Judges a peer that this server has called, and that therefore has the address of its id.
    fn judge_answer(&self, from: u32, handshake: &[u8]) -> Verdict {
        self.judge_handshake(Caller { id: from, is_connected: false, is_reached: true }, handshake)
    }

    /// Whether connected peers need a new handshake. `wire` asks periodically, so this is also
    /// where the epoch is renewed and routine changes are saved.
    fn has_changed(&self) -> bool {
        let is_due = self.last_renewal.lock().time.elapsed() >= EPOCH_INTERVAL;
        let is_renewed = is_due && self.renew_epoch();
        self.save(); // writes nothing after a renewal, which has saved everything
        self.unannounced.term_or_move.swap(false, Ordering::AcqRel) || is_renewed
    }

    /// Whether a refused handshake is worth repeating now. Asking resets the flag.
    fn has_news(&self) -> bool {
        self.unannounced.admission_change.swap(false, Ordering::AcqRel)
    }
}
