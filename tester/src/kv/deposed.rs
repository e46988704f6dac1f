//! A scenario in which clients ask a leader that has been replaced and does not know it (§8).
//!
//! ```text
//!   old leader   Put(k, 1) ── cut off ──────────────────────── Get(k)? ── reconnected
//!   majority                          election ── Put(k, 2) ──────────────────────────
//! ```
//!
//! Whatever the old leader answers from its own state is out of date. Random faults rarely expose
//! this, because the request must begin after the majority's write, and before the old leader steps
//! down. The scenario demands only a linearizable history, and uses nothing but clerks, so it
//! accepts any design of the service.

use std::time::Duration;

use kvapi::Version;
use labrpc::LinkFaults;
use labrt::JoinHandle;

use super::harness::{KvHarness, TestClerk};
use crate::cluster::Cluster;
use crate::cluster::client::Client;
use crate::cluster::group::Group;

// A coverage point, which shows that some seeds reach the situation for which the scenario exists.
labrt::marks! {
    enum Mark in "tester" {
        Asked = "a deposed leader is asked while it believes that it leads",
    }
}

/// How long clients keep sending requests to a leader that is merely partitioned. A server might
/// fall back on its own state only after its wait for a majority has timed out, and clerks wait for
/// up to 2 s.
const ASKING_TIME: Duration = Duration::from_millis(2200);

/// The latency of the leader's last calls, so that their replies are in flight for a known time.
const LATENCY: Duration = Duration::from_millis(20);

/// The pause between two requests to the old leader, which makes them arrive in order.
const REQUEST_INTERVAL: Duration = Duration::from_millis(20);

/// Speeds of the old leader's clock, in percent.
const NORMAL_CLOCK_RATE: u32 = 100;
const SLOW_CLOCK_RATE: u32 = 10;
const SUSPENDED_CLOCK_RATE: u32 = 1;

/// What happens to the leader, besides being cut off from the majority.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Absence {
    /// Nothing else happens. A Raft with check-quorum steps down too soon for this case, so use the
    /// paper's rules.
    CutOff,
    /// Its clock runs at a tenth of the true rate, so a lease outlasts the election.
    SlowClock,
    /// It is paused while a Get is in progress. When it continues, it finds new requests next to
    /// the followers' old replies, which no longer prove that it leads.
    Paused,
    /// It is paused and its clock all but stops, so that a lease of any length seems valid.
    Suspended,
}

/// One round of the scenario. A cluster can go through several, if they are all different.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DeposedLeader {
    pub absence: Absence,
    /// Whether the old leader receives the Puts before the Gets. A server might trust its own state
    /// only while it has no uncommitted entries, so the first request is the most likely to expose
    /// the bug.
    pub puts_first: bool,
    /// The servers' limit for their Raft state. If there is one, both leaders take snapshots.
    pub max_raft_state: Option<usize>,
}

/// A request for the minority, whose answer depends on a write of the majority.
struct Question {
    key: String,
    before: KeyBefore,
    call: Call,
    clerk: TestClerk,
}

impl Question {
    /// Starts the call, and lets its clerk reach only this `server` of the group.
    fn ask(&self, harness: &KvHarness, group: &Group, server: usize) -> JoinHandle<()> {
        restrict(harness.cluster(), group, self.clerk.client(), &[server]);
        start_request(harness, &self.clerk, self.key.clone(), self.call)
    }
}

/// The state of a key before the partition.
#[derive(Clone, Copy, PartialEq)]
enum KeyBefore {
    Absent,
    WrittenOnce,
}

#[derive(Clone, Copy)]
enum Call {
    Get,
    Put { version: u64 },
}

