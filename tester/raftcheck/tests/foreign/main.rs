//! Tests the checker on a *foreign* Raft, which shares no code with ours (`course.rs`). Most tests
//! plant a `Flaw` in it, choose how much it `Shows` to the checker, and expect the report to name
//! the broken invariant.

#![forbid(unsafe_code)]
#![allow(unreachable_pub, reason = "the parts of one test binary")]

mod course;

use std::sync::Arc;
use std::time::Duration;

use course::{Apply, Flaw, Raft, Shows};
use raftcheck::{Checker, Server};
use runner::{Judgement, Settings, TestId, TestOptions};
use tester::{Cluster, ClusterOptions, ServerSetup, hosted};

const SERVERS: usize = 3;

/// How often the test asks each server for its term and role.
const POLL_MS: u64 = 5;

/// The checker's name for the group to which the servers themselves report.
const INSIDE: &str = "group 0";
/// Its name for the group to which the test reports what it sees of them.
const OUTSIDE: &str = "from outside";

/// A cluster of foreign servers.
struct ForeignCluster {
    cluster: Cluster,
    rafts: Arc<labrt::Mutex<Vec<Option<Raft>>>>,
    /// The checker's handles for the servers of the group [`OUTSIDE`].
    outside: Vec<Server>,
}

impl ForeignCluster {
    fn start(shows: Shows, flaw: Flaw) -> ForeignCluster {
        let rafts = Arc::new(labrt::Mutex::new(vec![None; SERVERS]));
        let checker = Checker::of_run().expect("these tests are simulated");
        let group = checker.add_group(OUTSIDE, SERVERS);
        let outside: Vec<Server> = (0..SERVERS).map(|me| checker.life(group, me)).collect();

        let cluster = Cluster::new(ClusterOptions::new(SERVERS), {
            let rafts = Arc::clone(&rafts);
            let outside = outside.clone();
            move |ServerSetup { peers, me, persister, .. }| {
                let check = outside[me].clone();
                let apply: Apply =
                    Arc::new(move |index, command| check.applied(index, raftcheck::hash(command)));
                let raft = Raft::start(peers, me, persister, apply, shows, flaw);
                rafts.lock()[me] = Some(raft.clone());
                vec![hosted([raft.service()], move || raft.kill())]
            }
        });
        ForeignCluster { cluster, rafts, outside }
    }

    /// For this long, checks the state that every server reports.
    fn watch_for_ms(&self, millis: u64) {
        for _ in 0..millis / POLL_MS {
            labrt::sleep(Duration::from_millis(POLL_MS));
            let rafts = self.rafts.lock().clone();
            for (raft, outside) in rafts.iter().flatten().zip(&self.outside) {
                let (term, leads) = raft.state();
                outside.reports(term, leads);
            }
        }
    }

    /// Proposes a command at a server that claims to lead, if there is one within half a second.
    fn propose(&self, command: &str) {
        for _ in 0..50 {
            self.watch_for_ms(10);
            let rafts = self.rafts.lock().clone();
            if rafts.iter().flatten().any(|raft| raft.propose(command.as_bytes())) {
                return;
            }
        }
    }

    /// Disconnects and reconnects a random server in each round, and proposes commands meanwhile.
    /// If that server is the leader, it may get entries that no other server has. All commands
    /// begin with `name`, so that those of different clusters differ.
    fn propose_under_partitions(&self, name: &str) {
        let group = self.cluster.group(0);
        for round in 0..6 {
            self.propose(&format!("{name} {round} a"));
            self.watch_for_ms(120); // two heartbeats, which commit it

            let isolated = labrt::random_range(0..SERVERS);
            group.disconnect_all(isolated);
            self.propose(&format!("{name} {round} b"));
            self.watch_for_ms(400); // longer than any election timeout
            self.propose(&format!("{name} {round} c"));
            self.propose(&format!("{name} {round} d"));

            group.connect_one(isolated);
            self.watch_for_ms(300); // several heartbeats, which repair its log
        }
    }
}

/// Runs `body` in the simulation as the lab test `name`, and returns its verdict and report.
fn judge(name: &str, seed: u64, body: impl Fn() + Clone + Send + Sync + 'static) -> Judgement {
    let mut settings = Settings::default();
    settings.seed = Some(seed);
    // The flaws show when servers start elections at the same time, which pauses make rare.
    let options = TestOptions::default().without_pauses();
    runner::judge(&TestId::new(name, "raftcheck"), &options, &settings, body)
}

/// The body of a lab test that puts one cluster of such servers through partitions.
fn scenario(shows: Shows, flaw: Flaw) -> impl Fn() + Clone + Send + Sync + 'static {
    move || {
        let foreign = ForeignCluster::start(shows, flaw);
        foreign.cluster.begin("Test: foreign raft");
        foreign.propose_under_partitions("x");
        foreign.cluster.end();
    }
}

/// Seeds to try until a flaw shows.
const SEEDS: u64 = 40;

/// The violation that a flaw should cause.
#[derive(Debug)]
struct Expected {
    group: &'static str,
    rule: &'static str,
}

/// The report of a failed run.
struct Failure {
    /// Its main line: `FAIL test (seed 3): group 0, S1: …; this breaks the rule "…"`.
    line: String,
    report: String,
}

