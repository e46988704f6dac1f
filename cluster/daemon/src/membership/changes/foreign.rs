//! Keeps an operator from giving a member an address at which some other server is running.
//!
//! That happens if an address is mistyped, or if a new server got `init` instead of `--join`, and
//! has bootstrapped a cluster of its own. Raft would accept such a change, and then never reach the
//! member. So the address is called first, to see who answers there.

use anyhow::{bail, ensure};

use super::wish::{Wish, next_id};
use crate::affinity::ClusterDigest;
use crate::membership::report::connect_and_ask;
use crate::peer::Peer;

/// Fails if a server of another cluster answers at the address that `wish` gives to a member of
/// `our_cluster`. A new server does not answer yet, so silence is no obstacle.
///
/// An address can have one part for servers and one for clients. `reachable_part` selects the part
/// that works from here.
pub(crate) fn refuse_foreign(
    wish: &Wish,
    reachable_part: fn(&str) -> &str,
    options: &wire::Options,
    our_cluster: ClusterDigest,
    peers: &[Peer],
) -> anyhow::Result<()> {
    let Some((id, address)) = server_to_check(wish, peers) else { return Ok(()) };
    let address = reachable_part(address);

    let options = wire::Options { members: [(id, address.to_owned())].into(), ..options.clone() };
    // This fails only for the invalid id 0, which the change itself reports.
    let Ok(endpoint) = wire::Endpoint::for_operator(options) else { return Ok(()) };
    let report = connect_and_ask(&endpoint.end(id));

    // If the address is that of another member, the change itself fails, and has better advice.
    let is_taken = peers
        .iter()
        .any(|peer| peer.is_member() && peer.id != id && reachable_part(&peer.address) == address);
    let wrong_server = endpoint.peers().into_iter().find(wire::PeerStats::is_another_server);
    if let Some(refusal) = wrong_server.and_then(|stats| stats.problem)
        && !is_taken
    {
        bail!("the server at {address} is not server {id} of this cluster: {refusal}");
    }

    ensure!(
        !report.is_some_and(|report| report.is_foreign(id, our_cluster, peers)),
        "the server at {address} belongs to another cluster, probably because it was started with \
         --cluster instead of --join. To use it as server {id}, stop it, move its data directory \
         aside, and start it with --join"
    );
    Ok(())
}

/// The id and the address of the server on which the cluster will rely after this change, if any.
fn server_to_check<'a>(wish: &'a Wish, peers: &'a [Peer]) -> Option<(u32, &'a str)> {
    match wish {
        Wish::Add { id, address } => Some((id.unwrap_or_else(|| next_id(peers)), address)),
        Wish::Move { id, address } => Some((*id, address)),
        Wish::Promote(id) => {
            let learner = peers.iter().find(|peer| peer.id == *id && peer.is_member())?;
            Some((*id, &learner.address))
        }
        Wish::Remove(_) => None,
    }
}
