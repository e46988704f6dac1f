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

/// Returns a function that finds the members of the cluster from `addresses`, the value of
/// `--join`. See [`daemon::host::Program::join`].
pub(crate) fn lookup(settings: &Settings, addresses: &str) -> anyhow::Result<Lookup> {
    let has_ids = addresses.contains('=');
    if has_ids {
        let Members(members) =
            addresses.parse::<Members>().map_err(|problem| problem.context("--join"))?;
        return Ok(Box::new(move || Ok(members.clone())));
    }

    let settings = settings.clone();
    let addresses = addresses.to_owned();
    Ok(Box::new(move || fetch_members(&settings, &addresses)))
}

/// The members that one of the servers at these addresses lists.
fn fetch_members(settings: &Settings, addresses: &str) -> anyhow::Result<BTreeMap<u32, String>> {
    let credentials = match (&settings.tls, settings.id) {
        (Some(dir), Some(id)) => Some(Credentials::of(dir, Some(&server_name(id)))?),
        _ => None,
    };
    let servers = addresses.split(',').map(|address| address.trim().to_owned()).collect();
    let mut client = Client::new(servers, ANSWER_TIMEOUT).with_credentials(credentials);

    // Only the members are used, so the options need neither the cluster's name nor certificates.
    Ok(options(&mut client, "peerURLs", String::new(), None)?.members)
}
