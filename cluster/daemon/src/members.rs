//! The servers of a cluster and their addresses.

use std::collections::BTreeMap;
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
        let pair = |part: &str| {
            let (id, address) =
                part.split_once('=').context("expected a list such as 1=host:port,2=…")?;
            anyhow::Ok((id.trim().to_owned(), address.trim().to_owned()))
        };
        let pairs: Vec<(String, String)> = text.split(',').map(pair).collect::<Result<_, _>>()?;
        let members: BTreeMap<String, String> = pairs.iter().cloned().collect();
        ensure!(members.len() == pairs.len(), "an id is given twice");
        members.try_into()
    }
}

impl TryFrom<BTreeMap<String, String>> for Members {
    type Error = anyhow::Error;

    fn try_from(members: BTreeMap<String, String>) -> Result<Members, Self::Error> {
        let member = |(id, address): (String, String)| {
            let number: u32 =
                id.parse().with_context(|| format!("{id:?} is not a valid server id"))?;
            ensure!(number > 0, "server ids start at 1");
            let is_whole = |part: &str| {
                let (host, port) = part.rsplit_once(':').unwrap_or_default();
                !host.is_empty() && !host.contains([' ', ';', '=']) && port.parse::<u16>().is_ok()
            };
            let is_whole = address.split('/').all(is_whole);
            ensure!(
                is_whole,
                "{address:?} is not a valid address: expected host:port, with a port up to 65535"
            );
            anyhow::Ok((number, address))
        };
        let members: BTreeMap<u32, String> =
            members.into_iter().map(member).collect::<Result<_, _>>()?;
        ensure!(!members.is_empty(), "a cluster needs at least one server");
        let mut known = BTreeMap::new();
        for (id, address) in members.iter().filter(|(_, address)| !address.ends_with(":0")) {
            let other = known.insert(for_servers(address), id);
            ensure!(other.is_none(), "two servers have the address {address}");
        }
        Ok(Members(members))
    }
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
