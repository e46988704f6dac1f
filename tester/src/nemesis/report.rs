//! The part of a failure report that shows a nemesis test's schedule, both shrunk and in full.

use runner::{FailedRun, Label, Shrinkable};

use super::schedule::Schedule;
use super::shrink::shrink;

impl Shrinkable for Schedule {
    const SEEDS: u64 = 6;

    fn label(&mut self) -> Label<'_> {
        let Schedule { package, test, seed, fails, .. } = self;
        Label { package, test, seed, fails }
    }

    fn to_input(&self) -> String {
        self.to_json()
    }

    fn shrink(self, fails: impl FnMut(&Schedule) -> Option<Schedule>) -> Schedule {
        shrink(self, fails)
    }
}

/// The lines of the report about the schedule of a failed run. The whole schedule comes last,
/// because `lab test` prints only the first lines, and the HTML page of the run shows the
/// schedule's faults anyway.
pub(super) fn report(schedule: Schedule, failed: &FailedRun<'_>) -> Vec<String> {
    let whole: Vec<String> = schedule.to_string().lines().map(str::to_owned).collect();
    if failed.input_given {
        return whole; // the schedule is in a file already
    }
    let before = schedule.faults.len();
    let saved = failed.shrink_and_save(schedule);
    let mut lines = vec![saved.line];
    if let Some(runs) = saved.runs {
        let after = saved.plan.faults.len();
        lines.push(format!("shrunk from {before} faults to {after} in {runs} runs:"));
        lines.extend(saved.plan.to_string().lines().map(|line| format!("  {line}")));
    }
    lines.extend(whole);
    lines
}
