//! Tests of what sampled states add to the report of a failed run.
//!
//! No Raft runs here. Most tests list the states that three servers show, a second apart, after
//! which the run fails with "no agreement". If the states break a rule of Raft, the report must
//! begin with that rule. Otherwise it must begin with the test's own message.

use raft::Role::{Follower, Leader};
use raft::{Command, Term};
use runner::{Settings, TestId, TestOptions};

use super::*;

/// A sampled state of a server.
struct Shown {
    server: usize,
    term: u64,
    role: Role,
    /// The last index of its snapshot.
    base: u64,
    /// The terms of its entries.
    log: &'static [u64],
    commit: u64,
}

impl Shown {
    fn inside(&self) -> Inside {
        let entries = self.log.iter().map(|&term| (term, Command::new([]))).collect();
        let base = Position { index: self.base, term: 0 };
        Inside { base, entries, commit: self.commit, applied: 0 }
    }
}

/// Passes each state to the sampler of its server. The runner executes a failing test twice, and
/// only the second run has samplers. Both must create the same nodes and sleep equally often.
fn show_states(states: &[Shown]) {
    let names = ["a", "b", "c"].map(str::to_owned);
    let nodes = names.clone().map(labrt::Node::new);
    let mut samplers = SampleChecker::if_sampling(0, &names).map(|group_checker| {
        [0, 1, 2].map(|me| Sampler::new(Arc::clone(&group_checker), me, Persister::new()))
    });

    for shown in states {
        labrt::sleep(std::time::Duration::from_secs(1));
        let Some(samplers) = &mut samplers else { continue };
        let sampler = &mut samplers[shown.server];
        let status = Status { term: Term::new(shown.term), role: shown.role };
        nodes[shown.server]
            .enter(|| sampler.take_sample(Moment::AfterStep, status, || Some(shown.inside())));
    }
}

/// The report of a run that fails after its servers have shown these states.
fn report(name: &str, states: &'static [Shown]) -> Vec<String> {
    failure(name, states).report
}

/// Like [`report`], but also returns the *story*, the numbered steps that led to the failure.
fn failure(name: &str, states: &'static [Shown]) -> runner::Failed {
    let mut settings = Settings::default();
    settings.seed = Some(1);
    let body = move || {
        show_states(states);
        runner::fatal!("no agreement");
    };

    let test = TestId::new(name, "tester");
    let mut judged = runner::judge(&test, &TestOptions::default(), &settings, body);
    let failed = judged.failures.remove(0);
    assert_eq!(failed.cause.kind, "task panic");
    failed
}

/// S1 commits entry 2 in term 2, and S0 then leads term 3 with another entry at that index.
#[test]
fn a_leader_without_a_committed_entry_leads_the_report() {
    let states: &[Shown] = &[
        Shown { server: 0, term: 1, role: Leader, base: 0, log: &[1, 1, 1], commit: 1 },
        Shown { server: 1, term: 2, role: Leader, base: 0, log: &[1], commit: 1 },
        Shown { server: 1, term: 2, role: Leader, base: 0, log: &[1, 2], commit: 2 },
        Shown { server: 0, term: 3, role: Leader, base: 0, log: &[1, 1, 1], commit: 1 },
    ];
    let runner::Failed { report, story, .. } = failure("inside_completeness", states);

    let steps = [
        "S0 appends entry 2 of T1",
        "S1 appends entry 2 of T2",
        "S1 commits entry 2 of T2 as leader in T2, when 1 of 2 servers have it (S1)",
        "S0 becomes leader of T3; its log ends with entry 3 of T1",
        "the rule \"leader completeness\" breaks on S0, at index 2",
        "S0 leader T3  [1]  1!",
    ];
    for step in steps {
        assert!(story.iter().any(|line| line.contains(step)), "{step}: {story:#?}");
    }

    let first = "FAIL inside_completeness (seed 1): group 0, S0: leads T3 without the entry \
                 committed at 2 in T2; has T1 there; this breaks the rule \
                 \"leader completeness\"";
    assert_eq!(report[0], first);
    assert!(report[1].starts_with("then: no agreement"), "{report:?}");
}

