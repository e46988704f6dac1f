//! Subcommands that are separate programs. For example, `lab grade …` runs `staff grade …`. Keeping
//! them out of `lab` means that a learner's first test does not have to build them.

use std::env;
use std::ffi::OsString;
use std::process::{Command, ExitCode};

use anyhow::{Context as _, Result, bail};

use crate::binaries::{cargo, workspace};

// Not a doc comment, because clap would show that in the help.
#[derive(clap::Args)]
#[command(disable_help_flag = true)]
pub struct Options {
    /// The options of the command; use --help to list them
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    pub options: Vec<OsString>,
}

/// Runs the subcommand `command` of a program, and passes on its exit code.
pub fn run(program: &str, command: &[&str], options: Options) -> Result<ExitCode> {
    let code = run_to_end(program, command.iter().map(Into::into).chain(options.options))?;
    Ok(code.and_then(|code| u8::try_from(code).ok()).map_or(ExitCode::FAILURE, ExitCode::from))
}

/// Runs a program with these arguments. In a checkout of the labs, cargo builds it if needed;
/// elsewhere it must be in the same directory as this program. Returns its exit code, or `None` if
/// a signal killed it.
pub fn run_to_end(
    program: &str,
    options: impl IntoIterator<Item = OsString>,
) -> Result<Option<i32>> {
    let mut command = command_for(program)?;
    let status =
        command.args(options).status().with_context(|| format!("cannot start {program}"))?;
    Ok(status.code())
}

/// The command that starts `program`: through cargo if its sources are here, or else directly.
pub(crate) fn command_for(program: &str) -> Result<Command> {
    let folder = match program {
        "staff" => "grading/staff",
        "xtask" => "maintenance/xtask",
        "lab-explore" => "lab/explore",
        _ => unreachable!("{program} is no program of ours"),
    };
    let installed =
        env::current_exe()?.with_file_name(format!("{program}{}", env::consts::EXE_SUFFIX));

    if workspace().is_ok_and(|root| root.join(folder).join("Cargo.toml").is_file()) {
        let mut cargo = cargo();
        cargo.args(["run", "--package", program, "--"]);
        Ok(cargo)
    } else if installed.is_file() {
        Ok(Command::new(installed))
    } else {
        // Without `--git`, cargo would install an unrelated crate of this name from the registry.
        bail!(
            "this command needs the program `{program}`. Run it in a checkout of the labs, or \
             install the program from their repository, next to `lab`: \
             cargo install --locked --git URL {program}"
        );
    }
}
