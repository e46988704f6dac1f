//! Finds the members of a cluster, for `--join` and for commands such as `kv member`.
//!
//! An operator names servers only by address, but the protocol between servers ([`wire`]) also
//! needs their ids. So the members are first fetched through etcd's JSON gateway.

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

/// How long to try whether an address accepts connections.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// Fetches the members through `client`, and returns the options for calling them over [`wire`].
/// `url_field` names the JSON field with their addresses: `clientURLs`, or `peerURLs` if the caller
/// is a server.
///
/// # Errors
/// If no server answers with the list of members.
pub fn options(
    client: &mut Client,
    url_field: &str,
    cluster_name: String,
    tls: Option<Tls>,
) -> anyhow::Result<wire::Options> {
    let list = client.call("/v3/cluster/member/list", &json!({}))?;
    let entries = list["members"].as_array().into_iter().flatten();
    let mut members: BTreeMap<u32, String> =
        entries.filter_map(|member| parse_member(member, url_field)).collect();

    // A server whose address was mistyped must stay reachable, so that the mistake can be undone.
    // So for the server that has answered, fall back to the address at which it did.
    let responder_id = u32::try_from(number(&list["header"]["member_id"])).unwrap_or_default();
    if let Some(address) = members.get_mut(&responder_id)
        && !is_reachable(address)
    {
        client.server().clone_into(address);
    }

    Ok(wire::Options { tls, ..wire::Options::new(cluster_name, wire::CLIENT, members) })
}

/// The id and the `host:port` of an entry in the list. Returns `None` if it has no URL or its id
/// exceeds 32 bits, because such a member is no kvd server and cannot be called.
fn parse_member(member: &Value, url_field: &str) -> Option<(u32, String)> {
    let (_scheme, address) = member[url_field][0].as_str()?.split_once("://")?;
    let id = u32::try_from(number(&member["ID"])).ok()?;
    Some((id, address.to_owned()))
}

fn is_reachable(address: &str) -> bool {
    let mut resolved = address.to_socket_addrs().into_iter().flatten();
    resolved.any(|address| TcpStream::connect_timeout(&address, CONNECT_TIMEOUT).is_ok())
}

/// [`options`] for a client. `certs` is the directory with its certificate.
///
/// # Errors
/// If a request of `client` fails, or if a certificate file is unusable. In that case the message
/// names the file.
pub fn options_for_client(
    client: &mut Client,
    cluster_name: String,
    certs: Option<&Path>,
) -> anyhow::Result<wire::Options> {
    let tls = certs.map(|dir| certs::load(dir, "client"));
    let tls = tls.transpose().context("this command needs a client certificate, not a token")?;
    options(client, "clientURLs", cluster_name, tls)
}
