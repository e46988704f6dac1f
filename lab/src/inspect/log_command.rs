//! `lab log`: the trace of a run in columns. Without a test, it is the last run.

use std::io::{self, BufWriter, IsTerminal as _, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result, bail};
use clap::Args;
use events::Record;
use view::columns::{Columns, Layout};
use view::trace::Records;

use crate::cli::choice::TestChoice;
use crate::inspect::last_run::{self, LastRun, modified};
use crate::inspect::replay::{self, Replay};
use crate::options::{typed, warn_unused};
use crate::parts;

#[derive(Clone, Copy, PartialEq, Eq, Debug, clap::ValueEnum)]
enum Topic {
    /// Roles, terms and votes
    Election,
    /// Log and commit index, AppendEntries, saves
    Append,
    /// Snapshots saved, sent, installed
    Snapshot,
    /// The steps of each call
    Rpc,
    /// Services: operations of clerks, replicated state machines, shards
    Kv,
    /// Starts, crashes, partitions and other faults, checks
    Fault,
    /// Coverage points: lines of code that a good set of runs should reach
    Mark,
}

impl From<Topic> for events::Topic {
    fn from(topic: Topic) -> events::Topic {
        match topic {
            Topic::Election => events::Topic::Election,
            Topic::Append => events::Topic::Append,
            Topic::Snapshot => events::Topic::Snapshot,
            Topic::Rpc => events::Topic::Rpc,
            Topic::Kv => events::Topic::Service,
            Topic::Fault => events::Topic::Fault,
            Topic::Mark => events::Topic::Mark,
        }
    }
}

/// The run to print, and the part of it.
#[derive(Args)]
pub struct LogArgs {
    #[command(flatten)]
    choice: TestChoice,
    /// The seed of the run; default: the seed of the last run, or of the only trace there is
    #[arg(long)]
    seed: Option<u64>,
    /// Print this trace instead of the trace of a test
    #[arg(long)]
    file: Option<PathBuf>,
    /// The topics to print, with commas; default: all but rpc and mark
    #[arg(long, value_delimiter = ',', value_enum)]
    topics: Vec<Topic>,
    /// The nodes to print, such as S0,S2 or server-1-0; default: all
    #[arg(long, value_delimiter = ',')]
    nodes: Vec<String>,
    /// Start at this time, in seconds
    #[arg(long, value_name = "SECONDS")]
    from: Option<f64>,
    /// End at this time, in seconds
    #[arg(long, value_name = "SECONDS")]
    to: Option<f64>,
    /// The length of a line in characters; default: the width of the terminal
    #[arg(long)]
    width: Option<usize>,
    /// Print without colours; the default if the output is not a terminal
    #[arg(long)]
    no_color: bool,
    /// Print colours, even if the output is not a terminal
    #[arg(long, conflicts_with = "no_color")]
    color: bool,
}

/// The line width to use if the terminal's width is unknown.
const DEFAULT_WIDTH: usize = 160;

const DEFAULT_TOPICS: &[Topic] =
    &[Topic::Election, Topic::Append, Topic::Snapshot, Topic::Kv, Topic::Fault];

impl LogArgs {
    fn layout(&self) -> Result<Layout> {
        let topics = if self.topics.is_empty() { DEFAULT_TOPICS } else { &self.topics };
        let declines_colour = self.no_color || std::env::var_os("NO_COLOR").is_some();
        Ok(Layout {
            width: self.width.or_else(width_of_terminal).unwrap_or(DEFAULT_WIDTH),
            colour: self.color || (io::stdout().is_terminal() && !declines_colour),
            topics: topics.iter().copied().map(Into::into).collect(),
            nodes: self.nodes.clone(),
            from: seconds_to_nanos(self.from)?.unwrap_or(0),
            to: seconds_to_nanos(self.to)?.unwrap_or(u64::MAX),
        })
    }
}

/// Prints the trace. If it does not exist yet, the run is repeated to create it.
pub fn print_log(args: &LogArgs) -> Result<()> {
    if let Some(path) = &args.file {
        args.choice.warn_unused(&[("seed", args.seed.is_some())]);
        return print_trace(path, args);
    }

    let path = find_or_create_trace(args)?;
    if let Some(run_name) = path.parent().and_then(Path::file_name) {
        eprintln!("{}", run_name.display());
    }
    print_trace(&path, args)
}

fn print_trace(path: &Path, args: &LogArgs) -> Result<()> {
    let name = path.display();
    let records = Records::open(path).with_context(|| format!("cannot read {name}"))?;
    let omitted_events = records.cut();
    let records: Vec<Record> =
        records.collect::<io::Result<_>>().with_context(|| name.to_string())?;

    let layout = args.layout()?;
    let mut columns = Columns::of(records.iter(), &layout);
    let mut print = || -> io::Result<()> {
        let mut out = BufWriter::new(io::stdout().lock());
        if omitted_events > 0 {
            writeln!(out, "(the first {omitted_events} events were left out)")?;
        }
        columns.print(records.iter(), &layout, &mut out)?;
        out.flush()
    };
    let printed = print();
    if let Some(problem) = columns.problem(&layout) {
        eprintln!("warning: {problem}");
    }
    match printed {
        // The reader, such as `head`, needs no more output.
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
        other => Ok(other?),
    }
}

