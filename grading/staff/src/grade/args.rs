//! The options of `lab grade`.
//!
//! Clap prints the doc comments of [`GradeArgs`] as `--help`, in this order. The *grade file* says
//! what each test is worth, and the *term file* has the deadlines of the whole course.

use std::path::PathBuf;

use handout::Track;

use super::scoring::sandbox::Kind;

/// The options that need no `--submission`.
const WITHOUT_SUBMISSIONS: [&str; 6] =
    ["again", "binary", "collect", "gallery", "prepare", "table"];

#[derive(clap::Args)]
pub struct GradeArgs {
    // What is graded.
    /// The grade file, which names the graded parts and their points (docs/teaching/grading.md)
    #[arg(long, required_unless_present_any = ["again", "table"])]
    pub(super) points: Option<PathBuf>,
    /// The track of the handout; default: that of the grade file
    #[arg(long, value_enum)]
    pub(super) track: Option<Track>,
    /// The students' folders, git repositories, archives and Rust files
    #[arg(long, num_args = 1..)]
    #[arg(required_unless_present_any = WITHOUT_SUBMISSIONS)]
    pub(super) submission: Vec<PathBuf>,
    /// Repeat the grading of this student in --out, with the saved files and grade file
    #[arg(long, value_name = "NAME")]
    #[arg(conflicts_with_all = ["points", "submission", "collect", "part", "table"])]
    pub(super) again: Option<String>,

    // The class and its gradebook.
    /// The file with deadlines, late days, extensions and teams (docs/teaching/deadlines.md)
    #[arg(long)]
    pub(super) term: Option<PathBuf>,
    /// Grade without deadlines, although the results in --out were graded with a term file
    #[arg(long, conflicts_with = "term")]
    pub(super) no_term: bool,
    /// The students: a CSV file of a learning platform or a spreadsheet, or a list of git URLs
    #[arg(long, value_name = "FILE")]
    pub(super) roster: Option<PathBuf>,
    /// The roster's column that gets the points in gradebook.csv; default: the one with the title
    #[arg(long, value_name = "NAME")]
    pub(super) column: Option<String>,
    /// Scale the points in gradebook.csv to this maximum, which must be that of the platform
    #[arg(long, value_name = "POINTS", value_parser = parse_maximum)]
    pub(super) out_of: Option<f64>,
    /// Clone the repositories of the roster into this folder, and grade them
    #[arg(long, value_name = "FOLDER", conflicts_with = "part")]
    pub(super) collect: Option<PathBuf>,

    // The secret key and the results.
    /// The file with the key of the secret seeds, as @FILE
    #[arg(long)]
    pub(super) secret: Option<String>,
    /// The results folder; results of earlier commands are kept
    #[arg(long)]
    pub(super) out: PathBuf,

    // Doing only some of the work.
    /// Skip submissions that have not changed since they were graded, for example to resume after
    /// an interruption
    #[arg(long)]
    pub(super) new: bool,
    /// Grade only a share of the submissions; other commands may grade the rest into the same --out
    #[arg(long, value_name = "I/N", value_parser = parse_share)]
    pub(super) part: Option<Share>,
    /// Grade nothing, but rewrite the tables after a change to the term file, the roster or
    /// by-hand.csv
    #[arg(long, conflicts_with_all = ["submission", "collect", "gallery", "prepare"])]
    pub(super) table: bool,
    /// Grade nothing, but download and build the crates that all submissions share
    #[arg(long, conflicts_with_all = ["submission", "collect", "gallery", "again", "read_only"])]
    pub(super) prepare: bool,

    // How the grader runs.
    /// The folder in which submissions are built; default: target
    #[arg(long, value_name = "FOLDER")]
    pub(super) build: Option<PathBuf>,
    /// The number of test processes to run concurrently; default: one per core
    #[arg(long, value_parser = lab::options::number(1))]
    pub(super) jobs: Option<u64>,
    /// Where to write the table of all submissions; default: class.csv in the results folder
    #[arg(long)]
    pub(super) csv: Option<PathBuf>,
    /// Only read the submissions and search them for forbidden names
    #[arg(long)]
    pub(super) read_only: bool,
    /// Fail unless every submission gets full points; use it to check a grade file against a
    /// solution
    #[arg(long)]
    pub(super) full: bool,
    /// Use this sandbox; default: the strongest one that works here. To run submissions with your
    /// own rights, you must say none
    #[arg(long, value_enum)]
    pub(super) sandbox: Option<Kind>,

    // Testing a grade file, or the grader itself.
    /// Grade the planted bugs of maintenance/gallery/ whose names contain this text, and fail
    /// unless each loses points
    #[arg(long, value_name = "BUG")]
    pub(super) gallery: Option<String>,
    /// Grade this test binary instead of building any
    #[arg(long, hide = true)]
    pub(super) binary: Option<PathBuf>,
}

/// The submissions that `--part` selects: every `count`th one, beginning with the `number`th.
#[derive(Clone, Copy)]
pub(super) struct Share {
    /// From 1 to `count`.
    pub number: usize,
    pub count: usize,
}

impl Share {
    pub const ALL: Share = Share { number: 1, count: 1 };
}

fn parse_maximum(text: &str) -> Result<f64, &'static str> {
    super::sheet::parse_number(text)
        .filter(|points| *points > 0.0)
        .ok_or("must be a number above 0")
}

/// Reads a value of `--part`, such as `2/8`. It has nothing to do with the parts of a lab.
fn parse_share(text: &str) -> Result<Share, &'static str> {
    if let Some((number, count)) = text.split_once('/')
        && let (Ok(number), Ok(count)) = (number.parse(), count.parse())
        && (1..=count).contains(&number)
    {
        return Ok(Share { number, count });
    }
    Err("must be like 2/8: the second of eight")
}
