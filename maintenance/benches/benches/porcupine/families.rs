//! Generates inputs for the benchmarks of the linearizability checker. A small event simulation,
//! [`play`], lets clients use a correct key/value store and records their history. There are two
//! stores, [`versioned`] and [`append`], and a history of the first can be given one violation.
//!
//! Each operation takes effect at a random instant between call and return. Clients of the
//! versioned store behave like the course's clients. They put with the version that they know; if
//! the put is rejected, they get the present version and try again; then they use another key. So
//! if there is only one key, most clients want to write the same version most of the time.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use std::sync::Arc;

use porcupine::models::append_kv;
use porcupine::models::versioned_kv::{Input, Output};
use porcupine::{Operation, Returned};
use rand::{RngExt, SeedableRng};
use rand_xoshiro::Xoshiro256PlusPlus;

/// The clients make their first calls within this time.
const MAX_START_NANOS: u64 = 1_000_000;

/// The limit for a client's pause between an answer and its next call.
const MAX_PAUSE_NANOS: u64 = 100_000;

/// A violation of linearizability that can be planted in a history.
#[derive(Clone, Copy)]
pub(crate) enum Violation {
    /// A get in the middle of the history returns a value that was overwritten before its call.
    Stale,
    /// A rejected put in the middle of the history claims to have taken effect.
    Lost,
    /// From the middle on, an old put has taken effect for a second time.
    Duplicate,
}

/// The parameters from which a history is generated.
#[derive(Clone, Copy)]
pub(crate) struct Family {
    pub(crate) clients: usize,
    pub(crate) keys: usize,
    pub(crate) operations: usize,
    /// The share of puts that answer `ErrMaybe`, which leaves open whether they took effect.
    pub(crate) maybe_share: f64,
    pub(crate) violation: Option<Violation>,
    pub(crate) seed: u64,
}

impl Default for Family {
    fn default() -> Self {
        Family { clients: 20, keys: 1, operations: 500, maybe_share: 0.0, violation: None, seed: 1 }
    }
}

/// The next event of a client: it makes a call, its operation takes effect, or it gets the answer.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
    Call,
    Effect,
    Return,
}

/// A store and its clients, which record a history. Clients are numbered from 0, and have at most
/// one open operation each. Times are in nanoseconds.
trait Workload {
    /// Begins an operation. Returns its duration as a multiple of the usual one.
    fn call(&mut self, client_id: usize, now: u64, rng: &mut Xoshiro256PlusPlus) -> f64;
    /// Executes the client's operation, which decides its output.
    fn take_effect(&mut self, client_id: usize, now: u64);
    /// Returns that output to the client.
    fn finish(&mut self, client_id: usize, now: u64);
}

/// Plays the events of all clients in the order of time.
fn play(family: &Family, workload: &mut impl Workload) {
    let mut rng = Xoshiro256PlusPlus::seed_from_u64(family.seed);
    // The future events as (time, stage, client). `Reverse` puts the earliest on top.
    let mut agenda = BinaryHeap::new();
    for client in 0..family.clients {
        agenda.push(Reverse((rng.random_range(0..MAX_START_NANOS), Stage::Call, client)));
    }

    let mut calls_left = family.operations;
    while let Some(Reverse((now, stage, client))) = agenda.pop() {
        match stage {
            Stage::Call if calls_left == 0 => {}
            Stage::Call => {
                calls_left -= 1;
                let slowdown = workload.call(client, now, &mut rng);
                let return_time = now + (usual_duration_nanos(&mut rng) * slowdown) as u64;
                let effect_time = rng.random_range(now + 1..return_time);
                agenda.push(Reverse((effect_time, Stage::Effect, client)));
                agenda.push(Reverse((return_time, Stage::Return, client)));
            }
            Stage::Effect => workload.take_effect(client, now),
            Stage::Return => {
                workload.finish(client, now);
                let pause = rng.random_range(1..MAX_PAUSE_NANOS);
                agenda.push(Reverse((now + pause, Stage::Call, client)));
            }
        }
    }
}

/// Draws the duration of an operation, from 0.3 to 1.7 ms. Squaring makes short ones more likely.
fn usual_duration_nanos(rng: &mut Xoshiro256PlusPlus) -> f64 {
    1e6 * (0.3 + 1.4 * rng.random::<f64>().powi(2))
}

