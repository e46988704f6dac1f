//! `lab bench`: the cost of a simulated RPC, for each part of the labs.
//!
//! CPU time depends on the machine and its load. Instructions do not: a simulated run executes the
//! same ones each time, so valgrind's counts vary by less than a thousandth, and a change of 2 % is
//! visible. `maintenance/benches/labs.jsonl` has one line for each recorded measurement.

mod callgrind;

use std::collections::BTreeSet;
use std::fs::OpenOptions;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result, bail};
use clap::{ArgAction, Args};
use lab::binaries::{Build, Selection, Test};
use lab::options::yes_or_no;
use lab::{code, parts};
use runner::protocol::RunRecord;
use serde::{Deserialize, Serialize};

use callgrind::{Counts, count_with_valgrind};

#[derive(Args)]
pub struct BenchArgs {
    /// Parts of the labs: 3a, a range (3a-4c), a list (3a,kv3a) or all
    #[arg(long, default_value = "3a-4c")]
    lab: String,
    /// Profile to build the tests in
    #[arg(long, default_value = lab::binaries::OPTIMISED)]
    profile: String,
    /// yes: also count instructions and allocations, with valgrind
    #[arg(long, action = ArgAction::Set, default_value = "yes", value_parser = yes_or_no)]
    #[arg(value_name = "yes/no")]
    instructions: bool,
    /// The file with earlier measurements. The command fails if a part needs over 5 % more
    /// instructions than in the last one
    #[arg(long)]
    history: Option<PathBuf>,
    /// yes: add this measurement to the history
    #[arg(long, action = ArgAction::Set, default_value = "no", value_parser = yes_or_no)]
    #[arg(value_name = "yes/no")]
    record: bool,
}

/// The factor by which the number of instructions may grow.
const ACCEPTED_GROWTH: f64 = 1.05;

/// The cost of one part. Each of its [measured tests](measured_tests) runs once, under its own
/// seed.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Cost {
    part: String,
    rpcs: u64,
    /// CPU time of the runs, without the start of the process.
    cpu_s: f64,
    rpcs_per_cpu_s: f64,
    /// Context switches between simulated tasks.
    switches_per_rpc: f64,
    message_bytes_per_rpc: f64,
    /// `None` without valgrind.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    instructions_per_rpc: Option<f64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    allocations_per_rpc: Option<f64>,
}

/// One line of the history.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Measurement {
    /// The version of the sources; see [`code::version`].
    code: Option<String>,
    /// The output of `rustc --version`. A different compiler generates different instructions.
    rustc: String,
    profile: String,
    /// Whether the crates were built incrementally: then fewer functions are inlined.
    #[serde(default = "incremental_by_default")]
    incremental: bool,
    parts: Vec<Cost>,
}

impl Measurement {
    /// Labels these costs with the current commit, compiler and build settings.
    fn of_this_build(profile: &str, parts: Vec<Cost>) -> Result<Measurement> {
        let rustc = ask_version("rustc").context("cannot start rustc")?.stdout;
        Ok(Measurement {
            code: code::version(),
            rustc: String::from_utf8_lossy(&rustc).trim().to_owned(),
            profile: profile.to_owned(),
            incremental: std::env::var("CARGO_INCREMENTAL").as_deref() != Ok("0"),
            parts,
        })
    }

    /// Whether both were compiled in the same way, so that their instructions can be compared.
    fn is_built_like(&self, other: &Measurement) -> bool {
        self.rustc == other.rustc
            && self.profile == other.profile
            && self.incremental == other.incremental
    }
}

/// The value for lines of the history that lack the field.
fn incremental_by_default() -> bool {
    true
}

/// Measures, prints one JSON object for each part, and compares with the history. Returns whether
/// the number of instructions has not grown.
pub fn bench(args: &BenchArgs) -> Result<bool> {
    let history = match &args.history {
        Some(path) => read_history(path)?,
        None => Vec::new(),
    };
    let current = measure_parts(args)?;

    if args.record
        && let Some(path) = &args.history
    {
        append_to_history(path, &current)?;
    }
    let accepted = compare(&history, &current);
    if args.history.is_some() {
        println!("the history as a page: {}", write_page(history, current)?.display());
    }
    Ok(accepted)
}

// Measuring.

