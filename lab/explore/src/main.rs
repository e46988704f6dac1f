//! The command `lab explore`, which checks every run of a small Raft group. `lab` starts this
//! program.
//!
//! The model checker is the crate `raft_explore`. This program chooses its searches, shows their
//! progress, and saves a run that breaks a property in the formats that `lab log` and pages read.

mod searches;

use std::io::IsTerminal as _;
use std::path::Path;
use std::process::ExitCode;
use std::time::{Duration, Instant};
use std::{fmt, fs};

use anyhow::{Context as _, Result};
use events::raft::{Position, Reporter, Role, State};
use events::{Cluster, Event, Level, Log, Member, Record};
use raft_explore::{Limitation, Outcome, Progress, Trace, View};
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

/// Lists what these searches did not cover. All plans list their events and rules in one order.
fn not_explored(searches: &[Search]) -> String {
    let mut limits = searches[0].plan.events();
    for search in searches {
        for ((_, highest), (_, limit)) in limits.iter_mut().zip(search.plan.events()) {
            *highest = limit.max(*highest);
        }
    }
    let mut list: Vec<String> = limits
        .into_iter()
        .map(|(event, limit)| match limit {
            0 => event.to_owned(),
            _ => format!("more than {limit} {event}"),
        })
        .collect();

    // Add the optional rules that no search has switched on.
    let mut rules: Vec<_> = searches.iter().map(|search| search.plan.rules).collect();
    let switches: Vec<_> = rules.iter_mut().map(raft_explore::switches).collect();
    for (index, (name, _)) in switches[0].iter().enumerate() {
        if switches.iter().map(|of_search| &of_search[index]).all(|(_, is_on)| !**is_on) {
            list.push((*name).to_owned());
        }
    }
    list.extend(["delayed saves", "reads", "liveness"].map(str::to_owned));

    let mut text = format!("Not explored: {}.", list.join(", "));
    if searches.iter().any(|search| search.plan.loses_disks()) {
        let names: Vec<String> = Limitation::ALL.iter().map(Limitation::to_string).collect();
        text += &format!("\nExcluded as limitations of recovery: {}.", names.join(", "));
    }
    text
}

fn main() -> ExitCode {
    lab::options::run(|args: ExploreArgs| explore(&args))
}

