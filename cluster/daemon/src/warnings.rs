//! Finds settings with which a server starts, but which keep other machines from reaching it.

use std::net::IpAddr;

use crate::certs::{missing_name, problem};
use crate::config::{Config, for_servers, resolve};

/// Explains the problem if this server's host name resolves to a loopback address. Debian and
/// Ubuntu map a machine's own name to 127.0.1.1, where no other machine can reach the server. This
/// is not an error, because all servers may run on one machine or behind a proxy.
pub(crate) fn loopback(config: &Config) -> Option<String> {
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
                loopback(&settings.complete("test").unwrap())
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