/// Builds and measures the selected parts, and prints the cost of each.
fn measure_parts(args: &BenchArgs) -> Result<Measurement> {
    let valgrind =
        args.instructions && ask_version("valgrind").is_ok_and(|output| output.status.success());
    if args.instructions && !valgrind {
        eprintln!("valgrind is not installed: instructions and allocations are not counted");
    }

    let selection = Selection::Parts(parts::parse("lab", &args.lab)?);
    let tests = Build { selection, profile: args.profile.clone() }.tests(None)?;
    let names: BTreeSet<&str> = tests.iter().map(|test| test.part.as_str()).collect();
    let mut costs = Vec::new();
    for part in names {
        let cost = measure(part, &measured_tests(&tests, part), valgrind)?;
        println!("{}", serde_json::to_string(&cost)?);
        costs.push(cost);
    }

    Measurement::of_this_build(&args.profile, costs)
}

fn ask_version(program: &str) -> std::io::Result<std::process::Output> {
    Command::new(program).arg("--version").output()
}

/// The tests by which a part is measured. These are the course's, because that set is fixed: a new
/// test of ours would move the average although no code has become slower. A part that the course
/// lacks, such as `nemesis`, is measured by all of its tests.
fn measured_tests<'a>(tests: &'a [Test], part: &str) -> Vec<&'a Test> {
    let mut measured: Vec<&Test> = tests.iter().filter(|test| test.part == part).collect();
    if measured.iter().any(|test| test.is_of_course()) {
        measured.retain(|test| test.is_of_course());
    }
    measured
}

/// Runs these tests of a part, one after the other.
fn measure(part: &str, tests: &[&Test], valgrind: bool) -> Result<Cost> {
    let mut sum = RunRecord::default();
    let mut cpu_s = 0.0;
    let mut counts = Counts::default();
    for same_binary in tests.chunk_by(|a, b| a.binary == b.binary) {
        for record in run_tests(same_binary)? {
            if record.verdict != "pass" {
                bail!("{}: {}", record.test, record.what.unwrap_or(record.verdict));
            }
            sum.rpcs += record.rpcs;
            sum.bytes += record.bytes;
            sum.switches += record.switches;
            cpu_s += record.cpu_s.unwrap_or(record.wall_s);
        }
        if valgrind {
            let more = count_with_valgrind(same_binary)?;
            counts.instructions += more.instructions;
            counts.allocations += more.allocations;
        }
    }

    // The lower bounds on the divisors only prevent a division by zero.
    let per_rpc = |count: u64| round_to_hundredths(count as f64 / sum.rpcs.max(1) as f64);
    Ok(Cost {
        part: part.to_owned(),
        rpcs: sum.rpcs,
        cpu_s: (cpu_s * 1e4).round() / 1e4,
        rpcs_per_cpu_s: (sum.rpcs as f64 / cpu_s.max(1e-9)).round(),
        switches_per_rpc: per_rpc(sum.switches),
        message_bytes_per_rpc: per_rpc(sum.bytes),
        instructions_per_rpc: valgrind.then(|| per_rpc(counts.instructions)),
        allocations_per_rpc: valgrind.then(|| per_rpc(counts.allocations)),
    })
}

fn round_to_hundredths(value: f64) -> f64 {
    (value * 100.0).round() / 100.0
}

/// Runs the tests and returns the records of their runs.
fn run_tests(tests: &[&Test]) -> Result<Vec<RunRecord>> {
    let summary = scratch_file("summary");
    let mut command = tests[0].process(&tests[0].binary);
    command.stdout(Stdio::null()).env("LAB_SUMMARY", &summary);
    // All tests run in one process, each under its own seed.
    command.args(["--exact", "--test-threads=1"]).args(tests.iter().map(|test| &test.path));
    let status = command.status().context("cannot start a test binary")?;

    let text = std::fs::read_to_string(&summary).unwrap_or_default();
    let _ = std::fs::remove_file(&summary);
    let records = text.lines().map(serde_json::from_str).collect::<Result<Vec<_>, _>>()?;
    if records.len() < tests.len() {
        bail!("{}: {} of {} tests ended ({status})", tests[0].package, records.len(), tests.len());
    }
    Ok(records)
}

/// The path for a scratch file of this process.
fn scratch_file(what: &str) -> PathBuf {
    std::env::temp_dir().join(format!("lab-bench-{}-{what}", std::process::id()))
}

// The history.

