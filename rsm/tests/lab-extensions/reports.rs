//! The stories of the witness of lab 4A. The test plays a faulty rsm by calling the witness itself.

use std::time::Duration;

use tester::TestOptions;

use crate::counter::witness::{Life, Witness};

/// The steps of a run that fails, without their numbers and times.
fn story(name: &str, body: impl Fn(&Witness) + Send + Sync + 'static) -> Vec<String> {
    let mut settings = runner::Settings::default();
    settings.seed = Some(1);
    let (test, options) = (runner::TestId::new(name, "rsm"), TestOptions::default());
    let body = move || body(&Witness::new(true));
    let failed = runner::judge(&test, &options, &settings, body).failures.remove(0);
    failed.story.iter().filter_map(|line| Some(line.split_once(" s  ")?.1.to_owned())).collect()
}

#[test]
fn a_skipped_request_is_told_with_the_caller_whose_entry_it_has_replaced() {
    let story = story("skipped_request", |witness| {
        let (old, mut new) = (Life::new(0, false), Life::new(1, false));
        witness.submits(0);
        for value in 1..=2 {
            labrt::sleep(Duration::from_secs(1));
            let number = witness.submits(1);
            witness.executes(&new, number, value);
            witness.answered(number, value);
            new.count += 1;
        }
        witness.executes(&old, 2, 1);
    });
    let expected = [
        "caller 1 submits increment #0 to S0, but no server executes it",
        "caller 2 submits increment #1 to S1",
        "S1 is the first to execute increment #1, as request 1",
        "S0, whose state has 0 requests, executes request 2 next: request 1 is missing",
    ];
    assert_eq!(story, expected);
}

#[test]
fn a_submit_that_does_not_return_is_an_operation_of_the_story() {
    let story = story("open_submit", |witness| {
        witness.failed(witness.submits(1));
        witness.submits(2);
        labrt::sleep(Duration::from_secs(5));
        tester::fatal!("too late");
    });
    assert_eq!(
        story,
        ["caller calls submit(#1) at S2, which has not returned by the end", "too late"]
    );
}
