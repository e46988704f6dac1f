//! The address of a server can change while it runs (`member move`).

use labrt::net::Listener;
use log::{info, warn};

use crate::config::{Config, for_servers, resolve};
use crate::group::Group;

/// Tracks this server's address in the list of members.
#[derive(Debug)]
pub(crate) struct OwnAddress {
    id: u32,
    /// The address that was handled last. `None` if `--listen` overrides the listed address, which
    /// is then never followed.
    present: Option<String>,
    /// Whether the options allow connections from other machines.
    is_open: bool,
}

impl OwnAddress {
    /// For a server that has started with these options.
    pub(crate) fn new(config: &Config) -> OwnAddress {
        let own = config.members.get(&config.id).map(|own| for_servers(own).to_owned());
        let listens_there = |own: &String| resolve(own, "").is_ok_and(|at| at == config.listen);
        // Without TLS, the server could listen at a non-loopback address only with --insecure.
        let is_outside = config.listen.iter().any(|address| !address.ip().is_loopback());
        let is_open = config.tls.is_some() || is_outside;
        OwnAddress { id: config.id, present: own.filter(listens_there), is_open }
    }

    /// Returns an additional listener if the server's address has changed and it can listen there.
    /// Call this repeatedly, because the machine may get the address only later.
    pub(crate) fn follow(&mut self, group: &Group) -> Option<Listener> {
        let (peers, present) = (group.peers(), self.present.as_mut()?);
        let own = for_servers(&peers.iter().find(|peer| peer.id == self.id)?.address);
        if own == present {
            return None;
        }
        let addresses = resolve(own, "--cluster").ok()?;
        if !self.is_open && addresses.iter().any(|address| !address.ip().is_loopback()) {
            warn!(
                target: "server",
                "other machines could reach this server at its new address {own}: start it again \
                 with --tls or --insecure"
            );
            own.clone_into(present);
            return None;
        }
        let listener = Listener::bind(&addresses).ok()?;
        info!(target: "server", "the address of this server has changed to {own}");
        own.clone_into(present);
        Some(listener)
    }
}
