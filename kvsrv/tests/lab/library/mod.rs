//! Tests that handouts leave out, because they demand more than the lab's guide does, or test the
//! reports of other tests.

mod lock_hints;
mod lock_late_put;
mod lock_reentry;
mod panics;
mod reports;
mod stuck_locks;
mod wrong_services;

/// The report and the story of `body`, which must fail. `name` names the directory of its files.
fn full_report(name: &str, body: impl Fn() + Send + Sync + 'static) -> String {
    let test = runner::TestId::new(name, "kvsrv");
    let options = tester::TestOptions::default().without_pauses();
    let judgement = runner::judge(&test, &options, &runner::Settings::default(), body);

    let failure = judgement.failures.first().expect("the body fails");
    format!("{}\n{}", failure.report.join("\n"), failure.story.join("\n"))
}

#[track_caller]
fn assert_in_order(report: &str, phrases: &[&str]) {
    let mut rest = report;
    for phrase in phrases {
        let Some((_, after)) = rest.split_once(phrase) else {
            panic!("{phrase:?} is missing or out of order in:\n{report}");
        };
        rest = after;
    }
}
