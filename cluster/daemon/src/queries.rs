//! The `main` functions of services with queries, and with time.

use std::env::args_os;
use std::process::ExitCode;

use anyhow::Context as _;
use labrt::Instant;
use rsm::exactly_once::{Clerk, Server};
use rsm::queries::Queries;
use rsm::timed::{self, Timed};

use crate::service::{Ask, main_of};

/// [`main`](crate::main) for a service that answers queries. `call --query` sends one, and `call
/// --wait` waits for its answer.
pub fn main_with_queries<M: Queries>(machine: M) -> ExitCode {
    main_of(
        args_os(),
        machine,
        Server::check,
        Some(read_query::<M>),
        |options, directory, machine| {
            let server = Server::start_changing(options, directory, machine)?;
            Ok((server.rsm().clone(), server.services_with_queries().into()))
        },
    )
}

/// [`main_with_queries`] for a service with deadlines.
pub fn main_timed<M: Timed>(machine: M) -> ExitCode {
    main_of(
        args_os(),
        machine,
        timed::Server::check,
        Some(read_query::<M>),
        |options, directory, machine| {
            let server = timed::Server::start_changing(options, directory, machine)?;
            Ok((server.rsm().clone(), server.services().into()))
        },
    )
}

/// Reads a query from JSON. Its answer is `null` if it has none.
fn read_query<M: Queries>(json: &str, waits: bool) -> anyhow::Result<Ask<M>> {
    let query = serde_json::from_str(json).context("the query is not one of this service")?;
    Ok(Box::new(move |clerk: &Clerk<M>, deadline: Instant| {
        let answer = match waits {
            true => clerk.wait_until(deadline, query).map(Some),
            false => clerk.query_until(deadline, query),
        };
        let answer = answer.map_err(|error| match error {
            rsm::exactly_once::CallError::TimedOut => anyhow::anyhow!("no answer in time"),
            error => error.into(),
        })?;
        Ok(serde_json::to_string(&answer)?)
    }))
}
