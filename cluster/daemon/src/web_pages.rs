//! Recognises the HTTP requests that a web page makes a browser send.
//!
//! A port on a loopback address is closed to other machines, but not to the pages that a browser on
//! this one has open. A page has two ways in:
//!
//! * It may send a POST to any address, although it cannot read the response. The browser then adds
//!   the header `Origin`, as it does to every request but GET and HEAD.
//! * It may point the name of its own site at 127.0.0.1 (*DNS rebinding*), after which it can read
//!   responses too. Its GETs have no `Origin`, but their `Host` is that name.

use std::net::IpAddr;

/// The endings of names that are reserved for the machine itself or its private network, as in
/// `host.docker.internal`. No public name server answers for them.
const PRIVATE_SUFFIXES: [&str; 3] = [".localhost", ".localdomain", ".internal"];

/// The response to a request whose host [is public](public_host).
pub const PUBLIC_HOST_REFUSAL: &str = "this port is only for this machine, but the header Host has \
    a public name, as in a request from a web page: use an IP address or localhost";

/// The name in the header `Host`, in lower case, if a web site could own it.
pub fn public_host(header: &[u8]) -> Option<String> {
    let name = host_name(&String::from_utf8_lossy(header));
    let is_address = name.trim_matches(['[', ']']).parse::<IpAddr>().is_ok();
    let is_private =
        !name.contains('.') || PRIVATE_SUFFIXES.iter().any(|suffix| name.ends_with(suffix));
    if is_address || is_private { None } else { Some(name) }
}

/// The host of `host` or `host:port`, in lower case and without a final dot.
pub fn host_name(address: &str) -> String {
    let host = match address.rsplit_once(':') {
        Some((host, _port)) if !address.ends_with(']') => host,
        _ => address,
    };
    host.trim_end_matches('.').to_ascii_lowercase()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_names_of_the_public_dns_count() {
        for host in ["", "kvd", "LocalHost.:1", "a.localhost", "127.0.0.1:1", "[::1]", "[::1]:1"] {
            assert_eq!(public_host(host.as_bytes()), None, "{host}");
        }
        for (host, name) in [
            ("Page.example.:7001", "page.example"),
            ("localhost.page.example", "localhost.page.example"),
            ("127.0.0.1.page.example:1", "127.0.0.1.page.example"),
            ("page.notlocalhost", "page.notlocalhost"),
        ] {
            assert_eq!(public_host(host.as_bytes()).as_deref(), Some(name));
        }
    }
}
