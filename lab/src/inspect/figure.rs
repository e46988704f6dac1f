//! `lab figure`: the Raft logs at one moment of a run, as text or as an SVG figure.

use std::path::PathBuf;

use anyhow::{Context as _, Result, bail};
use view::Timeline;
use view::trace::TRACE_FILE;

use crate::cli::output_file::check_replaceable;
use crate::inspect::log_command::seconds_to_nanos;
use crate::inspect::replay::{self, Replay};
use crate::options::number;

/// Every figure that this command writes begins with this text.
const START_OF_FIGURE: &[u8] = br#"<svg xmlns="http://www.w3.org/2000/svg" width=""#;

#[derive(clap::Args)]
pub struct Figure {
    #[command(flatten)]
    run: Replay,
    /// Read this trace instead of running a test
    #[arg(long, conflicts_with_all = ["test", "seed", "schedule"])]
    file: Option<PathBuf>,
    /// The moment, in seconds; default: the end of the run
    #[arg(long, value_name = "SECONDS")]
    at: Option<f64>,
    /// The group of servers; default: the first one that runs Raft
    #[arg(long)]
    group: Option<u64>,
    /// The log index to keep in view if the logs do not fit; default: the first conflict, or the
    /// end
    #[arg(long)]
    index: Option<u64>,
    /// The largest number of columns. Runs of similar entries are folded to fit
    #[arg(long, default_value = "14", value_parser = number(1))]
    columns: u64,
    /// Write an SVG figure to this file, instead of printing text
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
}

/// Draws the logs from a trace. Without `--file`, the run is repeated to record one.
pub fn figure(args: &Figure) -> Result<()> {
    let at = seconds_to_nanos(args.at)?;
    if let Some(path) = &args.out {
        let is_figure = |content: &[u8]| content.starts_with(START_OF_FIGURE);
        check_replaceable("out", path, "a figure of this command", is_figure)?;
    }

    let trace = match &args.file {
        Some(file) => {
            args.run.warn_unused();
            file.clone()
        }
        None => replay::record_trace(&args.run)?.join(TRACE_FILE),
    };
    let timeline =
        Timeline::open(&trace).with_context(|| format!("cannot read {}", trace.display()))?;

    let group = choose_group(&timeline, args.group)?;
    let end = timeline.end();
    if at.is_some_and(|at| at > end) {
        bail!("the run ends at {:.3} s; choose an earlier moment", end as f64 / 1e9);
    }

    let columns = usize::try_from(args.columns).unwrap_or(usize::MAX);
    let picture = timeline.logs(group, at.unwrap_or(end), args.index, columns);
    match &args.out {
        Some(path) => std::fs::write(path, picture.svg())
            .with_context(|| format!("cannot write {}", path.display()))?,
        None => println!("{}", picture.text().join("\n")),
    }
    Ok(())
}

/// The `requested` group of servers, or else the first one that runs Raft.
fn choose_group(timeline: &Timeline, requested: Option<u64>) -> Result<u64> {
    let groups = timeline.raft_groups();
    let Some(&first) = groups.first() else {
        bail!("this run has no Raft servers, so there are no logs to draw");
    };
    let group = requested.unwrap_or(first);
    if !groups.contains(&group) {
        bail!("group {group} runs no Raft in this run; choose one of {groups:?}");
    }
    Ok(group)
}
