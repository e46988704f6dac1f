//! The certificates of a process, and the TLS 1.3 settings for its connections.
//!
//! All certificates of a cluster are signed by an authority that signs only for this cluster. The
//! certificate of server 3 has the name `server-3`. Any other certificate belongs to a client.
//!
//! A server's certificate also has its host names, and server 3 may well run on a host `server-2`.
//! So if the names begin with `server-3` and `localhost`, as they do in every certificate from the
//! command `certs`, then the rest are host names, and confirm no id.
//!
//! Both sides of a connection between endpoints present a certificate (mutual TLS). A server both
//! opens and accepts such connections, so [`Tls`] has settings for either role.

mod files;
mod validity;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::client::verify_server_name;
use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::{CertificateDer, ServerName, pem};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, RootCertStore, ServerConfig};

use self::files::{Identity, read_identity, read_roots};

/// The first byte of a connection with TLS: a handshake record.
pub const HANDSHAKE: u8 = 0x16;

/// The protocol that servers offer to each other in the handshake (ALPN).
pub const PROTOCOL: &[u8] = b"wire/1";

/// What precedes the id in the name of a server.
const SERVER_PREFIX: &str = "server-";

/// Why certificates cannot be used.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TlsError {
    #[error("cannot read {}: {reason}", path.display())]
    File { path: PathBuf, reason: pem::Error },
    #[error("{} contains no certificate in PEM format", .0.display())]
    Empty(PathBuf),
    /// The authority's certificate, this process's certificate and its key do not match.
    #[error("the certificates cannot be used: {0}")]
    Unusable(String),
    #[error("{} contains no private key in PEM format, or only an encrypted one", .0.display())]
    NoKey(PathBuf),
}

/// The certificate and key of a process, and the authority that it trusts.
#[derive(Clone, Debug)]
pub struct Tls {
    roots: Arc<RootCertStore>,
    /// This process's certificate, followed by any intermediate ones.
    chain: Vec<CertificateDer<'static>>,
    /// The same chain with its key, in the form that a server's settings need.
    signer: Arc<SingleCertAndKey>,
    /// The settings for incoming connections.
    pub(crate) server: Arc<ServerConfig>,
    /// The settings for outgoing connections.
    pub(crate) client: Arc<ClientConfig>,
}

impl Tls {
    /// Reads three PEM files: the certificate of the authority (or several), this process's
    /// certificate with all intermediate ones, and its key.
    ///
    /// # Errors
    /// [`TlsError`] with the name of the file.
    pub fn load(authority: &Path, certificate: &Path, key: &Path) -> Result<Tls, TlsError> {
        let roots = Arc::new(read_roots(authority)?);
        let identity = read_identity(certificate, key)?;
        let chain = identity.chain.clone();

        let signer = signer_for(&identity)?;
        let server = server_config(&roots, &signer, PROTOCOL, ClientCertificate::Required)?;

        let mut client = build_client_config(Arc::clone(&roots), Some(identity))?;
        client.alpn_protocols = vec![PROTOCOL.to_vec()];
        Ok(Tls { roots, chain, signer, server, client: Arc::new(client) })
    }

    /// Whether clients that connect to this name or IP address accept this certificate.
    pub fn has_name(&self, name: &str) -> bool {
        self.chain.first().is_some_and(|own| has_name(own, name))
    }

    /// Whether the other servers accept this certificate as that of server `id`.
    pub fn is_server(&self, id: u32) -> bool {
        self.chain.first().is_some_and(|own| is_server(own, id))
    }

    /// The settings for another protocol on the same port. Its clients may connect without a
    /// certificate, so the protocol itself must authenticate them.
    ///
    /// # Errors
    /// If the certificates cannot be used, which [`load`](Tls::load) has already ruled out.
    pub fn for_clients(&self, protocol: &[u8]) -> Result<Arc<ServerConfig>, TlsError> {
        server_config(&self.roots, &self.signer, protocol, ClientCertificate::Optional)
    }
}

/// The name in the certificate of a server.
pub fn server_name(id: u32) -> String {
    format!("{SERVER_PREFIX}{id}")
}