impl DeposedLeader {
    /// Deposes the leader of `group`, sends it requests, heals the group and checks the history.
    /// `leads` says whether a server believes that it is the leader. The group must have no faults,
    /// and must serve all keys.
    pub fn run(&self, harness: &KvHarness, group: &Group, leads: impl Fn(usize) -> bool) {
        Mark::declare();

        // Give the present leader the state that will become stale.
        let clerk = harness.make_clerk();
        let questions = self.questions(harness);
        self.fill_log(harness, &clerk);
        prepare_keys(harness, &questions);

        // Cut it off.
        let old_leader = (0..group.n()).find(|&i| leads(i)).unwrap_or(0);
        let (majority, minority) = self.sides(group, old_leader);
        let mut pending_calls = self.commit_and_leave(harness, group, old_leader, &clerk);
        group.partition(&majority, &minority);
        set_latency(group, old_leader, Duration::ZERO);

        // Let the majority elect a successor and change every key.
        let writer = harness.make_clerk();
        restrict(harness.cluster(), group, writer.client(), &majority);
        self.overwrite_keys(harness, &writer, &questions);

        // Ask the minority, which must not answer from its own state.
        let mut clerks = Vec::new();
        for follower in minority.into_iter().filter(|&i| i != old_leader) {
            let question = self.question(harness, "changed", KeyBefore::WrittenOnce, Call::Get);
            pending_calls.push(question.ask(harness, group, follower));
            clerks.push(question.clerk);
        }
        for question in &questions {
            pending_calls.push(question.ask(harness, group, old_leader));
            clerks.push(question.clerk.clone());
            labrt::sleep(REQUEST_INTERVAL);
        }
        self.let_old_leader_answer(group, old_leader, &leads);
        harness.check_porcupine();

        // Once the group has healed, the pending calls return. Read what they have left behind.
        self.heal(group, old_leader, &clerks);
        for call in pending_calls {
            KvHarness::join(call);
        }
        for question in &questions {
            let _ = harness.get(&writer, &question.key);
        }
        harness.check_porcupine();
    }

    /// The majority and the minority of the partition.
    fn sides(&self, group: &Group, old_leader: usize) -> (Vec<usize>, Vec<usize>) {
        match self.absence {
            Absence::CutOff => group.make_partition(old_leader),
            // Isolate the leader alone, because a follower on its side would miss the heartbeats
            // and tell it of a later term.
            _ => ((0..group.n()).filter(|&i| i != old_leader).collect(), vec![old_leader]),
        }
    }

    /// Changes the key of each question through `writer`, which reaches only the majority.
    fn overwrite_keys(&self, harness: &KvHarness, writer: &TestClerk, questions: &[Question]) {
        // The new leader has the old one's last Put, but may not know yet that it is committed.
        let _ = harness.get(writer, &self.key("last"));
        for question in questions {
            write(harness, writer, &question.key, "new");
        }
        self.fill_log(harness, writer);
    }

    /// Resumes the old leader if it is paused, and gives it time to answer wrongly.
    fn let_old_leader_answer(
        &self,
        group: &Group,
        old_leader: usize,
        leads: impl Fn(usize) -> bool,
    ) {
        if matches!(self.absence, Absence::Paused | Absence::Suspended) {
            group.set_clock_rate(old_leader, NORMAL_CLOCK_RATE);
            group.resume(old_leader);
        }
        if leads(old_leader) {
            Mark::Asked.reach();
        }
        labrt::sleep(if self.absence == Absence::CutOff { ASKING_TIME } else { ASKING_TIME / 4 });
    }

    /// Ends the faults of the servers, and lets `clerks` reach all of them again.
    fn heal(&self, group: &Group, old_leader: usize, clerks: &[TestClerk]) {
        if self.absence == Absence::SlowClock {
            // Crash the server, because a sleep that began on its slow clock would outlast the
            // test, and the sleeping task would be reported as leaked.
            group.crash_server(old_leader).expect("only a simulated clock can be slow");
            group.start_server(old_leader);
        }
        group.connect_all();
        for clerk in clerks {
            clerk.client().connect_all();
        }
    }

    /// A key that no other round uses.
    fn key(&self, name: &str) -> String {
        let round = 2 * self.absence as usize + usize::from(self.puts_first);
        format!("{name}{round}")
    }

    /// A question about this round's key `name`, with a new clerk.
    fn question(&self, harness: &KvHarness, name: &str, before: KeyBefore, call: Call) -> Question {
        Question { key: self.key(name), before, call, clerk: harness.make_clerk() }
    }

    /// The requests for the old leader, in their order. The majority writes each key once.
    fn questions(&self, harness: &KvHarness) -> Vec<Question> {
        // The comments say what the old leader would answer from its own state.
        let gets = [
            // The old value.
            ("changed", KeyBefore::WrittenOnce, Call::Get),
            // ErrNoKey.
            ("created", KeyBefore::Absent, Call::Get),
        ];
        let puts = [
            // ErrVersion, although the version is right.
            ("raised", KeyBefore::WrittenOnce, Call::Put { version: 2 }),
            // ErrNoKey.
            ("added", KeyBefore::Absent, Call::Put { version: 1 }),
            // OK, although another Put has used this version.
            ("contested", KeyBefore::WrittenOnce, Call::Put { version: 1 }),
        ];
        let in_order =
            if self.puts_first { puts.iter().chain(&gets) } else { gets.iter().chain(&puts) };

        let mut questions = Vec::new();
        for &(name, before, call) in in_order {
            questions.push(self.question(harness, name, before, call));
        }

        if self.absence == Absence::Paused {
            // When the leader resumes, these requests race with the old replies. There are several,
            // so that at least one is handled first.
            for letter in 'a'..='h' {
                let name = format!("racing-{letter}");
                questions.push(self.question(harness, &name, KeyBefore::Absent, Call::Get));
            }
        }
        questions
    }

