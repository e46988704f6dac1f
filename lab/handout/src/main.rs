//! `cargo handout`: see the library of this package.

use std::process::ExitCode;

use clap::{CommandFactory as _, Parser as _};

#[derive(clap::Parser)]
#[command(about = "Write the labs without their solutions to a folder of their own")]
struct Cli {
    #[command(flatten)]
    wanted: handout::Wanted,
    /// Write a handout with the code of solutions/ to target/solutions (`make test-solutions`)
    #[arg(long, exclusive = true)]
    model_solutions: bool,
}

fn main() -> ExitCode {
    let cli = match lab_arguments::of_process(&Cli::command()) {
        Ok(arguments) => Cli::parse_from(arguments),
        Err(code) => return code,
    };
    let written =
        if cli.model_solutions { handout::solutions::write() } else { handout::make(&cli.wanted) };
    match written {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("handout: {error:#}");
            ExitCode::from(2)
        }
    }
}