#[test]
fn a_killed_server_is_no_follower() {
    let states: &[Shown] = &[
        Shown { server: 0, term: 1, role: Leader, base: 0, log: &[1], commit: 0 },
        Shown { server: 1, term: 1, role: Follower, base: 0, log: &[], commit: 0 },
        Shown { server: 1, term: 1, role: Role::Stopped, base: 0, log: &[], commit: 0 },
    ];
    let story = failure("inside_killed", states).story.join("\n");
    assert!(story.contains("S1 is killed") && story.contains("S1 killed  "), "{story}");
}

/// The leader of term 4 commits an entry of term 2 without one of its own term (§5.4.2).
#[test]
fn a_commit_by_counting_an_old_entry_is_named() {
    let states: &[Shown] = &[
        Shown { server: 0, term: 4, role: Leader, base: 0, log: &[1, 2], commit: 1 },
        Shown { server: 0, term: 4, role: Leader, base: 0, log: &[1, 2], commit: 2 },
    ];
    let first = report("inside_commit", states).remove(0);
    assert!(first.contains("group 0, S0") && first.ends_with("\"commit rule\""), "{first}");
}

#[test]
fn harmless_habits_and_missed_steps_are_not_blamed() {
    let states: &[Shown] = &[
        Shown { server: 0, term: 1, role: Follower, base: 0, log: &[1, 1], commit: 2 },
        // The commit index falls.
        Shown { server: 0, term: 1, role: Follower, base: 0, log: &[1, 1], commit: 1 },
        // It is the leader's, and beyond the end of the log.
        Shown { server: 0, term: 1, role: Follower, base: 0, log: &[1, 1], commit: 5 },
        // The leader was still a follower when it committed entry 3.
        Shown { server: 0, term: 3, role: Leader, base: 0, log: &[1, 1, 1], commit: 3 },
        Shown { server: 0, term: 3, role: Leader, base: 2, log: &[1, 3], commit: 4 },
        // There is a snapshot, but nothing is known to be committed.
        Shown { server: 1, term: 3, role: Follower, base: 4, log: &[], commit: 0 },
        // A leader of an earlier term is elected late.
        Shown { server: 2, term: 2, role: Leader, base: 0, log: &[1, 1], commit: 0 },
    ];
    let report = report("inside_harmless", states);
    assert!(report[0].contains("(seed 1): no agreement"), "{report:?}");
}

/// Samples a server whose Raft has no `inside`. Raft sends the commands 41 to 43, and the service
/// receives two. If the channel `is_numbered`, the simulator knows the index of each message.
fn progress_after_two_commands(is_numbered: bool) -> Option<Received> {
    let mut config = labrt::sim::Config::new(1);
    config.looks = true;
    let run = labrt::sim::run(config, move || {
        let group_checker =
            SampleChecker::if_sampling(0, &["a".to_owned()]).expect("the run takes looks");
        let mut sampler = Sampler::new(group_checker, 0, Persister::new());
        let (apply, applied) = labrt::channel::unbounded::<ApplyMsg>();
        if is_numbered {
            applied.number_by(|message| message.index().get());
        }
        let term = Term::new(1);
        let command = Command::new([]);
        for index in [41, 42, 43].map(raft::Index::new) {
            apply.send(ApplyMsg::Command { index, term, command: command.clone() }).unwrap();
        }

        assert_eq!(applied.iter().take(2).count(), 2);
        sampler.take_sample(Moment::AfterStep, Status { term, role: Follower }, || None);
        sampler.received
    });
    run.result.expect("the run passes")
}

#[test]
fn the_apply_channel_gives_the_applied_index_or_a_count() {
    for (is_numbered, expected) in [(true, Received::Number(42)), (false, Received::Count(2))] {
        assert_eq!(progress_after_two_commands(is_numbered), Some(expected));
    }
}

/// Many Rafts keep a dummy entry of term 0 at index 0, which `inside` must leave out.
#[test]
fn a_placeholder_in_the_log_gets_a_hint() {
    let states: &[Shown] = &[
        Shown { server: 0, term: 1, role: Leader, base: 0, log: &[0, 1], commit: 0 },
        Shown { server: 0, term: 1, role: Leader, base: 0, log: &[0, 1], commit: 1 },
    ];
    let report = report("inside_placeholder", states);
    assert!(report[0].contains("(seed 1): no agreement"), "{report:?}");
    assert!(report.iter().any(|line| line.starts_with("hint: the logs were not checked")));
}
