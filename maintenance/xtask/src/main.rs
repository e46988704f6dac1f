//! The program `xtask`: the commands of `lab` that measure and check the labs themselves. For
//! example, `lab gallery …` starts `xtask gallery …`. Its exit codes are those of `lab`.
//!
//! It needs a checkout, but neither the grader nor the real servers.

mod bench;
mod environment;
mod gallery;
mod handouts;
mod marks;
mod pins;
mod solutions;

use std::process::ExitCode;

use anyhow::Result;
use clap::{Parser, Subcommand};
use lab::options::{self, jobs_or_cores, number, verdict};

#[derive(Parser)]
#[command(bin_name = "lab", about = "Check the handouts, and measure the tests of the labs")]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Write a copy of the labs without the solutions, for learners
    Handout(handouts::HandoutArgs),
    /// Plant the bugs of the gallery, one at a time, and print which ones the lab tests catch
    Gallery(gallery::Gallery),
    /// Plant one bug and check that the tests find it: the first step of `lab hunt`
    #[command(hide = true)]
    Canary {
        #[arg(long, value_parser = number(1))]
        jobs: u64,
    },
    /// Check that tests still reach the cases for which they exist (maintenance/marks.txt)
    CheckMarks {
        /// The number of runs of each test
        #[arg(long, default_value = "20", value_parser = number(1))]
        seeds: u64,
        /// Worker processes at a time; default: one for each core
        #[arg(long, value_parser = number(1))]
        jobs: Option<u64>,
    },
    /// Type-check the planted bugs and the solutions, which quote or call private code
    CheckPins,
    /// Measure the cost of a simulated RPC in each part: CPU time, instructions, allocations
    Bench(bench::BenchArgs),
}

fn main() -> ExitCode {
    options::run(|cli: Cli| execute(cli.command))
}

fn execute(command: Command) -> Result<ExitCode> {
    Ok(verdict(match command {
        Command::Gallery(args) => gallery::gallery(&args)?,
        Command::Canary { jobs } => {
            gallery::canary(jobs)?;
            true
        }
        Command::CheckMarks { seeds, jobs } => marks::check(seeds, jobs_or_cores(jobs))?,
        Command::CheckPins => pins::check()?,
        Command::Bench(args) => bench::bench(&args)?,
        Command::Handout(args) => handouts::handout(&args)?,
    }))
}