/// Whether `certificate` was issued for server `id`. This does not verify its signature.
pub(crate) fn is_server(certificate: &CertificateDer<'_>, id: u32) -> bool {
    match sole_owner(certificate) {
        Some(owner) => owner == id,
        None => has_name(certificate, &server_name(id)),
    }
}

/// The id in a certificate whose names begin with `server-ID` and `localhost`. `None` for any other
/// certificate, because another authority may order the names freely, or list several servers.
fn sole_owner(certificate: &CertificateDer<'_>) -> Option<u32> {
    let certificate = webpki::EndEntityCert::try_from(certificate).ok()?;
    let mut names = certificate.valid_dns_names();
    let first = names.next()?;
    let id = first.strip_prefix(SERVER_PREFIX)?.parse().ok()?;

    // A name such as `server-01` also parses, but can only be that of a host.
    let is_id = first == server_name(id);
    (is_id && names.next()? == "localhost").then_some(id)
}

fn has_name(certificate: &CertificateDer<'_>, name: &str) -> bool {
    let Ok(name) = ServerName::try_from(name) else { return false };
    let named = ParsedCertificate::try_from(certificate)
        .and_then(|certificate| verify_server_name(&certificate, &name));
    named.is_ok()
}

/// The settings of a client. It trusts `authority`, and presents a certificate if `identity_files`
/// names one and its key.
///
/// # Errors
/// [`TlsError`] with the name of the file.
pub fn client_config(
    authority: &Path,
    identity_files: Option<(&Path, &Path)>,
) -> Result<Arc<ClientConfig>, TlsError> {
    let identity = identity_files.map(|(certificate, key)| read_identity(certificate, key));
    Ok(Arc::new(build_client_config(read_roots(authority)?, identity.transpose()?)?))
}

fn build_client_config(
    roots: impl Into<Arc<RootCertStore>>,
    identity: Option<Identity>,
) -> Result<ClientConfig, TlsError> {
    let builder = ClientConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&rustls::version::TLS13])
        .map_err(unusable)?
        .with_root_certificates(roots);
    match identity {
        Some(Identity { chain, key }) => {
            builder.with_client_auth_cert(chain, key).map_err(unusable)
        }
        None => Ok(builder.with_no_client_auth()),
    }
}

/// Prepares `identity` for use by a server. Fails if its key does not belong to its certificate.
fn signer_for(identity: &Identity) -> Result<Arc<SingleCertAndKey>, TlsError> {
    let Identity { chain, key } = identity;
    let certified = CertifiedKey::from_der(chain.clone(), key.clone_key(), &provider());
    Ok(Arc::new(certified.map_err(unusable)?.into()))
}

/// Whether a server demands a certificate of those who connect to it.
#[derive(Clone, Copy)]
enum ClientCertificate {
    Required,
    Optional,
}

/// The settings of a server that speaks `protocol` over TLS 1.3.
fn server_config(
    roots: &Arc<RootCertStore>,
    signer: &Arc<SingleCertAndKey>,
    protocol: &[u8],
    client_certificate: ClientCertificate,
) -> Result<Arc<ServerConfig>, TlsError> {
    let verifier = WebPkiClientVerifier::builder_with_provider(Arc::clone(roots), provider());
    let verifier = match client_certificate {
        ClientCertificate::Required => verifier,
        ClientCertificate::Optional => verifier.allow_unauthenticated(),
    };

    let mut config = ServerConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&rustls::version::TLS13])
        .map_err(unusable)?
        .with_client_cert_verifier(verifier.build().map_err(unusable)?)
        .with_cert_resolver(Arc::clone(signer) as _);
    config.alpn_protocols = vec![protocol.to_vec()];
    Ok(Arc::new(config))
}

#[expect(
    deprecated,
    reason = "ring has no post-quantum key exchange; the other provider takes minutes to build"
)]
fn provider() -> Arc<CryptoProvider> {
    Arc::new(ring::default_provider())
}

fn unusable(problem: impl std::fmt::Display) -> TlsError {
    TlsError::Unusable(problem.to_string())
}
