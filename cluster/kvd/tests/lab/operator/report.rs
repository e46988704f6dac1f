//! Chooses the plan of a run. If the run fails, the plan is added to the report, shrunk, and
//! written next to the log.

use runner::{FailedRun, Label, Shrinkable, current, fatal};

use super::plan::{Load, Plan};

/// The plan in `LAB_SCHEDULE` or in the options of the test, or else that of the seed.
pub fn choose_plan(generate: fn(u64) -> Plan) -> Plan {
    let run = current();
    // Always generate a plan, so that the rest of the run gets the same random numbers when a plan
    // is given.
    let generated = generate(run.seed().unwrap_or_default());
    let plan = run.input().map_or(generated, |json| parse_plan(&json));

    let failing = plan.clone();
    run.on_failure(move |failed| report(failing, failed));
    plan
}

/// Reads a plan that the user has given, and fails the test if it is invalid.
fn parse_plan(json: &str) -> Plan {
    match serde_json::from_str::<Plan>(json) {
        Ok(plan) if (1..=5).contains(&plan.servers) => plan,
        Ok(_) => fatal!("a plan must have 1 to 5 servers"),
        Err(error) => fatal!("the input is not a valid plan for the operator: {error}"),
    }
}

/// The lines about the plan in a failure's report. A generated plan is also shrunk and saved.
fn report(plan: Plan, failed: &FailedRun<'_>) -> Vec<String> {
    let mut text = format!("plan: {plan}");
    if !failed.input_given {
        let saved = failed.shrink_and_save(plan.clone());
        let small = &saved.plan;
        // Saving also labels the plan, so compare only the fields that shrinking changes.
        if small.steps != plan.steps || small.load != plan.load || small.at_first != plan.at_first {
            text += &format!("\nshrunk: {small}");
        }
        text += &format!("\n{}", saved.line);
    }
    text.lines().map(str::to_owned).collect()
}

impl Shrinkable for Plan {
    /// A smaller plan has a different timing, so it gets several seeds to fail again.
    const SEEDS: u64 = 4;

    fn label(&mut self) -> Label<'_> {
        let Plan { package, test, seed, fails, .. } = self;
        Label { package, test, seed, fails }
    }

    fn to_input(&self) -> String {
        serde_json::to_string_pretty(self).expect("a plan has no maps") + "\n"
    }

    /// Removes steps, faults and clients for as long as the run fails in the same way.
    fn shrink(mut self, mut fails: impl FnMut(&Plan) -> Option<Plan>) -> Plan {
        while let Some(smaller) = smaller_plans(&self).iter().find_map(&mut fails) {
            self = smaller;
        }
        self
    }
}

/// All plans that have one step, fault or kind of client less, beginning with those that lack a
/// late step.
fn smaller_plans(plan: &Plan) -> Vec<Plan> {
    let step_reductions: [fn(&mut Plan, usize); 4] = [
        |plan, step| _ = plan.steps.remove(step),
        |plan, step| plan.steps[step].meanwhile = None,
        |plan, step| plan.steps[step].is_rough = false,
        |plan, step| plan.steps[step].outage = None,
    ];

    let mut candidates = Vec::new();
    for reduce in step_reductions {
        for step in (0..plan.steps.len()).rev() {
            let mut candidate = plan.clone();
            reduce(&mut candidate, step);
            candidates.push(candidate);
        }
    }
    candidates.push(Plan { at_first: None, ..plan.clone() });
    candidates.push(Plan { load: Load::None, ..plan.clone() });

    candidates.retain(|candidate| candidate != plan);
    candidates
}