/// Tries seeds until one fails as expected. Under other seeds, the flaw may have no effect or break
/// another rule first.
fn find_failure(name: &str, shows: Shows, flaw: Flaw, expected: Expected) -> Failure {
    let names_group = format!("): {}, S", expected.group);
    let names_rule = format!("the rule {:?}", expected.rule);

    let mut unexpected = Vec::new();
    for seed in 1..=SEEDS {
        let judgement = judge(name, seed, scenario(shows, flaw));
        let line = judgement.text.lines().find(|line| line.starts_with("FAIL "));
        match line.map(str::to_owned) {
            Some(line) if line.contains(&names_group) && line.ends_with(&names_rule) => {
                return Failure { line, report: judgement.text };
            }
            Some(line) => unexpected.push(line),
            None => assert!(judgement.passed, "{}", judgement.text),
        }
    }
    panic!(
        "{flaw:?} of servers that show {shows:?}: no {expected:?} in {SEEDS} seeds: {unexpected:#?}"
    );
}

#[test]
fn a_correct_raft_violates_no_invariant() {
    for shows in [Shows::State, Shows::Votes, Shows::Nothing] {
        for seed in 1..=10 {
            let judgement = judge("foreign_sound", seed, scenario(shows, Flaw::None));
            assert!(judgement.passed, "{shows:?}, seed {seed}:\n{}", judgement.text);
        }
    }
}

/// Two votes in one term are detected from the state that a server shows. The page contains the
/// roles.
#[test]
fn a_double_vote_is_named() {
    let expected = Expected { group: INSIDE, rule: "election safety" };
    let Failure { line, report } =
        find_failure("foreign_double_vote", Shows::State, Flaw::VotesTwice, expected);
    assert!(line.contains(": voted for S") && line.contains(" and for S"), "{line}");

    let page = report.lines().find_map(|line| line.trim().strip_prefix("page: "));
    let page = page.unwrap_or_else(|| panic!("no page in\n{report}"));
    let page = std::fs::read_to_string(page).expect("the page was written");
    assert!(page.contains("candidate"), "the page shows the roles");
}

/// The same bug is detected from the messages alone.
#[test]
fn a_double_vote_is_named_from_messages() {
    let expected = Expected { group: INSIDE, rule: "election safety" };
    let Failure { line, .. } =
        find_failure("foreign_votes", Shows::Votes, Flaw::VotesTwice, expected);
    assert!(line.contains(": voted for S") && line.contains(" and for S"), "{line}");
}

/// A server without any code for the checker is checked by its reported term and role, and by the
/// commands that its service receives.
#[test]
fn a_server_that_shows_nothing_is_checked_from_outside() {
    let expected = Expected { group: OUTSIDE, rule: "election safety" };
    let Failure { line, .. } =
        find_failure("foreign_leaders", Shows::Nothing, Flaw::ElectsItself, expected);
    assert!(line.contains("has a second leader; the first was S"), "{line}");

    let expected = Expected { group: OUTSIDE, rule: "state machine safety" };
    let Failure { line, .. } =
        find_failure("foreign_applies", Shows::Nothing, Flaw::CommitsAlone, expected);
    assert!(line.contains(": applies another command at "), "{line}");
}

#[test]
fn logs_that_do_not_match_are_named() {
    let expected = Expected { group: INSIDE, rule: "log matching" };
    let Failure { line, .. } =
        find_failure("foreign_log", Shows::State, Flaw::KeepsConflicts, expected);
    assert!(line.contains(" follows T"), "{line}");
}

/// Two clusters in one run, at the same time and one after the other. They have the same group
/// number and terms, but different commands.
#[test]
fn clusters_of_one_run_are_kept_apart() {
    for seed in 1..=5 {
        let judgement = judge("foreign_two_clusters", seed, || {
            let first = ForeignCluster::start(Shows::State, Flaw::None);
            first.cluster.begin("Test: two clusters");
            let second = ForeignCluster::start(Shows::State, Flaw::None);
            first.propose_under_partitions("first");
            second.propose_under_partitions("second");
            second.cluster.cleanup();
            let third = ForeignCluster::start(Shows::State, Flaw::None);
            third.propose_under_partitions("third");
            third.cluster.cleanup();
            first.cluster.end();
        });
        assert!(judgement.passed, "seed {seed}:\n{}", judgement.text);
    }
}

/// The same test with this project's Raft, whose steps the tester shows to the checker.
#[test]
fn clusters_of_our_own_raft_are_kept_apart() {
    fn start() -> (Cluster, Arc<labrt::Mutex<Vec<raft::Raft>>>) {
        let rafts: Arc<labrt::Mutex<Vec<raft::Raft>>> = Arc::default();
        let started = Arc::clone(&rafts);
        let cluster = Cluster::new(ClusterOptions::new(SERVERS), move |setup| {
            let ServerSetup { peers, me, persister, .. } = setup;
            let options = raft::Options { peers, me, persister, tuning: raft::Tuning::default() };
            let (raft, applied) = raft::Raft::start(options).expect("an empty disk");
            labrt::spawn_named("service", move || applied.iter().for_each(drop));
            started.lock().push(raft.clone());
            vec![hosted([raft.service()], move || raft.kill())]
        });
        (cluster, rafts)
    }

    fn propose(rafts: &labrt::Mutex<Vec<raft::Raft>>, name: &str) {
        for number in 0..20 {
            labrt::sleep(Duration::from_millis(100));
            let command = format!("{name} {number}");
            let rafts = rafts.lock().clone();
            for raft in &rafts {
                if raft.propose(command.as_bytes()).is_ok() {
                    break;
                }
            }
        }
    }

    let judgement = judge("our_two_clusters", 1, || {
        let (first, first_rafts) = start();
        first.begin("Test: two clusters");
        let (second, second_rafts) = start();
        propose(&first_rafts, "first");
        propose(&second_rafts, "second");
        second.cleanup();
        let (third, third_rafts) = start();
        propose(&third_rafts, "third");
        third.cleanup();
        first.end();
    });
    assert!(judgement.passed, "{}", judgement.text);
}
