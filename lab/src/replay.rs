//! `lab replay`: repeats one run and saves its files in `target/lab/<test>-<seed>/`.

use std::fs::File;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};

use anyhow::{Context as _, Result, bail};
use runner::InputHead;

use crate::binaries::{Build, Selection, Test, absolute};
use crate::last_run::{CommandStart, LastRun};
use crate::options::number;
use crate::parts::{self, PARTS, Part};
use crate::worker::describe_end;
use crate::{What, Which, typed};

#[derive(clap::Args)]
pub struct Replay {
    #[command(flatten)]
    which: Which,
    /// The seed of the run; default: the test's own
    #[arg(long, value_parser = number(0))]
    seed: Option<u64>,
    /// The trace hash that the run must have
    #[arg(long, value_name = "HASH")]
    expect: Option<String>,
    /// Follow this schedule of faults; add --test if the file names no test
    #[arg(long, value_name = "FILE", conflicts_with = "seed")]
    schedule: Option<PathBuf>,
}

impl Replay {
    /// The replay of `run`, with the build options of `which`.
    pub(crate) fn of(run: LastRun, which: &Which) -> Replay {
        let LastRun { lab, test, seed, schedule, .. } = run;
        let (profile, binary) = (which.profile.clone(), which.binary.clone());
        let which = Which { what: What::named(&lab), test: Some(test), profile, binary };
        Replay { which, seed, expect: None, schedule }
    }

    /// Warns of the options that choose a run, for a command that reads a file instead.
    pub(crate) fn warn_unused(&self) {
        self.which.warn_unused(&[("expect", self.expect.is_some())]);
    }
}

/// A run whose test is built.
pub(crate) struct Prepared {
    pub test: Test,
    /// `None` means the test's default seed.
    seed: Option<u64>,
    /// An absolute path, because the test runs in the folder of its package.
    schedule: Option<PathBuf>,
    expect: Option<String>,
}

/// Repeats a run, which becomes the one that `lab log` shows. Returns whether both runs are equal
/// and pass.
pub fn replay(asked: &Replay) -> Result<bool> {
    let run = prepare(asked)?;
    let (lab, test) = (asked.which.what.text(), run.test.name());
    let last = LastRun { schedule: run.schedule.clone(), ..LastRun::new(lab, test, run.seed) };
    CommandStart::now().remember(&last);
    run.repeat(&mut io::stdout())
}

/// Repeats a run, whether it passes or not. Returns its folder.
pub fn record(asked: &Replay) -> Result<PathBuf> {
    let mut run = prepare(asked)?;
    let folder = runner::folder_of(run.test.name(), &run.seed.get_or_insert(1).to_string());
    // Remove any old trace, so that it is not mistaken for this run's if the run writes none.
    let _ = std::fs::remove_file(folder.join(view::trace::TRACE_FILE));
    // Only the output tells whether the run has the expected hash.
    let out: &mut dyn Write =
        if run.expect.is_some() { &mut io::stderr() } else { &mut io::sink() };
    run.run(out)?;
    Ok(folder)
}

/// Finds the test, and builds it.
pub(crate) fn prepare(asked: &Replay) -> Result<Prepared> {
    let Replay { which, seed, expect, schedule } = asked;
    let schedule =
        &schedule.as_deref().map(crate::play::former_scenes::schedule_file).transpose()?;
    let head = schedule.as_deref().map(read_schedule).transpose()?;
    let in_file = head.as_ref().map(|head| &head.test).filter(|test| !test.is_empty());
    let name = match (which.test.as_ref().or(in_file), schedule) {
        (Some(name), _) => name,
        (None, Some(path)) => bail!(
            "{} does not say which test should follow it: add an option such as {}",
            path.display(),
            typed("test", "nemesis_raft")
        ),
        (None, None) => bail!("no test was selected: use {}", typed("test", "name")),
    };
    let selection = match (&which.binary, &head, parts::of_test(name)) {
        (Some(binary), ..) => Selection::Binary(binary.clone()),
        _ if !which.what.is_empty() => which.what.selection()?,
        (_, Some(head), _) if !head.package.is_empty() => selection_of(head),
        (.., Some(part)) => Selection::Parts(vec![part]),
        _ => Selection::all(),
    };
    let build = Build { selection, profile: which.profile_or(crate::binaries::QUICK) };
    let test = if schedule.is_some() && !which.what.is_empty() {
        // The test of a scene belongs to no part, so the part only says what to build.
        crate::play::find(&build, Some(name))?
    } else {
        only_match(&build.tests(Some(name))?, name)?.clone()
    };
    // The test would ignore such a schedule, and might pass.
    if let Some((path, other)) = schedule.as_ref().zip(in_file.filter(|it| *it != test.name())) {
        bail!("{} is a schedule for {other}, not for {}", path.display(), test.name());
    }
    let (seed, schedule) =
        (head.map(|head| head.seed).or(*seed), schedule.as_deref().map(absolute));
    Ok(Prepared { test, seed, schedule, expect: expect.clone() })
}