fn key_names(family: &Family) -> Vec<Arc<str>> {
    (0..family.keys).map(|key| format!("k{key}").into()).collect()
}

/// One client of the versioned store. It alternates between puts and gets.
#[derive(Clone, Default)]
struct Client {
    /// The version of each key that it has last read.
    versions: BTreeMap<usize, u64>,
    /// The key that it is trying to write.
    key: Option<usize>,
    is_reading: bool,
    /// Whether its last put was not rejected, so that it moves on after the next get.
    is_done_with_key: bool,
    /// The number of its puts, which makes their values unique.
    puts: u32,
    /// The position of its open operation in the history.
    open_position: usize,
    /// Whether that operation will answer `ErrMaybe`.
    loses_reply: bool,
}

/// What the store has for one key. Version 0 means that the key does not exist.
#[derive(Clone, Default)]
struct Stored {
    value: Arc<str>,
    version: u64,
}

impl Stored {
    fn write(&mut self, value: &Arc<str>) {
        self.value = Arc::clone(value);
        self.version += 1;
    }
}

/// A store in which a put succeeds only if it names the key's present version, and its clients.
/// Keys are numbers, which index both `keys` and `store`.
struct VersionedWorkload {
    family: Family,
    keys: Vec<Arc<str>>,
    store: Vec<Stored>,
    clients: Vec<Client>,
    history: Vec<Operation<Input, Output>>,
    /// The values that were written to the first key, so that one can be repeated.
    applied: Vec<Arc<str>>,
    /// Whether a put is still to be repeated.
    owes_duplicate: bool,
}

impl VersionedWorkload {
    /// Plants the duplicate once the history is half done, and has enough old puts to choose from.
    fn maybe_repeat_put(&mut self) {
        const AGE_IN_PUTS: usize = 10;
        let is_past_middle = self.history.len() > self.family.operations / 2;
        if self.owes_duplicate && is_past_middle && self.applied.len() > 2 * AGE_IN_PUTS {
            self.owes_duplicate = false;
            self.store[0].write(&self.applied[self.applied.len() - AGE_IN_PUTS]);
        }
    }
}

impl Workload for VersionedWorkload {
    fn call(&mut self, client_id: usize, now: u64, rng: &mut Xoshiro256PlusPlus) -> f64 {
        let client = &mut self.clients[client_id];
        let key = *client.key.get_or_insert_with(|| rng.random_range(0..self.family.keys));
        client.open_position = self.history.len();
        client.loses_reply = !client.is_reading && rng.random_bool(self.family.maybe_share);

        let input = if client.is_reading {
            Input::Get { key: self.keys[key].clone() }
        } else {
            client.puts += 1;
            let version = client.versions.get(&key).copied().unwrap_or(0);
            let value = format!("c{client_id}.{}", client.puts).into();
            Input::Put { key: self.keys[key].clone(), value, version }
        };
        self.history.push(Operation::pending(client_id as i64, now, input));

        // `ErrMaybe` comes only after a retry, so such a put takes longer.
        if client.loses_reply { 4.0 } else { 1.0 }
    }

    fn take_effect(&mut self, client_id: usize, now: u64) {
        let client = &self.clients[client_id];
        let key = client.key.expect("it called");
        let stored = &mut self.store[key];
        let operation = &mut self.history[client.open_position];

        let result = match &operation.input {
            Input::Get { .. } if stored.version == 0 => Output::NoKey,
            Input::Get { .. } => {
                Output::Value { value: stored.value.clone(), version: stored.version }
            }
            Input::Put { version, .. } if *version != stored.version => Output::Version,
            Input::Put { value, .. } => {
                stored.write(value);
                if key == 0 {
                    self.applied.push(value.clone());
                }
                Output::Done
            }
        };
        let output = if client.loses_reply { Output::Maybe } else { result };
        operation.returned = Some(Returned { time: now, output });

        self.maybe_repeat_put();
    }

    fn finish(&mut self, client_id: usize, now: u64) {
        let client = &mut self.clients[client_id];
        let key = client.key.expect("it called");
        let returned =
            self.history[client.open_position].returned.as_mut().expect("it took effect");
        returned.time = now;

        match &returned.output {
            Output::Value { version, .. } => {
                client.versions.insert(key, *version);
            }
            Output::NoKey => {}
            put_result => client.is_done_with_key = *put_result != Output::Version,
        }
        if client.is_reading && client.is_done_with_key {
            client.is_done_with_key = false;
            client.key = None;
        }
        client.is_reading = !client.is_reading;
    }
}

