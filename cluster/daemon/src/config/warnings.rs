//! Finds settings with which a server starts, but which keep other machines from reaching it.

use std::net::IpAddr;

use crate::certs::{missing_name, problem};
use crate::config::{Config, for_servers};

/// Explains the problem if this server's host name resolves to a loopback address. Debian and
/// Ubuntu map a machine's own name to 127.0.1.1, where no other machine can reach the server. This
/// is not an error, because all servers may run on one machine or behind a proxy.
pub(crate) fn loopback(config: &Config) -> Option<String> {
    let own = for_servers(config.members.get(&config.id)?);
    let (host, _port) = own.rsplit_once(':')?;
    let host = host.trim_matches(['[', ']']);
    // Whoever writes an IP address or `localhost` knows what it means.
    if host.parse::<IpAddr>().is_ok() || host.rsplit('.').next() == Some("localhost") {
        return None;
    }

    let first = config.listen.first()?;
    if !first.ip().is_loopback() || !config.listens_at(own) {
        return None;
    }
    Some(format!(
        "the name {host} resolves to the loopback address {} here, so other machines cannot reach \
         this server. Correct /etc/hosts, or add --listen 0.0.0.0:{}",
        first.ip(),
        first.port()
    ))
}

/// Why others would reject the certificate of this server, and what to do about it.
pub(crate) fn certificate(config: &Config) -> Option<String> {
    const RENEW: &str = "remove it from the directory of the authority, and run `certs` again";
    let tls = config.tls.as_ref()?;
    if let Some(problem) = problem(tls) {
        return Some(format!(
            "peers and clients will reject the certificate of this server: {problem}. Check the \
             clock of this machine. If it is right, {RENEW}"
        ));
    }

    let host = missing_name(tls, config.members.get(&config.id)?)?;
    Some(format!(
        "the certificate of this server lacks its address {host}, so clients reject it: {RENEW}"
    ))
}

#[cfg(test)]
mod tests {
    use labrt::net::SimNet;
    use labrt::{Node, sim};

    use super::*;
    use crate::config::Settings;

    /// The warning for a server with this host in `--cluster`, and this value of `--listen`.
    fn warning(host: &str, listen: Option<&str>) -> Option<String> {
        let settings = Settings {
            id: Some(1),
            cluster: format!("1={host}:7001").parse().ok(),
            listen: listen.map(Into::into),
            data: Some("data".into()),
            insecure: true,
            ..Settings::default()
        };
        loopback(&settings.complete("test").unwrap())
    }

    #[test]
    fn a_host_name_that_resolves_to_loopback_is_explained() {
        let run = sim::run(sim::Config::new(1), || {
            let net = SimNet::new();
            net.attach(&Node::current(), [10, 0, 0, 1].into());
            net.set_name("kv1", [127, 0, 1, 1].into());
            net.set_name("kv2", [10, 0, 0, 1].into());

            let text = warning("kv1", None).unwrap();
            assert!(text.contains("127.0.1.1") && text.contains("--listen 0.0.0.0:7001"), "{text}");
            assert_eq!(warning("kv1", Some("0.0.0.0:7001")), None);
            assert_eq!(warning("kv2", None), None);
            assert_eq!(warning("127.0.1.1", None), None);
        });
        run.result.unwrap_or_else(|failure| panic!("{failure}"));
    }
}