/// Explores all runs, and writes the shortest one that breaks a property to `target/lab/explore`.
fn explore(args: &ExploreArgs) -> Result<ExitCode> {
    let searches = args.searches();
    let mut complete = true;
    for search in &searches {
        match run(search, args.states as usize)? {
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
fn run(search: &Search, states: usize) -> Result<Verdict> {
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

    match search.kind {
        Kind::Plan => {
            let outcome = plan.explore(report)?;
            drop(status);
            conclude(search, outcome, start.elapsed(), |trace| Ok(Some(plan.script(trace)?)))
        }
        Kind::Conflicts => {
            let outcome = raft_explore::explore_conflicts(&plan.limits, report)?;
            drop(status);
            conclude(search, outcome, start.elapsed(), |trace| {
                Ok(Some(raft_explore::script_of_conflicts(trace)))
            })
        }
        Kind::ForgottenVote => {
            let limits = raft_explore::Limits { changes: plan.transfers, ..plan.limits };
            let (outcome, coverage) = raft_explore::explore_forgotten_vote(&limits, report)?;
            drop(status);
            let verdict = conclude(search, outcome, start.elapsed(), |_| Ok(None))?;
            println!(
                "  {} states follow the dangerous order; the recovery has ended in {}",
                coverage.dangerous, coverage.recovered
            );
            Ok(verdict)
        }
    }
}

/// Prints the outcome, and saves a run that breaks a property. `script` returns the commands that
/// repeat the run, if there are any.
fn conclude<M: fmt::Display>(
    search: &Search,
    outcome: Outcome<M>,
    elapsed: Duration,
    script: impl Fn(&Trace<M>) -> Result<Option<String>>,
) -> Result<Verdict> {
    let count = |progress: Progress| {
        let Progress { depth, states, steps, .. } = progress;
        let seconds = elapsed.as_secs_f64();
        format!("{states} states, {steps} steps, runs of up to {depth} events; {seconds:.1} s")
    };

    match outcome {
        Outcome::Complete { progress } => {
            println!("{search}: {}", count(progress));
            Ok(Verdict::Complete)
        }
        Outcome::Incomplete { progress } => {
            println!("{search}: stopped at the state limit; {}", count(progress));
            Ok(Verdict::Incomplete)
        }
        Outcome::Violation { problem, trace, progress } => {
            println!("FAIL: {problem}\n\nThe shortest run that breaks it:\n\n{trace}");
            let folder = runner::runs_folder().join("explore");
            let page = write(&folder, &problem, &trace, search)?;
            println!("  page: {}", page.display());
            if let Some(script) = script(&trace)? {
                let file = folder.join("scenario.txt");
                fs::write(&file, format!("# {problem}\n\n{script}---\n"))
                    .with_context(|| format!("cannot write {}", file.display()))?;
                println!("  scenario: {}", file.display());
            }
            println!("  columns: cargo lab log --file {}", shell_word(&folder.join(TRACE_FILE)));
            println!("{search}: {}", count(progress));
            Ok(Verdict::Violation)
        }
    }
}

/// The path, with quotes if a shell needs them.
fn shell_word(path: &Path) -> String {
    let path = path.display().to_string();
    if path.chars().all(|c| c.is_alphanumeric() || "/._-".contains(c)) {
        return path;
    }
    format!("'{}'", path.replace('\'', r"'\''"))
}

/// Writes a run as events and as a page. Returns where the page is.
fn write<M: fmt::Display>(
    folder: &Path,
    problem: &str,
    trace: &Trace<M>,
    search: &Search,
) -> Result<std::path::PathBuf> {
    let failed = || format!("cannot write to {}", folder.display());
    fs::create_dir_all(folder).with_context(failed)?;
    let mut lines = String::new();
    for record in records(trace, search.plan.servers) {
        lines += &serde_json::to_string(&record)?;
        lines.push('\n');
    }
    fs::write(folder.join(TRACE_FILE), lines).with_context(failed)?;

    let mut run = view::Run::default();
    run.title = "lab explore".to_owned();
    run.verdict = "fail".to_owned();
    run.report = format!("{problem}\n\n{trace}");
    run.write(folder).with_context(failed)?;
    view::draw(folder).with_context(failed)
}

/// Converts the run to the events of a cluster, one millisecond apart.
fn records<M: fmt::Display>(trace: &Trace<M>, servers: u32) -> Vec<Record> {
    let node = |server: u32| format!("server-0-{server}");
    let record = |t: u64, server: u32, event| Record {
        t: t * 1_000_000,
        node: node(server).into(),
        task: "".into(),
        number: 0,
        about: None,
        event,
    };

    // At time 0, each server joins the cluster in its initial state.
    let mut records = Vec::new();
    let mut reporters: Vec<Reporter> = (0..servers).map(Reporter::new).collect();
    for (server, reporter) in (0..servers).zip(&mut reporters) {
        let member = Member::Server { group: 0, server: server.into() };
        let member = Cluster::Member { node: node(server), member };
        records.push(record(0, server, Event::Cluster(member)));
        let started = reporter.report(State::default());
        records.extend(started.map(|event| record(0, server, Event::Raft(event))));
    }

    // Each step becomes a log line, followed by any change of its server's state.
    for (t, step) in (1..).zip(&trace.steps) {
        let server = step.server as u32;
        let text = step.to_string();
        let fields = Default::default();
        let log = Log { level: Level::Info, target: "explore".into(), text, fields };
        records.push(record(t, server, Event::Log(log)));
        if let Some(view) = &step.view
            && let Some(change) = reporters[step.server].report(state(view))
        {
            records.push(record(t, server, Event::Raft(change)));
        }
    }
    records
}

/// What the timeline shows of a server.
fn state(view: &View) -> State {
    let last = Position {
        index: view.log.len() as u64,
        term: view.log.last().map_or(0, |entry| entry.term.into()),
    };
    let role = if view.leader { Role::Leader } else { Role::Follower };
    State { term: view.term.into(), role, last, commit: view.commit as u64, ..State::default() }
}
