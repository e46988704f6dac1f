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
    /// Whether the key exists before the partition.
    exists: bool,
    /// The version of a Put; `None` for a Get.
    version: Option<Version>,
    clerk: TestClerk,
}

impl DeposedLeader {
    /// Deposes the leader of `group`, sends it requests, heals the group and checks the history.
    /// `leads` says whether a server believes that it is the leader. The group must have no faults,
    /// and must serve all keys.
    pub fn run(&self, h: &KvHarness, group: &Group, leads: impl Fn(usize) -> bool) {
        Mark::declare();
        let (clerk, questions) = (h.make_clerk(), self.questions(h));
        self.fill_log(h, &clerk);
        for Question { key, exists, clerk, .. } in &questions {
            if *exists {
                write(h, clerk, key, "old");
            }
            // The clerk now knows the leader, and the leader may remember the answer.
            let _ = h.get(clerk, key);
        }
        let old = (0..group.n()).find(|&i| leads(i)).unwrap_or(0);
        let (majority, minority) = match self.absence {
            Absence::CutOff => group.make_partition(old),
            // Isolate the leader alone, because a follower on its side would miss the heartbeats
            // and tell it of a later term.
            _ => ((0..group.n()).filter(|&i| i != old).collect(), vec![old]),
        };
        let mut waiting = self.leave(h, group, old, &clerk);
        group.partition(&majority, &minority);
        set_latency(group, old, Duration::ZERO);

        let writer = h.make_clerk();
        restrict(h.cluster(), group, writer.client(), &majority);
        // The new leader has this Put in its log, but may not know yet that it is committed.
        let _ = h.get(&writer, &self.key("last"));
        questions.iter().for_each(|question| write(h, &writer, &question.key, "new"));
        self.fill_log(h, &writer);

        let mut clerks = Vec::new();
        for follower in minority.into_iter().filter(|&i| i != old) {
            let clerk = h.make_clerk();
            restrict(h.cluster(), group, clerk.client(), &[follower]);
            waiting.push(ask(h, &clerk, self.key("changed"), None));
            clerks.push(clerk);
        }
        for Question { key, version, clerk, .. } in &questions {
            restrict(h.cluster(), group, clerk.client(), &[old]);
            waiting.push(ask(h, clerk, key.clone(), *version));
            clerks.push(clerk.clone());
            labrt::sleep(Duration::from_millis(20)); // so that they arrive in this order
        }
        if matches!(self.absence, Absence::Paused | Absence::Suspended) {
            group.set_clock_rate(old, 100);
            group.resume(old);
        }
        if leads(old) {
            Mark::Asked.reach();
        }
        labrt::sleep(if self.absence == Absence::CutOff { ASKING_TIME } else { ASKING_TIME / 4 });
        h.check_porcupine();

        if self.absence == Absence::SlowClock {
            // Crash the server, because a sleep that began on its slow clock would outlast the
            // test, and the sleeping task would be reported as leaked.
            group.crash_server(old).expect("only a simulated clock can be slow");
            group.start_server(old);
        }
        group.connect_all();
        clerks.iter().for_each(|clerk| clerk.client().connect_all());
        waiting.into_iter().for_each(KvHarness::join);
        questions.iter().for_each(|question| drop(h.get(&writer, &question.key)));
        h.check_porcupine();
    }

    /// A key that no other round uses.
    fn key(&self, name: &str) -> String {
        format!("{name}{}", 2 * self.absence as usize + usize::from(self.puts_first))
    }

    /// The requests for the old leader, in their order. The majority writes each key once.
    fn questions(&self, h: &KvHarness) -> Vec<Question> {
        let mut all = [
            // The comments say what the old leader would answer from its own state.
            ("changed", true, None),      // the old value
            ("created", false, None),     // ErrNoKey
            ("raised", true, Some(2)),    // ErrVersion, although the version is right
            ("added", false, Some(1)),    // ErrNoKey
            ("contested", true, Some(1)), // Ok, although another Put has used this version
        ];
        if self.puts_first {
            all.rotate_left(2);
        }
        let mut all =
            all.map(|(name, exists, version)| (name.to_owned(), exists, version)).to_vec();
        if self.absence == Absence::Paused {
            // When the leader resumes, these requests race with the old replies. There are several,
            // so that at least one is handled first.
            all.extend(('a'..='h').map(|letter| (format!("racing-{letter}"), false, None)));
        }
        let question = |(name, exists, version): (String, bool, Option<u64>)| Question {
            key: self.key(&name),
            exists,
            version: version.map(Version::new),
            clerk: h.make_clerk(),
        };
        all.into_iter().map(question).collect()
    }

    /// Lets the leader commit one last Put, and applies its [`Absence`] before the followers learn
    /// of the commit. Returns the operations that are in progress.
    fn leave(
        &self,
        h: &KvHarness,
        group: &Group,
        old: usize,
        clerk: &TestClerk,
    ) -> Vec<JoinHandle<()>> {
        set_latency(group, old, LATENCY);
        write(h, clerk, &self.key("last"), "old");
        let mut waiting = Vec::new();
        match self.absence {
            Absence::CutOff => {}
            Absence::SlowClock => group.set_clock_rate(old, 10),
            Absence::Paused => {
                waiting.push(ask(h, clerk, self.key("changed"), None));
                labrt::sleep(LATENCY * 3 / 2); // the followers have replied
                group.pause(old);
                labrt::sleep(LATENCY); // their replies have arrived
            }
            Absence::Suspended => {
                group.pause(old);
                group.set_clock_rate(old, 1);
            }
        }
        waiting
    }

    /// Writes twice as much as the Raft state may hold, so that the servers take snapshots.
    fn fill_log(&self, h: &KvHarness, clerk: &TestClerk) {
        let Some(limit) = self.max_raft_state else { return };
        let (key, value) = (self.key("filler"), ".".repeat(limit / 4));
        let mut version = version_of(h, clerk, &key);
        for _ in 0..8 {
            version = h.put_at_least_once(clerk, &key, &value, version);
        }
    }
}

fn set_latency(group: &Group, from: usize, latency: Duration) {
    let faults = LinkFaults { latency, ..LinkFaults::default() };
    (0..group.n()).for_each(|to| group.set_link(from, to, faults.clone()));
}

fn version_of(h: &KvHarness, clerk: &TestClerk, key: &str) -> Version {
    h.get(clerk, key).map_or(Version::ZERO, |(_, version)| version)
}

/// Raises the version of a key by one. No other client may write the key at the same time.
fn write(h: &KvHarness, clerk: &TestClerk, key: &str, value: &str) {
    // The result can be ignored. `ErrMaybe` means that an earlier copy of this Put has succeeded,
    // and the check of the history detects any other error.
    let _ = h.put(clerk, key, value, version_of(h, clerk, key));
}

/// Starts a Get, or a Put with this version. Its result is checked later, as part of the history.
fn ask(h: &KvHarness, clerk: &TestClerk, key: String, version: Option<Version>) -> JoinHandle<()> {
    let (h, clerk) = (h.clone(), clerk.clone());
    crate::spawn(move || match version {
        None => drop(h.get(&clerk, &key)),
        Some(version) => drop(h.put(&clerk, &key, "late", version)),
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
