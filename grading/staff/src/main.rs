//! The program `staff`, which grades submissions. `lab grade …` starts `staff grade …`, and its
//! exit codes are those of `lab`. The scripts in `grading/` also have it write their handouts.

#[cfg(unix)]
mod grade;

use std::process::ExitCode;

use clap::{Parser, Subcommand};
use lab::options::{self, verdict};

#[derive(Parser)]
#[command(bin_name = "lab", about = "Hand out and grade the labs")]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Grade submissions: build each on a clean tree and run the tests under secret seeds
    #[cfg(unix)]
    Grade(Box<grade::GradeArgs>),
    /// Write a copy of the labs without the solutions, for learners
    Handout(handout::Wanted),
}

fn main() -> ExitCode {
    options::run(|cli: Cli| match cli.command {
        #[cfg(unix)]
        Command::Grade(args) => grade::grade(&args).map(verdict),
        Command::Handout(wanted) => handout::make(&wanted).map(|()| ExitCode::SUCCESS),
    })
}
