//! Executes a share of the seeds that the `lab` command spreads over several processes
//! ([`Mode::Worker`](crate::Mode::Worker)). The results go to standard output as [`Line`]s:
//!
//! ```text
//! RunBegan(1)  RunEnded(record)  RunBegan(2)  RunEnded(record)  …  Marks(all coverage points)
//! ```
//!
//! A worker writes no reports and no files, because there may be a thousand failures, and each can
//! be replayed from its seed.

use labrt::sim::{Divergence, FailureKind};

use crate::judgement::Judgement;
use crate::outcome::Outcome;
use crate::protocol::{Line, RunRecord};
use crate::run::{Case, RunConfig, run_with};
use crate::settings::Backend;
use crate::watched::WatchedRun;

/// Executes the runs one after the other. Their records hold the verdicts, so the `#[test]`
/// function itself always passes.
pub(crate) fn run_seeds(case: Case<'_>, first_seed: u64, count: u64, twice: bool) -> Judgement {
    let settings = case.settings;
    let key = settings.report.as_deref().unwrap_or_default();
    let mut judgement = Judgement { passed: true, ..Judgement::default() };

    for seed in first_seed..first_seed + count {
        // If standard output is closed, the `lab` command has ended.
        if Line::RunBegan(seed).send(key).is_err() {
            break;
        }
        let watched = WatchedRun::begin(case.test, settings, seed);
        let (outcome, mut record) = run_seed(case, settings.backend, seed, twice);
        watched.end(&outcome);
        judgement.count(&outcome);
        if outcome.kind == Some(FailureKind::Runaway) {
            // The real clock has ended this run, so its hash is nothing to compare another with.
            record.trace_hash = None;
        }

        // A task that never yields, or a thread that hangs, would keep a core busy during later
        // runs.
        let is_still_running = outcome.may_still_be_running();
        if Line::RunEnded(Box::new(record)).send(key).is_err() || is_still_running {
            break;
        }
    }

    let marks = labrt::mark::counts().into_keys().map(str::to_owned).collect();
    let _ = Line::Marks(marks).send(key);
    judgement
}

/// Runs one seed. With `twice`, runs it again and records the first event in which the runs differ.
pub(crate) fn run_seed(
    case: Case<'_>,
    backend: Backend,
    seed: u64,
    twice: bool,
) -> (Outcome, RunRecord) {
    let run = || {
        let config = RunConfig { keeps_events: twice, ..RunConfig::default() };
        run_with(backend, seed, case.options, config, case.body)
    };

    let outcome = run();
    let mut record = outcome.to_run_record(case.test);
    // A task that never yields is still running, and a second run would hang as well.
    if twice && outcome.kind != Some(FailureKind::Runaway) {
        let divergence = Divergence::between(seed, &outcome.events, &run().events);
        record.twice = true;
        record.divergence = divergence.map(|divergence| divergence.to_string());
    }
    (outcome, record)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::run::Body;
    use crate::{Finding, Mode, Settings, TestId, TestOptions};

    #[test]
    fn the_grader_and_a_sweep_agree_on_a_recorded_violation() {
        let body: Body = Arc::new(|| {
            crate::current().record_violation(&Finding::new("order", "S1 skips 4"));
        });
        let verdict = |mode| {
            let test = &TestId::new("skips", "runner");
            let options = &TestOptions::default();
            let settings = &Settings { mode, ..Settings::default() };
            let case = Case { test, options, settings, body: &body, announce: &|_| {} };
            let twice = false;
            let (_, record) = run_seed(case, Backend::Sim, options.seed, twice);
            (record.verdict, record.kind, record.broke_safety)
        };
        let broken = ("fail".to_owned(), Some("invariant broken".to_owned()), true);
        assert_eq!(verdict(Mode::Graded), broken);
        assert_eq!(verdict(Mode::Worker { seeds: 1, twice: false }), broken);
    }
}
