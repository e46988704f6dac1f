//! How a server finds the members of its cluster and its own address, before it starts.
//!
//! The list in `--cluster` may be outdated, and a server with `--join` has none. So the module
//! `search` consults the data directory and the running servers. This file puts the result into the
//! options, warns if it contradicts them, and checks that the server can listen at its address.
//!
//! The result is only a hint. Whether the server takes part in the cluster is decided in its
//! handshakes with the other servers ([`identity`]).

mod search;

use std::collections::BTreeMap;
use std::path::Path;

use labrpc::ClientEnd;
use labrt::net::{Listener, resolve};
use log::{info, warn};
use wire::tls::server_name;

use crate::certs;
use crate::config::{Config, Members, Settings, addresses_for_servers, for_servers};
use crate::identity::{self, UsedCluster};
use crate::membership::report;
use search::Search;

/// The addresses of servers, by id.
type Addresses = BTreeMap<u32, String>;

/// Returns the servers at `--join`, by id. It is called again after an error.
pub(crate) type Join<'a> = &'a dyn Fn() -> anyhow::Result<BTreeMap<u32, String>>;

/// Replaces the members in a server's options with the current ones. A joining server waits here
/// until it is a member. `service` is the default name of the cluster.
///
/// # Errors
/// [`identity::Removed`], or a message that names the invalid option or file.
pub(crate) fn find_members(
    settings: &mut Settings,
    service: &str,
    join: Option<Join<'_>>,
) -> anyhow::Result<()> {
    let (Some(id), Some(dir)) = (settings.id, settings.data.clone()) else {
        return Ok(());
    };
    let options = client_options(settings, service, id)?;
    let search = Search { id, dir: &dir, options, join };

    let configured = settings.cluster.clone().map(|Members(members)| members);
    let mut members = search.wait_for_members(configured.as_ref())?;
    if let Some(configured) = &configured {
        warn_about_outdated_options(configured, &members);
    }

    // An address that the operator has given in the options is never second-guessed.
    let configured_address = configured.and_then(|mut configured| configured.remove(&id));
    if let Some(own) = members.get_mut(&id) {
        let is_from_options = settings.listen.is_some() || configured_address.as_ref() == Some(own);
        if !is_from_options && !can_listen_at(own) {
            fall_back_to_earlier_address(own, configured_address, &dir)?;
        }
    }

    settings.cluster = Some(Members(members));
    Ok(())
}

/// Asks the other servers in `config` whether they belong to such a cluster.
pub(crate) fn find_used_cluster(config: &Config) -> anyhow::Result<Option<UsedCluster>> {
    let mut others = addresses_for_servers(&config.members);
    others.remove(&config.id);
    let options = wire::Options::new(config.name.clone(), wire::CLIENT, others);
    let options = wire::Options { tls: config.tls.clone(), ..options };

    // One slow answer can be the only one that matters, so wait for each.
    let endpoint = wire::Endpoint::for_operator(options)?;
    let ask = |end| labrt::spawn_named("report", move || used_cluster_at(&end));
    let questions: Vec<_> = endpoint.ends().into_iter().map(ask).collect();
    Ok(questions.into_iter().find_map(|question| question.join().ok().flatten()))
}

fn used_cluster_at(end: &ClientEnd) -> Option<UsedCluster> {
    let report =
        report::connect_and_ask(end).filter(|report| !report.is_new && !report.is_unused)?;
    Some(UsedCluster { server: end.server_id()?, initial_state: report.initial_state })
}

/// The options with which server `id` calls others as a client, since it may not be a member yet.
fn client_options(settings: &Settings, service: &str, id: u32) -> anyhow::Result<wire::Options> {
    let name = settings.name.clone().unwrap_or_else(|| service.to_owned());
    let tls = settings.tls.as_deref().map(|dir| certs::load(dir, &server_name(id)));
    let defaults = wire::Options::new(name, wire::CLIENT, BTreeMap::new());
    Ok(wire::Options { tls: tls.transpose()?, ..defaults })
}

/// Tells the operator if the actual `members` differ from those in `--cluster`.
fn warn_about_outdated_options(configured: &Addresses, members: &Addresses) {
    let has_common_address = configured
        .values()
        .any(|address| members.values().any(|member| for_servers(member) == for_servers(address)));
    if !has_common_address {
        warn!(
            target: "server",
            "--cluster is ignored, and this server calls the members {}. If its data directory \
             is a copy, stop it, and open the copy with `restore`",
            Members(members.clone())
        );
    } else if configured != members {
        info!(target: "server", "the members have changed since --cluster was written");
    }
}

/// Replaces `own`, where this server cannot listen, by the address of its last start or the one in
/// `--cluster`. An address in the log may be mistyped, and only a running cluster can correct it.
fn fall_back_to_earlier_address(
    own: &mut String,
    configured: Option<String>,
    dir: &Path,
) -> anyhow::Result<()> {
    let mut earlier = [identity::last_address(dir)?, configured].into_iter().flatten();
    let usable = earlier.find(|old| for_servers(old) != for_servers(own) && can_listen_at(old));
    if let Some(old) = usable {
        warn!(target: "server", "this server cannot listen at its address {own}, and uses {old}");
        *own = old;
    } else {
        warn!(
            target: "server",
            "the list of members gives this server the address {own}, where it cannot listen: \
             check that {} is its own data directory, and that the address is right and free",
            dir.display()
        );
    }
    Ok(())
}

fn can_listen_at(address: &str) -> bool {
    resolve(for_servers(address)).and_then(|found| Listener::bind(&found)).is_ok()
}
