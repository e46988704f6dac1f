//! The option `--join` of kvd. Besides `1=host:port`, it takes addresses without ids.

use std::collections::BTreeMap;
use std::time::Duration;

use daemon::config::{Members, Settings};
use daemon::host::Lookup;
use wire::tls::server_name;

use crate::client::{Client, Credentials};
use crate::members::options;

/// The longest wait for one answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

/// See [`daemon::host::Program::join`].
pub(crate) fn lookup(settings: &Settings, at: &str) -> anyhow::Result<Lookup> {
    let with_ids = at.contains('=').then(|| at.parse::<Members>()).transpose();
    let with_ids = with_ids.map_err(|problem| problem.context("--join"))?;
    let (settings, at) = (settings.clone(), at.to_owned());
    Ok(Box::new(move || with_ids.clone().map_or_else(|| listed_by(&settings, &at), |it| Ok(it.0))))
}

/// The members that one of the servers at these addresses lists.
fn listed_by(settings: &Settings, at: &str) -> anyhow::Result<BTreeMap<u32, String>> {
    let own = settings.tls.as_deref().zip(settings.id.map(server_name));
    let credentials = own.map(|(dir, name)| Credentials::of(dir, Some(&name))).transpose()?;
    let servers = at.split(',').map(|at| at.trim().to_owned()).collect();
    let mut client = Client::new(servers, ANSWER_TIMEOUT).with_credentials(credentials);
    Ok(options(&mut client, "peerURLs", String::new(), None)?.members)
}
