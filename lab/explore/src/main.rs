//! The command `lab explore`, which checks every run of a small Raft group. `lab` starts this
//! program.
//!
//! The model checker is the crate `raft_explore`. This program chooses its searches, shows their
//! progress, and saves a run that breaks a property in the formats that `lab log` and pages read.

mod searches;
mod timeline;

use std::io::IsTerminal as _;
use std::process::ExitCode;
use std::time::{Duration, Instant};
use std::{fmt, fs};

use anyhow::{Context as _, Result};
use raft_explore::{CoreServer, Limitation, Outcome, Progress, States, Trace};
use view::trace::TRACE_FILE;

use crate::searches::{ExploreArgs, Kind, Search};

/// Without a terminal, progress is printed only once a search has taken this long.
const QUIET_PERIOD: Duration = Duration::from_secs(5);

/// How a search has ended.
enum Verdict {
    Complete,
    /// It has reached the limit on states without finding a violation.
    Incomplete,
    Violation,
}

/// What executing a run again adds to its trace. The default is for a run that cannot be repeated.
#[derive(Default)]
struct Repetition {
    /// The commands of a scenario.
    script: Option<String>,
    states: States,
}

fn main() -> ExitCode {
    lab::options::run(|args: ExploreArgs| explore(&args))
}

/// Explores all runs, and writes the shortest one that breaks a property to `target/lab/explore`.
fn explore(args: &ExploreArgs) -> Result<ExitCode> {
    let searches = args.searches();
    let mut complete = true;
    for search in &searches {
        match run_search(search, args.states as usize)? {
            Verdict::Complete => {}
            Verdict::Incomplete => complete = false,
            Verdict::Violation => return Ok(ExitCode::FAILURE),
        }
    }

    if complete {
        println!("PASS: no run within the limits breaks a property");
    } else {
        println!("INCONCLUSIVE: the state limit was reached; raise it with --states");
    }
    println!("{}", not_explored(&searches));
    Ok(if complete { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Runs one search of at most this many `states`, and prints its outcome.
#[expect(clippy::disallowed_methods, reason = "measures this command, outside any simulation")]
fn run_search(search: &Search, states: usize) -> Result<Verdict> {
    let start = Instant::now();
    let status = lab::progress::StatusLine::start();
    status.show(&search.to_string());
    let report = &mut |progress: Progress| {
        let Progress { depth, states, visited, .. } = progress;
        let text = format!("runs of {depth} events: {visited} of {states} states done");
        status.show(&text);
        if start.elapsed() >= QUIET_PERIOD && !std::io::stderr().is_terminal() {
            eprintln!("{text}");
        }
    };

    let mut plan = search.plan;
    plan.limits.states = states;

    // The kinds of search have different types of messages, so each arm prints its own outcome,
    // after it has removed the status line.
    match search.kind {
        Kind::Plan => {
            let outcome = plan.explore(report)?;
            drop(status);
            conclude(search, outcome, start.elapsed(), |trace| {
                let states = States::of(trace, plan.initial_group()?);
                Ok(Repetition { script: Some(plan.script(trace)?), states })
            })
        }
        Kind::Conflicts => {
            let outcome = raft_explore::explore_conflicts(&plan.limits, report)?;
            drop(status);
            conclude(search, outcome, start.elapsed(), |trace| {
                let states = States::of(trace, CoreServer::conflicting()?);
                Ok(Repetition { script: Some(raft_explore::script_of_conflicts(trace)), states })
            })
        }
        Kind::ForgottenVote => {
            // In a group with fixed members, `changes` limits the transfers of the leadership.
            let limits = raft_explore::Limits { changes: plan.transfers, ..plan.limits };
            let (outcome, coverage) = raft_explore::explore_forgotten_vote(&limits, report)?;
            drop(status);
            let verdict =
                conclude(search, outcome, start.elapsed(), |_| Ok(Repetition::default()))?;
            println!(
                "  {} states follow the dangerous order; the recovery has ended in {}",
                coverage.dangerous, coverage.recovered
            );
            Ok(verdict)
        }
    }
}

/// Prints the outcome, and saves a run that breaks a property.
fn conclude<M: fmt::Display>(
    search: &Search,
    outcome: Outcome<M>,
    elapsed: Duration,
    repeat: impl Fn(&Trace<M>) -> Result<Repetition>,
) -> Result<Verdict> {
    let statistics = |progress: Progress| {
        let Progress { depth, states, steps, .. } = progress;
        let seconds = elapsed.as_secs_f64();
        format!("{states} states, {steps} steps, runs of up to {depth} events; {seconds:.1} s")
    };

    match outcome {
        Outcome::Complete { progress } => {
            println!("{search}: {}", statistics(progress));
            Ok(Verdict::Complete)
        }
        Outcome::Incomplete { progress } => {
            println!("{search}: stopped at the state limit; {}", statistics(progress));
            Ok(Verdict::Incomplete)
        }
        Outcome::Violation { problem, trace, progress } => {
            println!("FAIL: {problem}\n\nThe shortest run that breaks it:\n\n{trace}");
            let folder = runner::runs_folder().join("explore");
            let Repetition { script, states } = repeat(&trace)?;
            let page = timeline::write(&folder, &problem, &trace, &states, search)?;
            println!("  page: {}", page.display());
            if let Some(script) = script {
                let file = folder.join("scenario.txt");
                fs::write(&file, format!("# {problem}\n\n{script}---\n"))
                    .with_context(|| format!("cannot write {}", file.display()))?;
                println!("  scenario: {}", file.display());
            }
            let trace_file = runner::shell_word(&folder.join(TRACE_FILE).to_string_lossy());
            println!("  columns: cargo lab log --file {trace_file}");
            println!("{search}: {}", statistics(progress));
            Ok(Verdict::Violation)
        }
    }
}

/// Lists what these searches did not cover.
fn not_explored(searches: &[Search]) -> String {
    let mut list = events_beyond_limits(searches);
    list.extend(unused_rules(searches));
    list.extend(["delayed saves", "reads", "liveness"].map(str::to_owned));

    let mut text = format!("Not explored: {}.", list.join(", "));
    if searches.iter().any(|search| search.plan.loses_disks()) {
        let names: Vec<String> = Limitation::ALL.iter().map(Limitation::to_string).collect();
        text += &format!("\nExcluded as limitations of recovery: {}.", names.join(", "));
    }
    text
}

/// For each kind of event, what even the most generous search leaves out.
fn events_beyond_limits(searches: &[Search]) -> Vec<String> {
    // All plans list their events in the same order.
    let mut limits = searches[0].plan.events();
    for search in searches {
        for ((_, highest), (_, limit)) in limits.iter_mut().zip(search.plan.events()) {
            *highest = limit.max(*highest);
        }
    }

    limits
        .into_iter()
        .map(|(event, limit)| match limit {
            0 => event.to_owned(),
            _ => format!("more than {limit} {event}"),
        })
        .collect()
}

/// The optional rules of Raft that no search has switched on.
fn unused_rules(searches: &[Search]) -> Vec<String> {
    let mut unused = rules_switched_off(&searches[0]);
    for search in &searches[1..] {
        let switched_off = rules_switched_off(search);
        unused.retain(|name| switched_off.contains(name));
    }
    unused
}

fn rules_switched_off(search: &Search) -> Vec<String> {
    let mut rules = search.plan.rules;
    let mut names = Vec::new();
    for (name, is_on) in raft_explore::switches(&mut rules) {
        if !*is_on {
            names.push(name.to_owned());
        }
    }
    names
}
