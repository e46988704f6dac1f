//! With TLS, both sides of a connection check the other's certificate.
//!
//! It must be signed by the cluster's authority and must not have expired. Server N also needs the
//! name `server-N`, whereas a client may have any name. A rejected caller must learn the reason.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU32, Ordering};

use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair, KeyUsagePurpose,
    date_time_ymd,
};
use wire::tls::Tls;
use wire::{CLIENT, Endpoint, Options};

use super::{Echo, local_listener, test_server, wait_for};

// The years in which a valid certificate and an expired one end.
const FAR_FUTURE: i32 = 4000;
const PAST: i32 = 2020;

/// Signs certificates, and keeps them in a directory.
struct Authority {
    issuer: CertifiedIssuer<'static, KeyPair>,
    folder: tempfile::TempDir,
}

impl Authority {
    fn new() -> Authority {
        static NUMBER: AtomicU32 = AtomicU32::new(0);
        let number = NUMBER.fetch_add(1, Ordering::Relaxed);
        let folder = tempfile::tempdir().unwrap();

        let mut params = CertificateParams::new(Vec::new()).unwrap();
        // Authorities are looked up by their names.
        params.distinguished_name.push(DnType::CommonName, format!("authority {number}"));
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign];

        let issuer = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap();
        std::fs::write(folder.path().join("ca"), issuer.pem()).unwrap();
        Authority { issuer, folder }
    }

    /// A certificate with these names, which commas separate. It is valid until the given year, and
    /// its owner trusts `trusted`.
    fn certify(&self, names: &str, until: i32, trusted: &Authority) -> Tls {
        let names: Vec<String> = names.split(',').map(str::to_owned).collect();
        let mut params = CertificateParams::new(names).unwrap();
        params.not_after = date_time_ymd(until, 1, 1);
        let key = KeyPair::generate().unwrap();
        let certificate = params.signed_by(&key, &self.issuer).unwrap();

        let certificate_file = self.folder.path().join("own");
        let key_file = self.folder.path().join("key");
        std::fs::write(&certificate_file, certificate.pem()).unwrap();
        std::fs::write(&key_file, key.serialize_pem()).unwrap();
        Tls::load(&trusted.folder.path().join("ca"), &certificate_file, &key_file).unwrap()
    }

    /// A valid certificate with these names, whose owner trusts this authority.
    fn issue(&self, names: &str) -> Tls {
        self.certify(names, FAR_FUTURE, self)
    }
}

/// Server 1 of two.
fn server(tls: Option<Tls>) -> (Endpoint, SocketAddr) {
    let (listener, address) = local_listener();
    let endpoint = Endpoint::start(Options { tls, ..options(1, address) }).unwrap();
    endpoint.serve(test_server());
    endpoint.listen_on(listener).unwrap();
    (endpoint, address)
}

/// The options of `me` in a cluster whose server 1 is at `address`.
fn options(me: u32, address: SocketAddr) -> Options {
    let mut members = BTreeMap::from([(1, address.to_string())]);
    if me != CLIENT {
        members.insert(2, "127.0.0.1:1".to_owned());
    }
    Options::new("test", me, members)
}

/// Connects to server 1 as server 2, with the certificate in `tls`. That must fail for `reason`.
fn assert_refused(address: SocketAddr, tls: Option<Tls>, reason: &str) {
    let caller = Endpoint::start(Options { tls, ..options(2, address) }).unwrap();
    let mut problem = None;
    wait_for("a refusal", || {
        problem = caller.peers()[0].problem.clone();
        problem.is_some()
    });

    let problem = problem.unwrap();
    assert!(problem.contains(reason), "{problem:?} instead of {reason:?}");
    assert_eq!(caller.peers()[0].connects, 0);
}

#[test]
fn a_chain_expires_with_its_earliest_certificate() {
    const YEAR_2100_SECS: u64 = 4_102_444_800;

    for (intermediate_until, own_until) in [(2100, 2200), (2200, 2100)] {
        let root = Authority::new();
        let mut params = CertificateParams::new(Vec::new()).unwrap();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.distinguished_name.push(DnType::CommonName, "intermediate");
        params.not_after = date_time_ymd(intermediate_until, 1, 1);
        let key = KeyPair::generate().unwrap();
        let issuer = CertifiedIssuer::signed_by(params, key, &root.issuer).unwrap();
        let intermediate = Authority { issuer, folder: tempfile::tempdir().unwrap() };

        // Append the intermediate certificate to the one that it has signed.
        intermediate.certify("server-1", own_until, &root);
        let [own, key] = ["own", "key"].map(|name| intermediate.folder.path().join(name));
        let chain = std::fs::read_to_string(&own).unwrap() + &intermediate.issuer.pem();
        std::fs::write(&own, chain).unwrap();

        let tls = Tls::load(&root.folder.path().join("ca"), &own, &key).unwrap();
        assert_eq!(tls.expires().as_secs(), YEAR_2100_SECS + 1);
    }
}