/// Converts the value of an option to the unit of a trace.
pub(crate) fn seconds_to_nanos(seconds: Option<f64>) -> Result<Option<u64>> {
    match seconds {
        None => Ok(None),
        Some(seconds) if (0.0..1e9).contains(&seconds) => Ok(Some((seconds * 1e9).round() as u64)),
        Some(seconds) => bail!("{seconds}: must be a number of seconds, not less than 0"),
    }
}

fn width_of_terminal() -> Option<usize> {
    let columns = std::env::var("COLUMNS").ok().and_then(|columns| columns.parse().ok());
    // Reads the size, such as `24 80`, of the terminal on standard input.
    let size = || {
        let size = Command::new("stty").arg("size").stderr(Stdio::null()).output().ok()?.stdout;
        String::from_utf8(size).ok()?.split_whitespace().nth(1)?.parse().ok()
    };
    columns.or_else(size).filter(|width| *width > 0)
}

/// The trace of the requested run. A trace from before the last command that ran tests may belong
/// to other code, so in that case the run is repeated.
fn find_or_create_trace(args: &LogArgs) -> Result<PathBuf> {
    let (last, command_start) = last_run::read();
    let run = requested_run(args, last)?;
    if run.is_on_threads {
        eprintln!("warning: a run on threads has no log, so this is another run, in the simulator");
    }

    let folder = runner::runs_folder();
    let seed = run.seed;
    let current_traces = |test: &str| {
        let mut found = traces(&folder, test, seed);
        found.retain(|path| modified(path) >= command_start);
        found
    };

    let found = current_traces(&run.test);
    if let [path] = found.as_slice() {
        return Ok(path.clone());
    }
    if !found.is_empty() {
        let list: Vec<String> =
            found.iter().map(|path| typed("file", &path.display().to_string())).collect();
        bail!("there are traces of several runs:\n  {}", list.join("\n  "));
    }

    let run = replay::prepare(&Replay::of(run, &args.choice))?;
    // The report is not part of the log. Failing runs are the ones that people want to read.
    run.repeat(&mut io::stderr())?;
    let newest = current_traces(run.test.name()).into_iter().max_by_key(|path| modified(path));
    newest.with_context(|| format!("no trace of {} in {}", run.test.name(), folder.display()))
}

/// The run that the options select. What they leave open is taken from the `last` run.
fn requested_run(args: &LogArgs, last: Option<LastRun>) -> Result<LastRun> {
    let lab = args.choice.parts.text();

    // The last run's seed and schedule apply only as long as the test is the same.
    let run = match (&args.choice.test, last) {
        (Some(test), Some(last)) if last.test == *test => {
            LastRun { lab: if lab.is_empty() { last.lab } else { lab }, ..last }
        }
        (Some(test), _) => LastRun::new(lab, test, None),
        (None, Some(last)) => {
            let parts = parts::parse("", &lab).unwrap_or_default();
            let is_in_lab =
                lab == last.lab || parts.iter().any(|part| last.test.contains(part.filter));
            let reason = format!("the last run is shown unless you add {}", typed("test", "name"));
            warn_unused(&[("lab", !lab.is_empty() && !is_in_lab)], &reason);
            last
        }
        (None, None) => {
            let test = typed("test", "name");
            let seed = typed("seed", "n");
            let file = typed("file", "path");
            bail!("no test has run yet: select a run with {test} {seed}, or {file}")
        }
    };

    Ok(match args.seed {
        // A schedule has a seed of its own.
        Some(seed) if run.seed != Some(seed) => LastRun { seed: Some(seed), schedule: None, ..run },
        _ => run,
    })
}

/// The traces of the tests with exactly this name or, if there are none, of those whose names
/// contain it.
fn traces(folder: &Path, test: &str, seed: Option<u64>) -> Vec<PathBuf> {
    let name = test.rsplit("::").next().unwrap_or(test);
    let Ok(entries) = std::fs::read_dir(folder) else { return Vec::new() };

    let mut exact = Vec::new();
    let mut partial = Vec::new();
    for entry in entries.flatten() {
        // The folder of a run is called `<test>-<seed>`.
        let run = entry.file_name().to_string_lossy().into_owned();
        let Some((run_test, run_seed)) = run.rsplit_once('-') else { continue };
        let path = entry.path().join("trace.jsonl");
        if seed.is_some_and(|seed| run_seed != seed.to_string()) || !path.is_file() {
            continue;
        }
        if run_test == name {
            exact.push(path);
        } else if run_test.contains(name) {
            partial.push(path);
        }
    }

    let mut paths = if exact.is_empty() { partial } else { exact };
    paths.sort();
    paths
}
