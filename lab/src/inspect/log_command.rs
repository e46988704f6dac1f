//! `lab log`: the trace of a run in columns. Without a test, it is the last run.
//!
//! A *trace* lists the events of one simulated run. Each node gets a column, and time runs
//! downwards. This file handles the options, and leaves the drawing to [`Columns`].

use std::io::{self, BufWriter, IsTerminal as _, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result, bail};
use clap::Args;
use events::Record;
use view::columns::{Columns, Layout};
use view::trace::Records;

use crate::cli::choice::TestChoice;
use crate::inspect::find_trace::find_or_create_trace;

// The values of `--topics`. They mirror `events::Topic`, and add the texts for `--help`.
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
    /// The topics to print, with commas; default: all but mark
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
    &[Topic::Election, Topic::Append, Topic::Snapshot, Topic::Rpc, Topic::Kv, Topic::Fault];

impl LogArgs {
    /// What to print and how, with defaults for the options that are not given.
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

    let path = find_or_create_trace(&args.choice, args.seed)?;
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
    let printed = print_records(&mut columns, &records, omitted_events, &layout);
    if let Some(problem) = columns.problem(&layout) {
        eprintln!("warning: {problem}");
    }
    match printed {
        // The reader, such as `head`, needs no more output.
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
        other => Ok(other?),
    }
}

/// Writes `records` to stdout. The trace of a long run lacks its first `omitted_events`.
fn print_records(
    columns: &mut Columns,
    records: &[Record],
    omitted_events: u64,
    layout: &Layout,
) -> io::Result<()> {
    let mut out = BufWriter::new(io::stdout().lock());
    if omitted_events > 0 {
        writeln!(out, "(the first {omitted_events} events were left out)")?;
    }
    columns.print(records.iter(), layout, &mut out)?;
    out.flush()
}

/// Converts the value of an option to the unit of a trace.
pub(crate) fn seconds_to_nanos(seconds: Option<f64>) -> Result<Option<u64>> {
    match seconds {
        None => Ok(None),
        Some(seconds) if (0.0..1e9).contains(&seconds) => Ok(Some((seconds * 1e9).round() as u64)),
        Some(seconds) => bail!("{seconds}: must be a number of seconds, not less than 0"),
    }
}

/// The width that `COLUMNS` gives, or else that of the terminal to which the log is printed.
fn width_of_terminal() -> Option<usize> {
    let columns = std::env::var("COLUMNS").ok().and_then(|columns| columns.parse().ok());
    columns.or_else(width_of_stdout).filter(|width| *width > 0)
}

/// `None` for a file or a pipe, whose contents should not depend on the size of the user's window.
fn width_of_stdout() -> Option<usize> {
    if !io::stdout().is_terminal() {
        return None;
    }

    // `stty size` prints the rows and columns, such as `24 80`, of the terminal on its stdin.
    let mut stty = Command::new("stty");
    stty.arg("size").stdin(io::stdout()).stderr(Stdio::null());
    let size = String::from_utf8(stty.output().ok()?.stdout).ok()?;
    size.split_whitespace().nth(1)?.parse().ok()
}
