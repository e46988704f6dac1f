//! The option `--cluster`: the servers of a cluster and their addresses.
//!
//! It is a list on the command line, and a table in a configuration file. Both get the same checks.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::str::FromStr;

use anyhow::{Context as _, ensure};
use serde::Deserialize;

/// Addresses by id, written as `1=host:port,2=host:port,3=host:port`. If clients reach a server at
/// a different address than the other servers do, the clients' address follows after a slash:
/// `1=host:port/host:port`.
#[derive(Clone, PartialEq, Eq, Debug, Deserialize)]
#[serde(try_from = "BTreeMap<String, String>")]
pub struct Members(pub BTreeMap<u32, String>);

impl FromStr for Members {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> Result<Members, Self::Err> {
        let mut members = BTreeMap::new();
        for part in text.split(',') {
            let (id, address) =
                part.split_once('=').context("expected a list such as 1=host:port,2=…")?;
            members.insert(id.trim().to_owned(), address.trim().to_owned());
        }
        ensure!(members.len() == text.split(',').count(), "an id is given twice");
        members.try_into()
    }
}

impl TryFrom<BTreeMap<String, String>> for Members {
    type Error = anyhow::Error;

    fn try_from(table: BTreeMap<String, String>) -> Result<Members, Self::Error> {
        let mut members = BTreeMap::new();
        for (id, address) in table {
            let id: u32 = id.parse().with_context(|| format!("{id:?} is not a valid server id"))?;
            ensure!(id > 0, "server ids start at 1");
            ensure!(
                address.split('/').all(is_host_and_port),
                "{address:?} is not a valid address: expected host:port, with a port up to 65535"
            );
            members.insert(id, address);
        }
        ensure!(!members.is_empty(), "a cluster needs at least one server");

        // With port 0 the system chooses a free port, so such an address may be repeated.
        let mut seen = BTreeSet::new();
        for address in members.values().filter(|address| !address.ends_with(":0")) {
            ensure!(seen.insert(for_servers(address)), "two servers have the address {address}");
        }
        Ok(Members(members))
    }
}

/// Whether `address` has the form `host:port`. A space, `;` or `=` in the host means that a list
/// was written with the wrong separator, as in `1=a:1;2=b:1`.
fn is_host_and_port(address: &str) -> bool {
    let Some((host, port)) = address.rsplit_once(':') else { return false };
    !host.is_empty() && !host.contains([' ', ';', '=']) && port.parse::<u16>().is_ok()
}

/// Applies [`for_servers`] to each address.
pub(crate) fn addresses_for_servers(members: &BTreeMap<u32, String>) -> BTreeMap<u32, String> {
    members.iter().map(|(id, address)| (*id, for_servers(address).to_owned())).collect()
}

/// The address at which the other servers reach a server.
pub fn for_servers(address: &str) -> &str {
    address.split_once('/').map_or(address, |(inner, _)| inner)
}

/// The address at which clients reach a server.
pub fn for_clients(address: &str) -> &str {
    address.split_once('/').map_or(address, |(_, outer)| outer)
}

impl fmt::Display for Members {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let parts: Vec<String> =
            self.0.iter().map(|(id, address)| format!("{id}={address}")).collect();
        f.write_str(&parts.join(","))
    }
}
