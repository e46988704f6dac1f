//! Compares the exact reports of failed runs, replays and sweeps with those in `scripts/reports`.
//! `UPDATE_GOLDENFILES=1 cargo test -p runner` records them again.
//!
//! A command of that script, such as `judge fatal LAB_SEED=17`, names one of the test bodies below
//! and the variables under which it runs. The expected output follows it, with the parts that
//! depend on the machine [`masked`].

use std::error::Error;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use goldenscript::{Command, Context};
use runner::{TestId, TestOptions};

use super::masking::masked;
use super::settings::settings;

#[test]
fn reports_are_as_recorded() {
    goldenscript::run(&mut Script, "tests/runner/scripts/reports").expect("goldenfile");
}

/// The bodies that a script can name.
fn body(name: &str) -> Result<Arc<dyn Fn() + Send + Sync>, String> {
    Ok(match name {
        "passes" => Arc::new(|| {
            labrt::sleep(Duration::from_millis(1500));
            let run = runner::current();
            run.line("Test: a body ...");
            run.add_traffic(252, 10_000);
        }),
        "fatal" => Arc::new(|| {
            labrt::sleep(Duration::from_secs(2));
            runner::fatal!("the count is {}", 1);
        }),
        "asserts" => Arc::new(|| assert_eq!(1 + 1, 3, "arithmetic")),
        "deadlock" => Arc::new(|| {
            let (_sender, receiver) = labrt::channel::unbounded::<()>();
            let _client = runner::spawn(|| labrt::sleep(Duration::from_millis(20)));
            let _ = receiver.recv();
        }),
        "inconclusive" => Arc::new(|| runner::inconclusive("the search gave up")),
        "unlucky" => Arc::new(|| {
            let drawn = labrt::random_range(0..4_u32);
            assert!(drawn > 0, "drew {drawn}");
        }),
        "leaves-files" => Arc::new(fail_with_files_and_rerun),
        "differs" => {
            // State that outlasts a run makes each repetition different.
            let runs = AtomicU64::new(0);
            Arc::new(move || {
                labrt::sleep(Duration::from_millis(1));
                let bytes = runs.fetch_add(1, Ordering::SeqCst).to_le_bytes();
                labrt::sim::message("count", &bytes);
            })
        }
        _ => return Err(format!("there is no body {name}")),
    })
}

/// Registers three files of one name, and an action that reruns the body after its failure. The
/// body passes only with the input of that rerun.
fn fail_with_files_and_rerun() {
    for number in 0..3_u8 {
        runner::current().artifact("notes", "notes.jsonl", move |path, failed| {
            // The first artifact has no content.
            if number == 0 {
                return Ok(None);
            }
            std::fs::write(path, format!("{number} {failed}"))?;
            Ok(Some(runner::Highlight::default()))
        });
    }

    runner::current().on_failure(|failed| {
        let again = failed.rerun(7, "other input").verdict;
        vec![format!("with seed 7 and another input: {}", again.word())]
    });

    let input = runner::current().input();
    assert!(input.is_some_and(|input| &*input == "other input"), "the input matters");
}

/// Executes the commands of a script.
struct Script;

impl goldenscript::Runner for Script {
    type Command = Command;

    /// `judge <body> [<variable>=<value>]...`: the output of the test, and whether it passes.
    fn run(&mut self, command: &Command, _context: &Context) -> Result<String, Box<dyn Error>> {
        if command.name != "judge" {
            return Err(format!("there is no command {}", command.name).into());
        }
        let mut args = command.consume_args();
        let name = args.next_pos().ok_or("which body?")?.to_owned();
        let mut variables = Vec::new();
        while let Some(variable) = args.next_key() {
            variables.push(variable);
        }
        args.reject_next()?;

        let body = body(&name)?;
        let test = TestId::new(name.replace('-', "_"), "runner");
        let settings = settings(&variables)?;
        let judged = runner::judge(&test, &TestOptions::default(), &settings, move || body());
        let verdict = if judged.passed { "passed" } else { "failed" };
        Ok(format!("{}({verdict}, runs: {})\n", masked(&judged.text), judged.runs))
    }
}
