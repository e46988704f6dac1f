//! `make experiment`: runs a wrong design from the book, and shows how it fails.
//!
//! ```text
//!   *.bugs ──▶ the model solutions, with all ──▶ one scene, with its ──▶ the changed lines, the
//!  (list.rs)   changes behind switches           switch on and off       story, and its page
//!              (workspace.rs)                    (run.rs, ../scenes)     (page.rs)
//! ```
//!
//! A *scene* is a scripted run that provokes the failure, and its *story* lists what happened.
//!
//! A *switch* turns a change on at run time, so only the first experiment has to wait for the
//! compiler. All files are written to `target/experiments`.
//!
//! Exit codes: 0 if the experiments go as the book says; 1 if one does not; 2 for other errors.

mod diff;
mod list;
mod page;
mod readme;
mod run;
// The scenes are compiled only in the workspace of the experiments. This lets `cargo fmt` see them.
#[cfg(false)]
#[path = "../scenes/main.rs"]
mod scenes;
#[path = "../scenes/story.rs"]
mod story;
mod workspace;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context as _, Result};
use lab::options::{self, verdict};

use crate::list::Experiment;
use crate::run::{Code, SceneRun};
use crate::story::Story;
use crate::workspace::Workspace;

#[derive(clap::Parser)]
#[command(about = "Run a wrong design from the book, and see how it fails")]
struct Cli {
    /// The experiment to run. Without a name, all are listed
    name: Option<String>,
    /// Check that each scene goes as the book says, and that a lab test catches each design
    #[arg(long, conflicts_with = "name")]
    check: bool,
    /// Write the page of each experiment. This checks the scenes, but builds no lab tests
    #[arg(long, conflicts_with_all = ["name", "check"])]
    pages: bool,
    /// Draw the README's timeline, from the output of the example above it. This needs Chromium
    #[arg(long, conflicts_with_all = ["name", "check", "pages"])]
    readme: bool,
}

/// Longer lines of a report are wrapped.
const WIDTH: usize = 100;

fn main() -> ExitCode {
    options::run(|cli: Cli| execute(&cli).map(verdict))
}

/// Returns whether the experiments go as the book says.
fn execute(cli: &Cli) -> Result<bool> {
    let root = handout::root()?;
    let all = list::read(&root)?;
    let no_lab_tests = BTreeSet::new();

    if let Some(name) = &cli.name {
        let experiment = find(&all, name)?;
        demonstrate(experiment, &Workspace::build(&root, &all, &[experiment], &no_lab_tests)?)
    } else if cli.check {
        check_all(&root, &all, Scope::ScenesAndLabTests)
    } else if cli.pages {
        check_all(&root, &all, Scope::Scenes)
    } else if cli.readme {
        readme::draw(&Workspace::build(&root, &all, &[], &no_lab_tests)?)?;
        Ok(true)
    } else {
        println!("Run one of these with `make experiment NAME=…`:\n{}", table(&all));
        Ok(true)
    }
}

fn find<'a>(all: &'a [Experiment], name: &str) -> Result<&'a Experiment> {
    all.iter().find(|experiment| experiment.name == name).with_context(|| {
        format!("there is no experiment {name:?}. Choose one of these:\n{}", table(all))
    })
}

/// One line for each experiment, with its name and its design.
fn table(all: &[Experiment]) -> String {
    let width = all.iter().map(|experiment| experiment.name.len()).max().unwrap_or(0);
    let row =
        |experiment: &Experiment| format!("  {:width$}  {}", experiment.name, experiment.design);
    all.iter().map(row).collect::<Vec<_>>().join("\n")
}

/// What the scene of an experiment has shown.
struct SceneResult {
    /// The lines that tell what happens with the wrong design.
    report: Vec<String>,
    /// How that differs from what the book says, if it does.
    discrepancy: Option<String>,
    page: PathBuf,
}

/// Runs the scene of an experiment with and without the change, and writes its page.
fn run_scene(experiment: &Experiment, workspace: &Workspace) -> Result<SceneResult> {
    let correct = run::scene(experiment, workspace, Code::Correct)?.story;
    let SceneRun { story: changed, folder } = run::scene(experiment, workspace, Code::Changed)?;
    let correct_ending = correct.steps.last().map_or("", |step| &step.text);

    let records = page::read_trace(&changed, &folder)?;
    let discrepancy = find_discrepancy(experiment, &correct, &changed)
        .or_else(|| page::misplaced_step(&changed, &records));
    let page = page::write(experiment, workspace, &changed, records, correct_ending)?;
    Ok(SceneResult { report: report(&changed, correct_ending), discrepancy, page })
}

/// The lines that tell a story. `correct_ending` is its last step with the correct code.
fn report(story: &Story, correct_ending: &str) -> Vec<String> {
    let mut lines = vec!["What happens:".to_owned()];
    for (number, step) in (1..).zip(&story.steps) {
        lines.push(format!("{number:3}. {}.", step.text));
    }
    if let Some((_, logs)) = &story.logs {
        lines.push(String::new());
        lines.extend_from_slice(logs);
    }

    lines.push(String::new());
    lines.push(format!("The harm: {}.", story.harm.as_deref().unwrap_or("none")));
    lines.push(format!("With the correct code: {correct_ending}."));
    lines
}

