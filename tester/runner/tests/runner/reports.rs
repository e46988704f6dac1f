//! The exact reports of failed runs, replays and sweeps. They are recorded in `scripts/`.
//! `UPDATE_GOLDENFILES=1 cargo test -p runner` records them again.
//!
//! Some parts differ between machines or builds and are replaced: the target folder, source lines,
//! frames of backtraces, hashes of traces, and wall-clock times.

use std::error::Error;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use goldenscript::{Command, Context};
use runner::{Judgement, TestId, TestOptions};

use super::settings::settings;

/// Judges a body as the test `name`, with these `LAB_*` variables.
fn judge(
    name: &str,
    variables: &[(&str, &str)],
    body: impl Fn() + Send + Sync + 'static,
) -> Judgement {
    let settings = settings(variables).expect("valid variables");
    runner::judge(&TestId::new(name, "runner"), &TestOptions::default(), &settings, body)
}

/// The log that the test `name` has written for the default seed.
fn read_log(name: &str) -> String {
    std::fs::read_to_string(runner::folder_of(name, "1").join("log.txt")).unwrap()
}

/// Makes the current run expensive to repeat: each message costs 18 of a report's 4,000,000 steps.
fn send_messages(count: usize) {
    for _ in 0..count {
        labrt::sim::message("load", &[]);
    }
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
        "leaves-files" => Arc::new(|| {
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
        }),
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

/// Replaces the parts that differ between machines or builds.
fn masked(text: &str) -> String {
    let runs_folder = runner::runs_folder();
    let target = runs_folder.parent().expect("a folder above").display().to_string();
    let text = text.replace(&target, "target");
    text.lines().filter(|line| !is_backtrace(line)).map(masked_line).collect()
}

/// Whether a line is a frame of a backtrace (`3: name`), or its source line (`at path`).
fn is_backtrace(line: &str) -> bool {
    let line = line.trim_start();
    let is_frame = line.split_once(": ").is_some_and(|(number, _)| number.parse::<u32>().is_ok());
    is_frame || line.starts_with("at ")
}

fn masked_line(line: &str) -> String {
    let words: Vec<&str> = line.split(' ').collect();
    let masked: Vec<String> = words
        .iter()
        .enumerate()
        .map(|(index, word)| masked_word(word, &words[index + 1..]))
        .collect();
    masked.join(" ") + "\n"
}

/// Masks a trace hash, a source position, or a measurement that the `following` words identify.
fn masked_word(word: &str, following: &[&str]) -> String {
    // The hash 1 stays, because the script itself supplies it.
    let digits = word.trim_end_matches([',', ')', '.']);
    if digits.len() == 16 && u64::from_str_radix(digits, 16).is_ok_and(|hash| hash > 1) {
        return word.replace(digits, "…");
    }

    if let Some((file, _)) = word.split_once(".rs:") {
        let punctuation = if word.ends_with("):") || word.ends_with(')') {
            ")"
        } else if word.ends_with(',') {
            ","
        } else {
            ""
        };
        return format!("{file}.rs:…{punctuation}");
    }

    match following {
        [unit, ..] if unit.starts_with("wall") && word.ends_with('s') => "…".to_owned(),
        ["RPCs", "per", ..] => "…".to_owned(),
        _ => word.to_owned(),
    }
}

#[test]
fn reports_are_as_recorded() {
    goldenscript::run(&mut Script, "tests/runner/scripts/reports").expect("goldenfile");
}

/// A run with more events than the budget allows keeps the last ones. A replay writes them all.
#[test]
fn the_work_after_a_failure_has_one_budget_and_says_when_it_runs_out() {
    const EVENTS: usize = 12_000;
    let body = || {
        send_messages(100_000); // repeating these takes most of the budget
        for _ in 0..EVENTS {
            labrt::events::emit(|| labrt::events::Fault::DropsReply);
        }
        runner::fatal!("a check");
    };

    // The log has the minimum of 10,000 events, and a line about the missing ones.
    let report = judge("chatty", &[], body).text;
    let notice = "\n  out of budget: the log has only events 2001 to 12000 of 12000 (LAB_REPLAY=1";
    assert!(report.contains(notice), "{report}");
    assert_eq!(read_log("chatty").lines().count(), 1 + 10_000);

    let report = judge("chatty", &[("LAB_REPLAY", "1")], body).text;
    assert!(!report.contains("out of budget"), "{report}");
    assert_eq!(read_log("chatty").lines().count(), EVENTS);
}

/// A plan that fails however small it gets.
#[derive(Clone, Default)]
struct Endless {
    package: String,
    test: String,
    seed: u64,
    fails: String,
}

impl runner::Shrinkable for Endless {
    const SEEDS: u64 = 1;

    fn label(&mut self) -> runner::Label<'_> {
        let Endless { package, test, seed, fails } = self;
        runner::Label { package, test, seed, fails }
    }

    fn to_input(&self) -> String {
        String::new()
    }

    fn shrink(mut self, mut fails: impl FnMut(&Endless) -> Option<Endless>) -> Endless {
        while let Some(smaller) = fails(&self) {
            self = smaller;
        }
        self
    }
}

#[test]
fn shrinking_ends_after_the_same_number_of_runs_on_every_machine() {
    let judged = judge("endless", &[], || {
        runner::current().on_failure(|failed| {
            vec![format!("runs: {:?}", failed.shrink_and_save(Endless::default()).runs)]
        });
        send_messages(50_000);
        runner::fatal!("a check");
    });

    // A run costs 0.9 million steps and the traced one twice that, so three more use up the rest.
    let report = &judged.failures[0].report;
    assert!(report[2].starts_with("out of budget: shrinking stopped early"), "{report:?}");
    assert_eq!(report[3], "runs: Some(3)");
}

/// Fails a run whose polls record a finding and then call `poll`. Returns the report's first line.
fn fail_with_polling(name: &str, poll: fn() -> bool) -> String {
    let judged = judge(name, &[], move || {
        labrt::sim::look_between_steps(move |_| {
            runner::current().record_finding(&runner::Finding::new("a rule", "is broken"));
            poll()
        });
        labrt::sleep(Duration::from_millis(1));
        runner::fatal!("a check");
    });
    assert!(!judged.text.contains("NOT REPEATABLE"), "{}", judged.text);
    judged.failures[0].report[0].clone()
}

#[test]
fn polling_in_the_second_run_adds_findings_to_the_report() {
    let line = fail_with_polling("looks_read", || true);
    assert!(line.contains("is broken; this breaks the rule"), "{line}");
    assert!(read_log("looks_read").contains("is broken"));
}

#[test]
fn polling_is_left_out_if_it_changes_the_run() {
    // A random draw enters the trace hash.
    let line = fail_with_polling("looks_draw", || labrt::random_u64() > 0);
    assert!(!line.contains("is broken; this breaks the rule"), "{line}");
    assert!(!read_log("looks_draw").contains("is broken"));
}
