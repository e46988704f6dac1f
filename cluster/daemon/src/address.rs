//! The address of a server can change while it runs (`member move`).

use std::net::IpAddr;

use labrt::net::Listener;
use log::{info, warn};

use crate::config::{Config, for_servers, resolve};
use crate::group::Group;

/// Explains the problem if this server's host name resolves to a loopback address. Debian and
/// Ubuntu map a machine's own name to 127.0.1.1, where no other machine can reach the server. This
/// is not an error, because all servers may run on one machine or behind a proxy.
pub(crate) fn loopback_warning(config: &Config) -> Option<String> {
    let own = for_servers(config.members.get(&config.id)?);
    let host = own.rsplit_once(':')?.0.trim_matches(['[', ']']);
    let is_name = host.parse::<IpAddr>().is_err() && host.rsplit('.').next() != Some("localhost");
    let first = config.listen.first().filter(|it| is_name && it.ip().is_loopback())?;
    resolve(own, "").is_ok_and(|found| found == config.listen).then(|| {
        format!(
            "the name {host} resolves to the loopback address {} here, so other machines cannot \
             reach this server. Correct /etc/hosts, or add --listen 0.0.0.0:{}",
            first.ip(),
            first.port()
        )
    })
}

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

#[cfg(test)]
mod tests {
    use labrt::net::SimNet;
    use labrt::{Node, sim};

    use super::*;
    use crate::config::Settings;

    #[test]
    fn a_host_name_that_resolves_to_loopback_is_explained() {
        let run = sim::run(sim::Config::new(1), || {
            let net = SimNet::new();
            net.attach(&Node::current(), [10, 0, 0, 1].into());
            net.set_name("kv1", [127, 0, 1, 1].into());
            net.set_name("kv2", [10, 0, 0, 1].into());
            let warning = |own: &str, listen: Option<&str>| {
                let (cluster, listen) =
                    (format!("1={own}:7001").parse().ok(), listen.map(Into::into));
                let (id, data) = (Some(1), Some("data".into()));
                let settings =
                    Settings { id, cluster, listen, data, insecure: true, ..Settings::default() };
                loopback_warning(&settings.complete("test").unwrap())
            };
            let text = warning("kv1", None).unwrap();
            assert!(text.contains("127.0.1.1") && text.contains("--listen 0.0.0.0:7001"), "{text}");
            assert_eq!(warning("kv1", Some("0.0.0.0:7001")), None);
            assert_eq!(warning("kv2", None), None);
            assert_eq!(warning("127.0.1.1", None), None);
        });
        run.result.unwrap_or_else(|failure| panic!("{failure}"));
    }
}