    /// Lets the leader commit one last Put, and applies its [`Absence`] before the followers learn
    /// of the commit. Returns the operations that are in progress.
    fn commit_and_leave(
        &self,
        harness: &KvHarness,
        group: &Group,
        old_leader: usize,
        clerk: &TestClerk,
    ) -> Vec<JoinHandle<()>> {
        set_latency(group, old_leader, LATENCY);
        write(harness, clerk, &self.key("last"), "old");

        let mut pending_calls = Vec::new();
        match self.absence {
            Absence::CutOff => {}
            Absence::SlowClock => group.set_clock_rate(old_leader, SLOW_CLOCK_RATE),
            Absence::Paused => {
                pending_calls.push(start_request(harness, clerk, self.key("changed"), Call::Get));
                labrt::sleep(LATENCY * 3 / 2); // the followers have replied
                group.pause(old_leader);
                labrt::sleep(LATENCY); // their replies have arrived
            }
            Absence::Suspended => {
                group.pause(old_leader);
                group.set_clock_rate(old_leader, SUSPENDED_CLOCK_RATE);
            }
        }
        pending_calls
    }

    /// Writes twice as much as the Raft state may hold, so that the servers take snapshots.
    fn fill_log(&self, harness: &KvHarness, clerk: &TestClerk) {
        const WRITES_PER_LIMIT: usize = 4;

        let Some(limit) = self.max_raft_state else { return };
        let key = self.key("filler");
        let value = ".".repeat(limit / WRITES_PER_LIMIT);

        let mut version = version_of(harness, clerk, &key);
        for _ in 0..2 * WRITES_PER_LIMIT {
            version = harness.put_at_least_once(clerk, &key, &value, version);
        }
    }
}

/// Brings the key of each question into its state before the partition, and reads it once.
fn prepare_keys(harness: &KvHarness, questions: &[Question]) {
    for Question { key, before, clerk, .. } in questions {
        if *before == KeyBefore::WrittenOnce {
            write(harness, clerk, key, "old");
        }
        // The clerk now knows the leader, and the leader may remember the answer.
        let _ = harness.get(clerk, key);
    }
}

/// Sets the latency of all calls that server `from` makes.
fn set_latency(group: &Group, from: usize, latency: Duration) {
    let faults = LinkFaults { latency, ..LinkFaults::default() };
    for to in 0..group.n() {
        group.set_link(from, to, faults.clone());
    }
}

/// Reads the version of a key, which is zero if the key is absent.
fn version_of(harness: &KvHarness, clerk: &TestClerk, key: &str) -> Version {
    harness.get(clerk, key).map_or(Version::ZERO, |(_, version)| version)
}

/// Raises the version of a key by one. No other client may write the key at the same time.
fn write(harness: &KvHarness, clerk: &TestClerk, key: &str, value: &str) {
    // The result can be ignored. `ErrMaybe` means that an earlier copy of this Put has succeeded,
    // and the check of the history detects any other error.
    let _ = harness.put(clerk, key, value, version_of(harness, clerk, key));
}

/// Starts a call in a task of its own. Its result is checked later, as part of the history.
fn start_request(
    harness: &KvHarness,
    clerk: &TestClerk,
    key: String,
    call: Call,
) -> JoinHandle<()> {
    let harness = harness.clone();
    let clerk = clerk.clone();
    crate::spawn(move || match call {
        Call::Get => drop(harness.get(&clerk, &key)),
        Call::Put { version } => drop(harness.put(&clerk, &key, "late", Version::new(version))),
    })
}

/// Lets a clerk reach only these servers of `group`, and all servers of the other groups.
pub(super) fn restrict(cluster: &Cluster, group: &Group, client: &Client, servers: &[usize]) {
    let others = cluster.groups().into_iter().filter(|other| other.gid() != group.gid());
    let mut names = group.server_names_of(servers);
    names.extend(others.flat_map(|other| other.server_names()));
    client.disconnect_all();
    client.connect_to(&names);
}
