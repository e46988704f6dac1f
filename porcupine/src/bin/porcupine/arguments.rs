//! The command line, as clap parses it.
//!
//! The doc comments of the derived types are the text of `--help`, so remarks for maintainers are
//! plain comments.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use clap::{Args, Parser, Subcommand, ValueEnum};
use porcupine::formats::Value;

const EXAMPLES: &str = "\
Examples:
  porcupine check history.jsonl --explain
  porcupine check history.edn --model register --timeout 30s
  porcupine show history.edn --html history.html";

/// Check recorded histories for linearizability
#[derive(Parser)]
#[command(name = "porcupine", version, after_help = EXAMPLES)]
pub(crate) struct Command {
    #[command(subcommand)]
    pub(crate) action: Action,
}

#[derive(Subcommand)]
pub(crate) enum Action {
    /// Check whether histories are linearizable (exit status 0: yes, 1: no, 2: invalid input or
    /// another error, 3: unknown, because a limit was reached)
    Check(CheckArgs),
    /// Render a history as HTML (exit status 0 if the page was written, whatever the verdict)
    Show {
        /// The history file, optionally compressed with gzip or zstd; - reads standard input
        file: PathBuf,
        #[command(flatten)]
        settings: Settings,
        /// The HTML file to write
        #[arg(long, value_name = "OUT")]
        html: PathBuf,
        /// Add annotations, such as injected faults, from a file with one JSON object per line
        #[arg(long, value_name = "FILE")]
        annotations: Option<PathBuf>,
    },
}

// The arguments of `check`. Those of `show` are converted into these too.
#[derive(Args)]
pub(crate) struct CheckArgs {
    /// History files (plain, gzip or zstd) or Jepsen and Maelstrom run directories; - is stdin
    #[arg(required = true)]
    pub(crate) files: Vec<PathBuf>,
    #[command(flatten)]
    pub(crate) settings: Settings,
    /// Print a minimal set of operations that contradict each other
    #[arg(long)]
    pub(crate) explain: bool,
    /// Print one line of JSON per file, including the verdict of each partition (such as a key)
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

// What both subcommands have in common: how to read a file, and the limits of its check.
#[derive(Args)]
pub(crate) struct Settings {
    /// The kind of object that the clients called [default: detected from the operations]
    #[arg(long)]
    pub(crate) model: Option<ModelName>,
    /// The file format [default: detected from the start of the file]
    #[arg(long)]
    pub(crate) format: Option<FormatName>,
    /// The object's initial value, in EDN (Clojure's data notation), such as 0 for a register or a
    /// counter, or '{:x 0 :y 0}' for a multi-register or a bank
    #[arg(long, value_name = "VALUE", value_parser = Value::from_edn, allow_hyphen_values = true)]
    pub(crate) init: Option<Value>,
    /// Treat the operation named OLD as NEW, such as debit=transfer; may be repeated
    #[arg(long, value_name = "OLD=NEW", value_parser = parse_rename, value_delimiter = ',')]
    pub(crate) rename: Vec<(String, String)>,
    /// Skip this field of JSON lines, which is refused otherwise; may be repeated
    #[arg(long, value_name = "FIELD", value_delimiter = ',')]
    pub(crate) ignore: Vec<String>,
    /// Where to find the key of an operation
    #[arg(long, value_enum, default_value_t = Keys::Auto)]
    pub(crate) keys: Keys,
    /// How to interpret a compare-and-set that is recorded as failed
    #[arg(long, value_enum, default_value_t = FailedCas::DidNotHappen)]
    pub(crate) failed_cas: FailedCas,
    /// Treat a history without operations as linearizable, instead of as an error
    #[arg(long)]
    pub(crate) allow_empty: bool,
    /// Give up after this much time in total, such as 500ms, 30s or 2m
    #[arg(long, value_parser = humantime::parse_duration)]
    pub(crate) timeout: Option<Duration>,
    /// Give up on a partition after this many search steps; unlike --timeout, this gives the same
    /// result on every machine
    #[arg(long)]
    pub(crate) steps: Option<u64>,
    /// Give up when the process uses this much memory, such as 500M or 4G
    #[arg(long, value_parser = parse_size)]
    pub(crate) memory: Option<usize>,
    /// Number of threads that check partitions [default: number of cores]
    #[arg(long)]
    pub(crate) threads: Option<usize>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum ModelName {
    /// Key/value store of the labs: get, and put with a version (JSON lines only)
    VersionedKv,
    /// Key/value store of strings: get, put, append
    AppendKv,
    /// Key/value store: get, put, delete, cas with [old new]; any values, and nil for none
    Kv,
    /// Single value: read, write, cas with [old new]
    Register,
    /// Transactions on several registers: txn of [r key value] and [w key value]
    MultiRegister,
    /// Counter: add, add-and-get, read; a read of nil counts as 0
    Counter,
    /// Set: add, remove, contains, read
    Set,
    /// FIFO queue: enqueue, dequeue
    Queue,
    /// Priority queue: insert, remove-min, min
    PriorityQueue,
    /// Transactions on several lists: txn of [r key value] and [append key value]
    ListAppend,
    /// Bank accounts: transfer with from, to and amount, and read; needs --init
    Bank,
    /// Lock that any client may release: acquire, release
    Mutex,
    /// Lock that only its owner may release: acquire, release; the owner is the value, or else the
    /// client
    Lock,
    /// The same, but its owner may acquire it repeatedly
    ReentrantLock,
    /// Lease with the fencing tokens 1, 2, 3 and so on: acquire, renew, release
    Lease,
    /// Lease whose fencing tokens increase by any amount: acquire, renew, release
    LeaseWithGaps,
}

#[derive(Clone, Copy, PartialEq, ValueEnum)]
pub(crate) enum FormatName {
    /// JSON lines, with one object per operation
    Jsonl,
    /// history.edn from Jepsen or Maelstrom, or a key/value log from the original Porcupine
    Edn,
    /// history.txt from Jepsen or Maelstrom
    Txt,
    /// jepsen.log or Jepsen's console output, from any version
    #[value(alias = "jepsen")]
    Log,
}

/// Where a file stores the key of an operation.
#[derive(Clone, Copy, PartialEq, ValueEnum)]
pub(crate) enum Keys {
    /// Use `inside` if every value is a pair, and at least one would be invalid without a key
    Auto,
    /// Each value is [key value], as jepsen.independent writes it
    Inside,
    /// The key, if there is one, has its own field
    Field,
}

#[derive(Clone, Copy, PartialEq, ValueEnum)]
pub(crate) enum FailedCas {
    /// It had no effect, which is what :fail normally means
    DidNotHappen,
    /// It ran and found a different value, as in the logs of Jepsen's first etcd tests
    Differs,
}

/// Parses a number of bytes such as `500M`. The units are powers of 1024.
fn parse_size(text: &str) -> Result<usize> {
    let bytes = parse_size::Config::new().with_binary().parse_size(text);
    Ok(bytes.context("expected a number and a unit, such as 500M or 4G")?.try_into()?)
}

/// Parses `OLD=NEW` into the two names.
fn parse_rename(text: &str) -> Result<(String, String)> {
    // EDN keywords begin with a colon, which is not part of the name.
    let name = |name: &str| name.trim_prefix(':').to_owned();
    match text.split_once('=').map(|(old, new)| (name(old), name(new))) {
        Some((old, new)) if !old.is_empty() && !new.is_empty() => Ok((old, new)),
        _ => {
            bail!("expected OLD=NEW, such as write-set=write, where NEW is the model's name for it")
        }
    }
}
