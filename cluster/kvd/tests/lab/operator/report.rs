//! The plan of a run, and its part of the report: a failing plan is shown, shrunk, and written
//! beside the log.

use std::time::Duration;

use runner::{FailedRun, Stopwatch, Verdict, current, fatal, replay_command};

use super::plan::{Load, Plan};

/// Wall-clock time that shrinking may take, unless `LAB_SHRINK` sets another limit.
const SHRINK_LIMIT: Duration = Duration::from_secs(20);

/// The number of seeds under which a smaller plan is tried, because its run takes another path.
const SEEDS: u64 = 4;

/// The plan in `LAB_SCHEDULE` or in the options of the test, or else that of the seed.
pub fn plan(generate: fn(u64) -> Plan) -> Plan {
    let run = current();
    // It is drawn in any case, so that a given plan leaves the same random numbers for the rest.
    let generated = generate(run.seed().unwrap_or_default());
    let plan = match run.input().map(|text| serde_json::from_str::<Plan>(&text)) {
        Some(Ok(given)) if !(1..=5).contains(&given.servers) => fatal!("a plan has 1 to 5 servers"),
        Some(Ok(given)) => given,
        Some(Err(error)) => fatal!("not a plan of the operator: {error}"),
        None => generated,
    };
    let failing = plan.clone();
    run.on_failure(move |failed| report(failing, failed));
    plan
}

fn report(plan: Plan, failed: &FailedRun<'_>) -> Vec<String> {
    let mut text = format!("plan: {plan}");
    if !failed.input_given {
        let (package, test) = (failed.test.package().to_owned(), failed.test.name().to_owned());
        let fails = first_line(failed.outcome.verdict.report());
        let small = shrink(Plan { package, test, fails, ..plan.clone() }, failed);
        if (&small.steps, small.load, small.at_first) != (&plan.steps, plan.load, plan.at_first) {
            text += &format!("\nshrunk: {small}");
        }
        let path = failed.folder.join("schedule.json");
        text += &match std::fs::write(&path, json(&small)) {
            Ok(()) => format!("\nschedule: {} ({})", path.display(), replay_command(&path)),
            Err(error) => format!("\nschedule: not written: {error}"),
        };
    }
    text.lines().map(str::to_owned).collect()
}

fn first_line(report: &str) -> String {
    report.lines().next().unwrap_or_default().to_owned()
}

fn json(plan: &Plan) -> String {
    serde_json::to_string_pretty(plan).expect("a plan has no maps") + "\n"
}

/// Removes steps, faults and clients for as long as the run fails in the same way.
fn shrink(mut best: Plan, failed: &FailedRun<'_>) -> Plan {
    let (watch, limit) = (Stopwatch::start(), failed.shrink.unwrap_or(SHRINK_LIMIT));
    let fails = |tried: Plan| {
        let seeds =
            (tried.seed..tried.seed.saturating_add(SEEDS)).take_while(|_| watch.elapsed() < limit);
        seeds.map(|seed| Plan { seed, ..tried.clone() }).find_map(|tried| {
            let outcome = failed.rerun(tried.seed, &json(&tried));
            let Verdict::Fail(report) = &outcome.verdict else { return None };
            let is_same = outcome.cause == failed.outcome.cause;
            is_same.then(|| Plan { fails: first_line(report), ..tried })
        })
    };
    while let Some(smaller) = smaller_plans(&best).into_iter().find_map(fails) {
        best = smaller;
    }
    best
}

/// The plans that lack one thing, those without a late step first.
fn smaller_plans(plan: &Plan) -> Vec<Plan> {
    let changed = |change: &dyn Fn(&mut Plan)| {
        let mut smaller = plan.clone();
        change(&mut smaller);
        smaller
    };
    let steps = || (0..plan.steps.len()).rev();
    let shorter = steps().map(|at| changed(&|plan| _ = plan.steps.remove(at)));
    let calmer = steps().map(|at| changed(&|plan| plan.steps[at].meanwhile = None));
    let gentler = steps().map(|at| changed(&|plan| plan.steps[at].is_rough = false));
    let powered = steps().map(|at| changed(&|plan| plan.steps[at].outage = None));
    let rest = [changed(&|plan| plan.at_first = None), changed(&|plan| plan.load = Load::None)];
    let all = shorter.chain(calmer).chain(gentler).chain(powered).chain(rest);
    all.filter(|smaller| smaller != plan).collect()
}