#[test]
fn servers_and_clients_with_certificates_are_served() {
    let authority = Authority::new();
    let (_server, address) = server(Some(authority.issue("server-1")));

    // This message spans many chunks and TLS records.
    let large: Vec<u8> = (0..3_000_000_u32).map(|number| (number >> 8) as u8).collect();
    for (me, name) in [(2, "server-2"), (CLIENT, "somebody")] {
        let tls = Some(authority.issue(name));
        // Unoptimised, serde alone needs the default 2 s for these bytes on a slow machine.
        let deadline = std::time::Duration::from_secs(30);
        let caller = Endpoint::start(Options { tls, deadline, ..options(me, address) }).unwrap();
        wait_for("a reply", || caller.end(1).call::<Echo>(&vec![1]) == Ok(vec![1]));
        assert!(
            caller.end(1).call::<Echo>(&large) == Ok(large.clone()),
            "the echo differs from the request"
        );
    }
}

#[test]
fn a_false_certificate_is_refused_by_name() {
    let authority = Authority::new();
    let foreign = Authority::new();
    let (server, address) = server(Some(authority.issue("server-1")));

    let name = "the certificate was not issued for server-2";
    assert_refused(address, Some(authority.issue("server-3")), name);
    assert_refused(address, Some(authority.issue("client")), name);

    let expired = authority.certify("server-2", PAST, &authority);
    assert_refused(address, Some(expired), "CertificateExpired");

    let unknown = foreign.certify("server-2", FAR_FUTURE, &authority);
    assert_refused(address, Some(unknown), "UnknownCA");

    assert_refused(address, None, "accepts TLS only, and this is plain text");
    wait_for("all connections to close", || server.incoming_connections() == 0);
}

/// The caller checks the certificate, too, and sends its requests only to the right server.
#[test]
fn a_server_with_the_wrong_certificate_is_not_called() {
    let authority = Authority::new();
    let foreign = Authority::new();
    let caller = || Some(authority.issue("server-2"));

    let (_wrong, address) = server(Some(authority.issue("server-3")));
    assert_refused(address, caller(), "not valid for name \"server-1\"");

    let (_unknown, address) = server(Some(foreign.certify("server-1", FAR_FUTURE, &authority)));
    assert_refused(address, caller(), "UnknownIssuer");

    let (_plain, address) = server(None);
    assert_refused(address, caller(), "no connection with TLS");
}

/// The certificates have the names that the command `certs` gives them.
#[test]
fn a_host_name_does_not_pass_for_the_id_of_another_server() {
    let authority = Authority::new();
    let on_host = |id: u32, host: &str| {
        Some(authority.issue(&format!("server-{id},localhost,127.0.0.1,{host}")))
    };

    // Each of the two servers runs on a host with the name of the other, which does no harm.
    let (_server, address) = server(on_host(1, "server-2"));
    let tls = on_host(2, "server-1");
    let caller = Endpoint::start(Options { tls, ..options(2, address) }).unwrap();
    wait_for("a reply", || caller.end(1).call::<Echo>(&vec![1]) == Ok(vec![1]));

    // Server 3 can neither call as server 2, nor answer as server 1.
    assert_refused(address, on_host(3, "server-2"), "was not issued for server-2");
    let (_wrong, address) = server(on_host(3, "server-1"));
    assert_refused(address, on_host(2, "kv2"), "not valid for name \"server-1\"");
}

#[test]
fn another_authority_may_list_the_names_in_its_own_way() {
    let authority = Authority::new();
    for names in [
        "localhost,server-2",
        "kv2,localhost,server-2",
        "server-01,localhost,server-2",
        "server-1,server-2,server-3,localhost",
    ] {
        assert!(authority.issue(names).is_server(2), "{names}");
        assert!(!authority.issue(names).is_server(4), "{names}");
    }
}
