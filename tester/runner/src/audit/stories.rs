//! Tests the *stories* of failure reports, the numbered steps that are inferred from a trace.
//!
//! Real failures cover few situations. So [`audit_stories`] takes the correct runs of an existing
//! test, pretends that they fail at random moments, and lets [`view::audit`] check each story. A
//! test function takes no arguments, so the request reaches its `lab_test!` through a thread-local
//! variable.

use std::cell::Cell;
use std::sync::Arc;

use labrt::events::{Record, Sink};
use parking_lot::Mutex;

use crate::run::{Body, RunConfig, TestOptions, run_with};
use crate::settings::Backend;

/// A run is interrupted within this many of its first events, because each moment takes time in
/// proportion to them.
const MAX_EVENTS: usize = 20_000;

/// The arguments of [`audit_stories`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Plan {
    seeds: u64,
    moments: usize,
}

thread_local! {
    /// Carries the plan from [`audit_stories`], through the test function, to [`maybe_audit`].
    static PLAN: Cell<Option<Plan>> = const { Cell::new(None) };
}

/// Calls `test`, a function with a [`lab_test!`](crate::lab_test!), which then does not judge its
/// body. It runs the body under this number of `seeds`, interrupts each run at this number of
/// random `moments`, and checks the stories that a failure at these moments would get.
///
/// # Panics
/// If a run fails, if a story breaks a rule, or if there is no story to check.
pub fn audit_stories(seeds: u64, moments: usize, test: impl FnOnce()) {
    PLAN.set(Some(Plan { seeds, moments }));
    test();
    assert_eq!(PLAN.take(), None, "the function has no `lab_test!`");
}

/// Audits this body if [`audit_stories`] has asked for that, and returns whether it has.
pub(crate) fn maybe_audit(options: &TestOptions, body: &Body) -> bool {
    let Some(Plan { seeds, moments }) = PLAN.take() else { return false };

    let mut stories = 0;
    for seed in 1..=seeds {
        let sink = Arc::new(FirstEvents::default());
        let config = RunConfig {
            listener: Some(Arc::clone(&sink) as _),
            polls_nodes: true,
            ..RunConfig::default()
        };
        let outcome = run_with(Backend::Sim, seed, options, config, body);
        assert!(outcome.verdict.is_pass(), "seed {seed}: {}", outcome.verdict.report());

        let checked = view::audit::audit(&sink.events.lock(), moments, seed);
        stories += checked.unwrap_or_else(|problem| panic!("seed {seed}: {problem}"));
    }

    assert!(stories > 0, "the runs have no Raft servers");
    println!("{stories} stories checked");
    true
}

/// Collects the first [`MAX_EVENTS`] events of a run.
#[derive(Default)]
struct FirstEvents {
    events: Mutex<Vec<Record>>,
}

impl Sink for FirstEvents {
    fn record(&self, record: &Record) {
        let mut events = self.events.lock();
        if events.len() < MAX_EVENTS {
            events.push(record.clone());
        }
    }
}
