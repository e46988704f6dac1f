//! `lab figure`: the Raft logs at one moment of a run, as text or as an SVG figure.

use std::path::PathBuf;

use anyhow::{Context as _, Result, bail};
use view::Timeline;
use view::trace::TRACE_FILE;

use crate::options::number;
use crate::replay::{self, Replay};
use crate::show::nanos;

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

pub fn figure(asked: &Figure) -> Result<()> {
    let at = nanos(asked.at)?;
    let trace = match &asked.file {
        Some(file) => {
            asked.run.warn_unused();
            file.clone()
        }
        None => replay::record(&asked.run)?.join(TRACE_FILE),
    };
    let timeline =
        Timeline::open(&trace).with_context(|| format!("cannot read {}", trace.display()))?;
    let (groups, end) = (timeline.raft_groups(), timeline.end());
    let group = match (asked.group, groups.first()) {
        (_, None) => bail!("this run has no Raft servers, so there are no logs to draw"),
        (None, Some(first)) => *first,
        (Some(group), _) if groups.contains(&group) => group,
        (Some(group), _) => {
            bail!("group {group} runs no Raft in this run; choose one of {groups:?}")
        }
    };
    if at.is_some_and(|at| at > end) {
        bail!("the run ends at {:.3} s; choose an earlier moment", end as f64 / 1e9);
    }
    let columns = usize::try_from(asked.columns).unwrap_or(usize::MAX);
    let picture = timeline.logs(group, at.unwrap_or(end), asked.index, columns);
    match &asked.out {
        Some(path) => std::fs::write(path, picture.svg())
            .with_context(|| format!("cannot write {}", path.display()))?,
        None => println!("{}", picture.text().join("\n")),
    }
    Ok(())
}