/// Prints the change and what comes of it. Returns whether that is what the book says.
fn demonstrate(experiment: &Experiment, workspace: &Workspace) -> Result<bool> {
    let diff = workspace.diff(&experiment.edits)? + &workspace.diff(&experiment.support)?;
    println!("Wrong design: {}\n\n{diff}", experiment.design);

    let SceneResult { report, discrepancy, page } = run_scene(experiment, workspace)?;
    for line in report {
        println!("{}", wrapped(&line));
    }
    println!("\ncaught by: the test {}", experiment.lab_test.name);
    println!("explained in: {}\npage: {}", experiment.chapter, page.display());

    if let Some(discrepancy) = &discrepancy {
        eprintln!("{discrepancy}\nHas the code in solutions/ been changed?");
    }
    Ok(discrepancy.is_none())
}

/// What [`check_all`] runs for each experiment.
#[derive(Clone, Copy, PartialEq)]
enum Scope {
    Scenes,
    ScenesAndLabTests,
}

/// Runs all experiments with and without their changes, and writes their pages. Returns whether
/// they go as the book says.
fn check_all(root: &Path, all: &[Experiment], scope: Scope) -> Result<bool> {
    let mut tested_packages = BTreeSet::new();
    if scope == Scope::ScenesAndLabTests {
        tested_packages.extend(all.iter().map(|experiment| experiment.lab_test.package.clone()));
    }
    let workspace = &Workspace::build(root, all, &Vec::from_iter(all), &tested_packages)?;

    let mut failed = 0;
    for experiment in all {
        let mut problems = Vec::from_iter(run_scene(experiment, workspace)?.discrepancy);
        if scope == Scope::ScenesAndLabTests {
            problems.extend(lab_test_problem(experiment, workspace)?);
        }
        if problems.is_empty() {
            println!("ok   {}", experiment.name);
        } else {
            println!("FAIL {}: {}", experiment.name, problems.join("\n"));
            failed += 1;
        }
    }

    println!("{} of {} experiments go as the book says", all.len() - failed, all.len());
    Ok(failed == 0)
}

/// Runs the experiment's lab test, which must pass with the correct code and fail with the change.
/// Returns a message if it does not.
fn lab_test_problem(experiment: &Experiment, workspace: &Workspace) -> Result<Option<String>> {
    let test = &experiment.lab_test.name;
    if let Some(report) = run::lab_test_failure(experiment, workspace, Code::Correct)? {
        return Ok(Some(format!("{test} fails without the change:\n{}", report.join("\n"))));
    }
    if run::lab_test_failure(experiment, workspace, Code::Changed)?.is_none() {
        return Ok(Some(format!("{test} does not catch the change")));
    }
    Ok(None)
}

/// How the two stories of a scene differ from what the book says, if they do.
fn find_discrepancy(experiment: &Experiment, correct: &Story, changed: &Story) -> Option<String> {
    // The correct ending is left empty, so that an expected phrase cannot be found in it.
    let report_text = |story| report(story, "").join("\n");
    if correct.harm.is_some() {
        return Some(format!(
            "The scene ends in harm even without the change:\n{}",
            report_text(correct)
        ));
    }

    let text = report_text(changed);
    if changed.harm.is_none() {
        return Some(format!("The change harms nobody, although it should:\n{text}"));
    }
    if let Some(missing) = experiment.fails_with.iter().find(|words| !text.contains(*words)) {
        return Some(format!("The story does not say {missing:?}:\n{text}"));
    }

    let phrase = experiment.fails_with.first()?;
    let blamed = &changed.steps.iter().find(|step| step.text.contains(phrase))?.text;
    let is_correct = correct.steps.iter().any(|step| step.text == *blamed);
    is_correct.then(|| {
        format!(
            "The page blames a step that the correct code takes too: {blamed}\n\
             Begin `fails with:` with a phrase of the first step that is wrong."
        )
    })
}

/// Breaks a line between words. The continuation is indented further than its beginning.
fn wrapped(line: &str) -> String {
    let indent = " ".repeat(line.len() - line.trim_start().len() + 3);
    let options = textwrap::Options::new(WIDTH)
        .subsequent_indent(&indent)
        .break_words(false)
        .word_splitter(textwrap::WordSplitter::NoHyphenation);
    textwrap::fill(line, options)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn anything_but_the_expected_harm_is_a_discrepancy() {
        // This experiment expects the phrases "two leaders" and "votes twice".
        let experiment = &list::parse(list::tests::ENTRY).unwrap()[0];
        let story = |step: &str, harm: Option<&str>| Story {
            steps: vec![story::Step { text: step.to_owned(), ..story::Step::default() }],
            harm: harm.map(str::to_owned),
            ..Story::default()
        };
        let fine = story("S1 refuses", None);
        let harmed = story("votes twice", Some("two leaders"));
        let discrepancy = |correct, changed| find_discrepancy(experiment, correct, changed);

        assert_eq!(discrepancy(&fine, &harmed), None);
        assert!(discrepancy(&fine, &fine).unwrap().contains("harms nobody"));
        assert!(discrepancy(&harmed, &harmed).unwrap().contains("even without the change"));
        let other = story("S1 panics", Some("two leaders"));
        assert!(discrepancy(&fine, &other).unwrap().contains("does not say \"votes twice\""));

        let shared_step = "S1 votes twice, but not for two leaders";
        let correct = story(shared_step, None);
        let changed = story(shared_step, Some("a write is lost"));
        assert!(discrepancy(&correct, &changed).unwrap().contains("the correct code takes too"));
    }
}
