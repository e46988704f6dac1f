//! The entry points of earlier releases. New programs use [`App`].
//!
//! They differ from `App` in one way. It refuses to bootstrap a cluster if a type cannot be stored,
//! or if a timed machine is started without time. Such programs used to work, so these functions
//! only log the problem.

use std::ffi::OsString;
use std::process::ExitCode;

use rsm::exactly_once::{Server, Service};
use rsm::queries::Queries;
use rsm::timed::Timed;

use super::command;
use crate::{App, Exit, Process};

/// `App::plain(machine).main()`.
pub fn main<M: Service>(machine: M) -> ExitCode {
    App::plain(machine).warn_about_flaws().main()
}

/// `App::with_queries(machine).main()`.
pub fn main_with_queries<M: Queries>(machine: M) -> ExitCode {
    App::with_queries(machine).warn_about_flaws().main()
}

/// `App::timed(machine).main()`.
pub fn main_timed<M: Timed>(machine: M) -> ExitCode {
    App::timed(machine).warn_about_flaws().main()
}

/// `App::plain(machine).extend(extend).main()`.
pub fn main_with<M: Service>(
    machine: M,
    extend: impl FnOnce(&Server<M>) -> Vec<labrpc::Service>,
) -> ExitCode {
    App::plain(machine).warn_about_flaws().extend(extend).main()
}

/// [`main_with`] for other arguments than those of the process.
pub fn main_from<M: Service>(
    arguments: impl IntoIterator<Item = OsString>,
    machine: M,
    extend: impl FnOnce(&Server<M>) -> Vec<labrpc::Service>,
) -> ExitCode {
    command::main(App::plain(machine).warn_about_flaws().extend(extend), arguments)
}

/// `App::plain(machine).run(arguments, process)`.
pub fn run<M: Service>(
    arguments: impl IntoIterator<Item = OsString>,
    machine: M,
    process: &Process,
) -> Exit {
    App::plain(machine).warn_about_flaws().run(arguments, process)
}
