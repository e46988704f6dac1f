//! Finds the servers to send a membership change to. [`daemon::changes`] makes the change.

use std::collections::BTreeMap;
use std::net::{TcpStream, ToSocketAddrs as _};
use std::path::Path;
use std::time::Duration;

use anyhow::Context as _;
use daemon::certs;
pub use daemon::changes::{Cluster, Problem, Wish};
use serde_json::{Value, json};
use wire::tls::Tls;

use crate::client::{Client, number};

/// The options for calling the servers that `client` lists. `urls` names the field with their
/// addresses: `clientURLs`, or `peerURLs` if the caller is a server.
///
/// # Errors
/// Those of the client.
pub fn options(
    client: &mut Client,
    urls: &str,
    name: String,
    tls: Option<Tls>,
) -> anyhow::Result<wire::Options> {
    let list = client.call("/v3/cluster/member/list", &json!({}))?;
    let member = |member: &Value| {
        let (_, address) = member[urls][0].as_str()?.split_once("://")?;
        Some((u32::try_from(number(&member["ID"])).ok()?, address.to_owned()))
    };
    let members = list["members"].as_array().into_iter().flatten().filter_map(member);
    let mut members: BTreeMap<u32, String> = members.collect();
    // A server whose address was mistyped must stay reachable, so that the mistake can be undone.
    let answered = u32::try_from(number(&list["header"]["member_id"])).unwrap_or_default();
    if let Some(address) = members.get_mut(&answered)
        && !is_reachable(address)
    {
        client.server().clone_into(address);
    }
    Ok(wire::Options { tls, ..wire::Options::new(name, wire::CLIENT, members) })
}

fn is_reachable(address: &str) -> bool {
    let mut found = address.to_socket_addrs().into_iter().flatten();
    found.any(|address| TcpStream::connect_timeout(&address, Duration::from_secs(1)).is_ok())
}

/// [`options`] for a client. `certs` is the directory with its certificate.
///
/// # Errors
/// If a request of `client` fails, or if a certificate file is unusable. In that case the message
/// names the file.
pub fn options_for_client(
    client: &mut Client,
    name: String,
    certs: Option<&Path>,
) -> anyhow::Result<wire::Options> {
    let tls = certs.map(|dir| certs::load(dir, "client"));
    let tls = tls.transpose().context("this command needs a client certificate, not a token")?;
    options(client, "clientURLs", name, tls)
}
