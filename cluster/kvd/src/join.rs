//! The option `--join` of kvd. Besides `1=host:port`, it takes addresses without ids.

use std::collections::BTreeMap;
use std::time::Duration;

use daemon::config::{Members, Settings};
use wire::tls::server_name;

use crate::client::{Client, Credentials};
use crate::members::options;

/// The longest wait for one answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

/// [`daemon::join::find_members`] for kvd.
pub fn find_members(settings: &mut Settings, name: &str, join: Option<&str>) -> anyhow::Result<()> {
    let Some(at) = join else { return daemon::join::find_members(settings, name, None) };
    let with_ids = at.contains('=').then(|| at.parse::<Members>()).transpose();
    let (with_ids, given) = (with_ids.map_err(|it| it.context("--join"))?, settings.clone());
    let servers = || with_ids.clone().map_or_else(|| listed_by(&given, at), |it| Ok(it.0));
    daemon::join::find_members(settings, name, Some(&servers))
}

/// The members that one of the servers at these addresses lists.
fn listed_by(settings: &Settings, at: &str) -> anyhow::Result<BTreeMap<u32, String>> {
    let own = settings.tls.as_deref().zip(settings.id.map(server_name));
    let credentials = own.map(|(folder, name)| Credentials::of(folder, Some(&name))).transpose()?;
    let servers = at.split(',').map(|at| at.trim().to_owned()).collect();
    let mut client = Client::new(servers, ANSWER_TIMEOUT).with_credentials(credentials);
    Ok(options(&mut client, "peerURLs", String::new(), None)?.members)
}
