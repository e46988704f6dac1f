//! The command line.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use clap::{Args, Parser, Subcommand, ValueEnum};
use porcupine::formats::Value;

/// Checks whether recorded histories are linearizable.
#[derive(Parser)]
#[command(name = "porcupine", version)]
pub(crate) struct Command {
    #[command(subcommand)]
    pub(crate) what: What,
}

#[derive(Subcommand)]
pub(crate) enum What {
    /// Check whether histories are linearizable (exit status 0: yes, 1: no, 2: cannot be checked,
    /// 3: unknown)
    Check(Wanted),
    /// Render a history as HTML (exit status 0 if the page was written, whatever the verdict)
    Show {
        /// The history file, optionally compressed with gzip or zstd; - reads standard input
        file: PathBuf,
        #[command(flatten)]
        how: How,
        /// The HTML file to write
        #[arg(long, value_name = "OUT")]
        html: PathBuf,
        /// Add annotations, such as injected faults, from a file with one JSON object per line
        #[arg(long, value_name = "FILE")]
        annotations: Option<PathBuf>,
    },
}

#[derive(Args)]
pub(crate) struct Wanted {
    /// History files (plain, gzip or zstd) or Jepsen and Maelstrom run directories; - is stdin
    #[arg(required = true)]
    pub(crate) files: Vec<PathBuf>,
    #[command(flatten)]
    pub(crate) how: How,
    /// Print a minimal set of operations that contradict each other
    #[arg(long)]
    pub(crate) explain: bool,
    /// Print a JSON object for each file, with the verdict of each partition
    #[arg(long)]
    pub(crate) json: bool,
    /// Render the history (the first one, if there are several) into this HTML file
    #[arg(long, value_name = "OUT")]
    pub(crate) html: Option<PathBuf>,
    /// Add annotations, such as injected faults, from a file with one JSON object per line
    #[arg(long, value_name = "FILE", requires = "html")]
    pub(crate) annotations: Option<PathBuf>,
    /// Whether only a picture was requested.
    #[arg(skip)]
    pub(crate) show: bool,
}

#[derive(Args)]
pub(crate) struct How {
    /// The model of the object [default: detected from the operations]
    #[arg(long)]
    pub(crate) model: Option<ModelName>,
    /// The format of the file [default: detected from its beginning]
    #[arg(long)]
    pub(crate) format: Option<FormatName>,
    /// The initial value of the object, in EDN, such as 0 or '{:x 0 :y 0}'
    #[arg(long, value_name = "VALUE", value_parser = Value::from_edn, allow_hyphen_values = true)]
    pub(crate) init: Option<Value>,
    /// Treat the operation named OLD as NEW, such as debit=transfer; may be repeated
    #[arg(long, value_name = "OLD=NEW", value_parser = rename, value_delimiter = ',')]
    pub(crate) rename: Vec<(String, String)>,
    /// Where to find the key of an operation
    #[arg(long, value_enum, default_value_t = Keys::Auto)]
    pub(crate) keys: Keys,
    /// The meaning of a failed compare-and-set
    #[arg(long, value_enum, default_value_t = FailedCas::DidNotHappen)]
    pub(crate) failed_cas: FailedCas,
    /// Accept a file without operations
    #[arg(long)]
    pub(crate) allow_empty: bool,
    /// Give up after this much time in total, such as 500ms, 30s or 2m
    #[arg(long, value_parser = duration)]
    pub(crate) timeout: Option<Duration>,
    /// Stop after this number of steps for a partition; unlike a time limit, it gives the same
    /// result on every machine
    #[arg(long)]
    pub(crate) steps: Option<u64>,
    /// Give up when the process uses this much memory, such as 500M or 4G
    #[arg(long, value_parser = size)]
    pub(crate) memory: Option<usize>,
    /// Number of threads that check partitions [default: number of cores]
    #[arg(long)]
    pub(crate) threads: Option<usize>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum ModelName {
    /// get, put with a version (JSON lines only)
    VersionedKv,
    /// get, put, append
    AppendKv,
    /// get, put, delete, cas
    Kv,
    /// read, write, cas
    Register,
    /// txn of read and write
    MultiRegister,
    /// add, add-and-get, read
    Counter,
    /// add, remove, contains, read
    Set,
    /// enqueue, dequeue
    Queue,
    /// insert, remove-min, min
    PriorityQueue,
    /// txn of read and append
    ListAppend,
    /// transfer, read
    Bank,
    /// acquire, release; any client may release
    Mutex,
    /// acquire, release; only the owner may release
    Lock,
    /// acquire, release; the owner may acquire repeatedly
    ReentrantLock,
    /// acquire, renew, release, with the tokens 1, 2, 3
    Lease,
    /// acquire, renew, release, with tokens that rise by any amount
    LeaseWithGaps,
}

#[derive(Clone, Copy, PartialEq, ValueEnum)]
pub(crate) enum FormatName {
    /// One JSON object for each operation
    Jsonl,
    /// history.edn of Jepsen and Maelstrom, key/value logs of Porcupine
    Edn,
    /// history.txt of Jepsen and Maelstrom
    Txt,
    /// jepsen.log or the log on the console, old or new
    #[value(alias = "jepsen")]
    Log,
}

/// The position of the keys.
#[derive(Clone, Copy, PartialEq, ValueEnum)]
pub(crate) enum Keys {
    /// Assume `inside` if all values are pairs and some cannot be plain arguments
    Auto,
    /// Each value is [key value], as jepsen.independent writes it
    Inside,
    /// In a separate field, if there are keys
    Field,
}

#[derive(Clone, Copy, PartialEq, ValueEnum)]
pub(crate) enum FailedCas {
    /// It did not happen, which is the meaning of :fail
    DidNotHappen,
    /// It found a different value, as in the logs of Jepsen's first etcd tests
    Differs,
}

fn duration(text: &str) -> Result<Duration> {
    let digits = text.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(text.len());
    let number: f64 =
        text[..digits].parse().context("a time is a number and a unit: 500ms, 30s")?;
    let unit = match &text[digits..] {
        "ms" => 0.001,
        "" | "s" => 1.0,
        "m" => 60.0,
        "h" => 3600.0,
        other => bail!("unknown unit {other:?}: use ms, s, m or h"),
    };
    Duration::try_from_secs_f64(number * unit).context("this duration is too long")
}

fn size(text: &str) -> Result<usize> {
    let digits = text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len());
    let number: usize =
        text[..digits].parse().context("a size is a number and a unit: 500M, 4G")?;
    let shift = match &text[digits..] {
        "" => 0,
        "K" => 10,
        "M" => 20,
        "G" => 30,
        other => bail!("unknown unit {other:?}: use K, M or G"),
    };
    number.checked_mul(1 << shift).context("this size is too large")
}

fn rename(text: &str) -> Result<(String, String)> {
    // Keywords of EDN are written with a colon, which is no part of the name.
    let name = |name: &str| name.strip_prefix(':').unwrap_or(name).to_owned();
    match text.split_once('=').map(|(old, new)| (name(old), name(new))) {
        Some((old, new)) if !old.is_empty() && !new.is_empty() => Ok((old, new)),
        _ => bail!("expected OLD=NEW, the name in the file and the model's name: write-set=write"),
    }
}
