//! Counts the instructions and allocations of tests with valgrind's tool callgrind.
//!
//! Callgrind has no count of allocations, but it records every call. So the calls of the
//! allocator's entry points are added up.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::BufReader;
use std::path::Path;
use std::process::Stdio;

use anyhow::{Context as _, Result};
use lab::binaries::Test;

use super::scratch_file;

/// The functions of mimalloc through which Rust allocates, depending on size and alignment.
const ALLOCATOR_ENTRY_POINTS: [&str; 8] = [
    "mi_wmalloc_small",
    "mi_malloc",
    "mi_malloc_aligned",
    "mi_wzalloc_small",
    "mi_zalloc",
    "mi_zalloc_aligned",
    "mi_realloc",
    "mi_realloc_aligned",
];

/// What valgrind has counted.
#[derive(Debug, Default, PartialEq)]
pub struct Counts {
    pub instructions: u64,
    pub allocations: u64,
}

/// Runs tests of one binary under valgrind.
pub fn count_with_valgrind(tests: &[&Test]) -> Result<Counts> {
    let output = scratch_file("callgrind");
    let mut command = tests[0].process(Path::new("valgrind"));
    command.stdout(Stdio::null()).stderr(Stdio::null()).args(["--quiet", "--tool=callgrind"]);
    command.arg(format!("--callgrind-out-file={}", output.display()));
    command.arg(&tests[0].binary).args(["--exact", "--test-threads=1"]);
    command.args(tests.iter().map(|test| &test.path));
    let status = command.status().context("cannot start valgrind")?;

    let counted = File::open(&output)
        .map_err(anyhow::Error::from)
        .and_then(|file| read_callgrind(BufReader::new(file)));
    let _ = std::fs::remove_file(&output);
    counted.with_context(|| format!("valgrind: {status}"))
}

/// Reads a file of callgrind. It names each function once, with a number, and then uses only that:
///
/// ```text
///   fn=(1) main                  the function that the next lines are about
///   cfn=(2) mi_malloc_aligned    a function that it calls
///   calls=3 12                   three times
///   totals: 718                  the instructions of the whole process
/// ```
fn read_callgrind(file: impl std::io::BufRead) -> Result<Counts> {
    let mut allocators: BTreeSet<String> = BTreeSet::new();
    let mut counts = Counts::default();
    let mut calls_allocator = false;
    for line in file.split(b'\n') {
        let line = line?;
        let line = String::from_utf8_lossy(&line);
        if let Some(function) = line.strip_prefix("cfn=").or_else(|| line.strip_prefix("fn=")) {
            let (number, name) = function.split_once(' ').unwrap_or((function, ""));
            if ALLOCATOR_ENTRY_POINTS.contains(&name) {
                allocators.insert(number.to_owned());
            }
            calls_allocator = line.starts_with("cfn=") && allocators.contains(number);
        } else if let Some(calls) = line.strip_prefix("calls=") {
            let calls = calls.split(' ').next().and_then(|count| count.parse::<u64>().ok());
            if calls_allocator {
                counts.allocations += calls.unwrap_or(0);
            }
        } else if let Some(total) = line.strip_prefix("totals: ") {
            counts.instructions = total.trim().parse()?;
        }
    }
    Ok(counts)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn instructions_and_allocations_are_read_from_callgrind() {
        // `main` calls the allocator three times, and `memcpy` calls it twice, by its number alone.
        let file = "version: 1\n\
                    fn=(1) main\n16 400\n\
                    cfn=(2) mi_malloc_aligned\ncalls=3 12\n16 90\n\
                    cfn=(3) memcpy\ncalls=7 1\n1 9\n\
                    fn=(3)\n1 9\n\
                    cfn=(2)\ncalls=2 12\n16 60\n\
                    fn=(2)\n12 150\n\
                    totals: 718\n";
        let counted = read_callgrind(file.as_bytes()).unwrap();
        assert_eq!(counted, Counts { instructions: 718, allocations: 5 });
    }
}