fn read_schedule(path: &Path) -> Result<InputHead> {
    let name = path.display();
    let text = std::fs::read_to_string(path).with_context(|| format!("cannot read {name}"))?;
    serde_json::from_str(&text).with_context(|| format!("{name} is not a schedule"))
}

/// The part of the labs that has the test of a schedule, or its package if it belongs to no part.
fn selection_of(schedule: &InputHead) -> Selection {
    let (package, test) = (schedule.package.as_str(), schedule.test.as_str());
    let fits = |part: &&Part| part.packages.contains(&package) && test.contains(part.filter);
    match PARTS.iter().find(fits) {
        Some(part) => Selection::Parts(vec![part]),
        None => Selection::Packages(vec![package.to_owned()]),
    }
}

/// The only test that `name` selects.
pub(crate) fn only_match<'a>(tests: &'a [Test], name: &str) -> Result<&'a Test> {
    match tests {
        [test] => Ok(test),
        _ => {
            const SHOWN: usize = 10;
            let names: Vec<&str> =
                tests.iter().take(SHOWN).map(|test| test.path.as_str()).collect();
            let more = match tests.len() - names.len() {
                0 => String::new(),
                more => format!(" and {more} more"),
            };
            bail!("{} matches several tests: {}{more}", typed("test", name), names.join(", "))
        }
    }
}

impl Prepared {
    /// Repeats the run, and writes its report to `out`. Returns whether it repeats and passes.
    pub(crate) fn repeat(&self, out: &mut dyn Write) -> Result<bool> {
        let (status, ended) = self.run(out)?;
        if status.code().is_none() || !ended {
            writeln!(
                out,
                "the test process exited during the run: {}",
                describe_end(status, &[]).0
            )?;
        }
        if status.code().is_none() {
            writeln!(out, "  log: {}", self.log_line_by_line()?.display())?;
        }
        Ok(status.success() && ended)
    }

    fn command(&self) -> Command {
        let mut command = self.test.command();
        command.envs(self.seed.map(|seed| ("LAB_SEED", seed.to_string())));
        command.envs(self.schedule.as_ref().map(|path| ("LAB_SCHEDULE", path)));
        command
    }

    /// Runs the test and writes its output to `out`, without the lines of the test runner. Returns
    /// the exit status, and whether the test finished before the process exited.
    fn run(&self, out: &mut dyn Write) -> Result<(ExitStatus, bool)> {
        let mut command = self.command();
        command.env("LAB_REPLAY", "1").envs(self.expect.as_ref().map(|hash| ("LAB_EXPECT", hash)));
        let mut output = crate::test::Output::new([self.test.path.as_str()].into());
        output.quiet = true;
        let status = output.run(&mut command, out)?;
        Ok((status, output.has_ended()))
    }

    /// Handles a run whose process exits before it can write its files. The run is repeated, and
    /// each log line is written immediately. Returns the path of the log.
    fn log_line_by_line(&self) -> Result<PathBuf> {
        let run = self.seed.map_or_else(|| "fixed".to_owned(), |seed| seed.to_string());
        let folder = runner::folder_of(self.test.name(), &run);
        let path = folder.join("log.txt");
        std::fs::create_dir_all(&folder)
            .and_then(|()| File::create(&path))
            .and_then(|file| {
                self.command().env("LAB_LOG", "trace").stdout(Stdio::null()).stderr(file).status()
            })
            .with_context(|| format!("cannot write {}", path.display()))?;
        Ok(path)
    }
}
