//! Follows the address of this server, which can change while it runs (`member move`).
//!
//! The server then listens at the new address as well as at the old one. As at its start, it does
//! not expose an unencrypted port to other machines unless the operator has allowed that.

use std::net::SocketAddr;

use labrt::net::Listener;
use log::{info, warn};

use crate::config::{Config, for_servers, resolve};
use crate::server::group::Group;

/// Tracks this server's address in the list of members.
#[derive(Debug)]
pub(crate) struct OwnAddress {
    id: u32,
    /// The address that was handled last. `None` if `--listen` overrides the listed address, which
    /// is then never followed.
    current: Option<String>,
    /// Whether the options allow connections from other machines.
    may_be_public: bool,
}

impl OwnAddress {
    /// For a server that has started with these options.
    pub(crate) fn new(config: &Config) -> OwnAddress {
        let listed = config.members.get(&config.id).map(|address| for_servers(address));
        let current = listed.filter(|address| config.listens_at(address)).map(str::to_owned);
        // Without TLS, the server could listen at a non-loopback address only with --insecure.
        let may_be_public = config.tls.is_some() || is_public(&config.listen);
        OwnAddress { id: config.id, current, may_be_public }
    }

    /// Returns an additional listener if the server's address has changed and it can listen there.
    /// Call this repeatedly, because the machine may get the address only later.
    pub(crate) fn follow(&mut self, group: &Group) -> Option<Listener> {
        let peers = group.peers();
        let current = self.current.as_mut()?;
        let listed = for_servers(&peers.iter().find(|peer| peer.id == self.id)?.address);
        if listed == current {
            return None;
        }

        let addresses = resolve(listed, "--cluster").ok()?;
        if !self.may_be_public && is_public(&addresses) {
            warn!(
                target: "server",
                "other machines could reach this server at its new address {listed}: start it \
                 again with --tls or --insecure"
            );
            listed.clone_into(current); // so that the warning is not repeated
            return None;
        }

        let listener = Listener::bind(&addresses).ok()?;
        info!(target: "server", "the address of this server has changed to {listed}");
        listed.clone_into(current);
        Some(listener)
    }
}

/// Whether other machines can reach any of these addresses.
fn is_public(addresses: &[SocketAddr]) -> bool {
    addresses.iter().any(|address| !address.ip().is_loopback())
}