/// A history of the versioned store, with the family's violation if it has one.
pub(crate) fn versioned(family: &Family) -> Vec<Operation<Input, Output>> {
    let mut workload = VersionedWorkload {
        family: *family,
        keys: key_names(family),
        store: vec![Stored::default(); family.keys],
        clients: vec![Client::default(); family.clients],
        history: Vec::with_capacity(family.operations),
        applied: Vec::new(),
        owes_duplicate: matches!(family.violation, Some(Violation::Duplicate)),
    };
    play(family, &mut workload);
    let mut history = workload.history;
    assert!(history.iter().all(|operation| operation.returned.is_some()));

    let middle = family.operations / 2;
    match family.violation {
        Some(Violation::Stale) => make_get_stale(&mut history, middle),
        Some(Violation::Lost) => acknowledge_rejected_put(&mut history[middle..]),
        // A duplicate changes the store, so it was planted during the simulation.
        Some(Violation::Duplicate) | None => {}
    }
    history
}

/// Changes the answer of the first rejected put to success, so that its write seems to be lost.
fn acknowledge_rejected_put(history: &mut [Operation<Input, Output>]) {
    let rejected = history
        .iter_mut()
        .filter_map(|operation| operation.returned.as_mut())
        .find(|returned| returned.output == Output::Version);
    rejected.expect("a refused put").output = Output::Done;
}

/// Uses the answer of an early get for the next get after the middle.
fn make_get_stale(history: &mut [Operation<Input, Output>], middle: usize) {
    let value_at =
        |position: &usize| matches!(history[*position].output(), Some(Output::Value { .. }));
    let get = (middle..history.len()).find(value_at).expect("a get");
    let old = (middle / 4..middle / 2).rev().find(value_at).expect("an older get");
    let output = history[old].output().cloned().expect("it has a value");
    history[get].returned.as_mut().expect("it returned").output = output;
}

/// Clients that get, append and put at random, in the ratio 50 : 45 : 5.
struct AppendWorkload {
    keys: Vec<Arc<str>>,
    store: BTreeMap<Arc<str>, String>,
    /// For each client, the position of its open operation in the history.
    open_position: Vec<usize>,
    history: Vec<Operation<append_kv::Input, append_kv::Output>>,
}

impl Workload for AppendWorkload {
    fn call(&mut self, client_id: usize, now: u64, rng: &mut Xoshiro256PlusPlus) -> f64 {
        self.open_position[client_id] = self.history.len();
        let key = self.keys[rng.random_range(0..self.keys.len())].clone();
        let value = || format!("{client_id}.{};", self.history.len()).into();
        let input = match rng.random_range(0..100) {
            0..50 => append_kv::Input::Get { key },
            50..95 => append_kv::Input::Append { key, value: value() },
            _ => append_kv::Input::Put { key, value: value() },
        };
        self.history.push(Operation::pending(client_id as i64, now, input));
        1.0
    }

    fn take_effect(&mut self, client_id: usize, now: u64) {
        let operation = &mut self.history[self.open_position[client_id]];
        let output = match &operation.input {
            append_kv::Input::Get { key } => {
                append_kv::Output::Value(self.store.get(key).map_or("", String::as_str).into())
            }
            append_kv::Input::Put { key, value } => {
                self.store.insert(key.clone(), value.to_string());
                append_kv::Output::Done
            }
            append_kv::Input::Append { key, value } => {
                self.store.entry(key.clone()).or_default().push_str(value);
                append_kv::Output::Done
            }
        };
        operation.returned = Some(Returned { time: now, output });
    }

    fn finish(&mut self, client_id: usize, now: u64) {
        self.history[self.open_position[client_id]]
            .returned
            .as_mut()
            .expect("it took effect")
            .time = now;
    }
}

/// A history of the store with appends, which never has a violation.
pub(crate) fn append(family: &Family) -> Vec<Operation<append_kv::Input, append_kv::Output>> {
    let mut workload = AppendWorkload {
        keys: key_names(family),
        store: BTreeMap::new(),
        open_position: vec![0; family.clients],
        history: Vec::with_capacity(family.operations),
    };
    play(family, &mut workload);
    workload.history
}