fn read_history(path: &Path) -> Result<Vec<Measurement>> {
    let text = match std::fs::read_to_string(path) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(Vec::new()),
        text => text.with_context(|| path.display().to_string())?,
    };
    let lines = text.lines().enumerate();
    lines
        .map(|(number, line)| {
            serde_json::from_str(line).with_context(|| format!("{}:{}", path.display(), number + 1))
        })
        .collect()
}

fn append_to_history(path: &Path, measurement: &Measurement) -> Result<()> {
    let mut file = OpenOptions::new().create(true).append(true).open(path)?;
    writeln!(file, "{}", serde_json::to_string(measurement)?)
        .with_context(|| path.display().to_string())
}

/// Writes the history as a page, with this measurement at its end.
fn write_page(mut history: Vec<Measurement>, current: Measurement) -> Result<PathBuf> {
    history.push(current);
    let data = view::page::json_for_script(&serde_json::to_string(&history)?);
    let page = include_str!("bench.html").replace("[/* measurements */]", &data);
    let folder = runner::runs_folder();
    std::fs::create_dir_all(&folder)?;
    let path = folder.join("bench.html");
    std::fs::write(&path, page).with_context(|| path.display().to_string())?;
    Ok(path)
}

/// Compares with the last measurement of the same compiler and profile, and prints how the number
/// of instructions has changed in each part. Returns whether no part has grown too much.
fn compare(history: &[Measurement], current: &Measurement) -> bool {
    let Some(before) = history.iter().rfind(|before| before.is_built_like(current)) else {
        if !history.is_empty() {
            println!("not compared: no measurement of {}, built like this one", current.rustc);
        }
        return true;
    };

    let mut accepted = true;
    for cost in &current.parts {
        let Some(last_cost) = before.parts.iter().find(|last| last.part == cost.part) else {
            continue;
        };
        let Some(last) = last_cost.instructions_per_rpc else { continue };
        let Some(now) = cost.instructions_per_rpc else { continue };

        let growth = now / last;
        let grown = growth > ACCEPTED_GROWTH;
        accepted &= !grown;
        let verdict = if grown { "FAIL " } else { "" };
        println!(
            "{verdict}{}: {now:.0} instructions per RPC, {:+.1} % against {last:.0} at {}",
            cost.part,
            (growth - 1.0) * 100.0,
            before.code.as_deref().unwrap_or("the last measurement")
        );
    }
    accepted
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn our_own_tests_count_only_in_a_part_that_the_course_lacks() {
        let test = |part: &str, path: &str| Test {
            package: "raft".into(),
            part: part.into(),
            path: path.into(),
            binary: PathBuf::new(),
            folder: PathBuf::new(),
        };
        let tests = [
            test("3a", "election_3a::re_election_3a"),
            test("3a", "extra::ours_3a"),
            test("nemesis", "nemesis::ours"),
        ];
        let measured_names =
            |part| measured_tests(&tests, part).into_iter().map(Test::name).collect::<Vec<_>>();

        assert_eq!(measured_names("3a"), ["re_election_3a"]);
        assert_eq!(measured_names("nemesis"), ["ours"]);
    }

    fn measurement(instructions: f64) -> Measurement {
        let cost = Cost {
            part: "3a".into(),
            rpcs: 1,
            cpu_s: 1.0,
            rpcs_per_cpu_s: 1.0,
            switches_per_rpc: 1.0,
            message_bytes_per_rpc: 1.0,
            instructions_per_rpc: Some(instructions),
            allocations_per_rpc: None,
        };
        let rustc = "rustc 1".to_owned();
        let profile = "test".to_owned();
        Measurement { code: None, rustc, profile, incremental: true, parts: vec![cost] }
    }

    #[test]
    fn more_than_5_percent_is_a_failure() {
        let before = [measurement(1000.0)];
        assert!(compare(&before, &measurement(1049.0)));
        assert!(!compare(&before, &measurement(1051.0)));
        assert!(compare(&[], &measurement(1051.0)));
    }

    #[test]
    fn only_equal_builds_are_compared() {
        let before = [measurement(1000.0)];
        let other = Measurement { rustc: "rustc 2".into(), ..measurement(2000.0) };
        assert!(compare(&before, &other), "another compiler");
        let [before] = before;
        let whole = Measurement { incremental: false, ..measurement(900.0) };
        assert!(
            !compare(&[before, whole], &measurement(1051.0)),
            "the last one is built otherwise"
        );
    }
}
