//! `lab-start PROGRAM ARGUMENTS…`: builds a program of this workspace and becomes it. With
//! `--build` before the name, the program is only built. Deprecated: use `cargo run`.
#![allow(deprecated, reason = "this program is deprecated with its library")]

use std::process::{Command, ExitCode};

/// The exit code of `cargo run` if it cannot build or start the program.
const CANNOT_RUN: u8 = 101;

fn main() -> ExitCode {
    let mut arguments = std::env::args_os().skip(1).peekable();
    let only_build = arguments.next_if(|first| first == "--build").is_some();
    let name = arguments.next().unwrap_or_default().to_string_lossy().into_owned();

    let mut cargo = lab::binaries::cargo();
    cargo.args(["build", "--quiet", "--message-format=json-render-diagnostics"]);
    cargo.args(["--package", &name, "--bin", &name]);
    let program = match lab_start::build(&mut cargo, &format!("the program {name}")) {
        Ok((messages, true)) => lab_start::program(&messages, &name),
        Ok((_, false)) => None,
        Err(error) => {
            eprintln!("cannot start cargo: {error}");
            None
        }
    };

    match program {
        None => ExitCode::from(CANNOT_RUN),
        Some(_) if only_build => ExitCode::SUCCESS,
        Some(program) => exec(Command::new(program).args(arguments)),
    }
}

/// Replaces this process, so that signals reach the program.
#[cfg(unix)]
fn exec(command: &mut Command) -> ExitCode {
    let error = std::os::unix::process::CommandExt::exec(command);
    eprintln!("cannot start {}: {error}", command.get_program().to_string_lossy());
    ExitCode::from(CANNOT_RUN)
}

#[cfg(not(unix))]
fn exec(command: &mut Command) -> ExitCode {
    let code = command.status().ok().and_then(|status| status.code());
    ExitCode::from(code.and_then(|code| u8::try_from(code).ok()).unwrap_or(CANNOT_RUN))
}
