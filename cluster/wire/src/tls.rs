//! The certificates of a process.
//!
//! All certificates of a cluster are signed by an authority that signs only for this cluster. The
//! certificate of server 3 has the name `server-3`. Any other certificate belongs to a client.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use rustls::client::danger::ServerCertVerifier as _;
use rustls::client::{WebPkiServerVerifier, verify_server_name};
use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::pem::{self, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{CertificateError, ClientConfig, RootCertStore, ServerConfig};

/// The first byte of a connection with TLS: a handshake record.
pub const HANDSHAKE: u8 = 0x16;

/// The protocol that servers offer to each other in the handshake (ALPN).
pub const PROTOCOL: &[u8] = b"wire/1";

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
    signer: Arc<SingleCertAndKey>,
    /// The settings for incoming connections.
    pub(crate) server: Arc<ServerConfig>,
    /// The settings for outgoing connections.
    pub(crate) client: Arc<ClientConfig>,
}

/// What a process proves its identity with.
struct Identity {
    /// Its own certificate, followed by any intermediate ones.
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
}

impl Tls {
    /// Reads three PEM files: the certificate of the authority (or several), this process's
    /// certificate with all intermediate ones, and its key.
    ///
    /// # Errors
    /// [`TlsError`] with the name of the file.
    pub fn load(authority: &Path, certificate: &Path, key: &Path) -> Result<Tls, TlsError> {
        let roots = Arc::new(read_roots(authority)?);
        let Identity { chain, key } = read_identity(certificate, key)?;
        let signer = CertifiedKey::from_der(chain.clone(), key.clone_key(), &provider());
        let signer = Arc::new(SingleCertAndKey::from(signer.map_err(unusable)?));

        let server = server_config(&roots, &signer, PROTOCOL, ClientCertificate::Required)?;
        let identity = Identity { chain: chain.clone(), key };
        let mut client = build_client_config(Arc::clone(&roots), Some(identity))?;
        client.alpn_protocols = vec![PROTOCOL.to_vec()];
        Ok(Tls { roots, chain, signer, server, client: Arc::new(client) })
    }

    /// How much longer peers will accept this certificate, at most ten years. `now` is the time
    /// since the Unix epoch.
    pub fn valid_for(&self, now: Duration) -> Duration {
        const TEN_YEARS_SECS: u64 = 10 * 366 * 24 * 60 * 60;
        let is_expired_after = |seconds: u64| {
            let verified = self.verify(now + Duration::from_secs(seconds));
            matches!(
                verified,
                Err(rustls::Error::InvalidCertificate(
                    CertificateError::Expired | CertificateError::ExpiredContext { .. }
                ))
            )
        };

        // rustls does not expose a valid certificate's dates, so bisect for the first second at
        // which it counts as expired.
        let mut low = 0;
        let mut high = TEN_YEARS_SECS;
        while low < high {
            let middle = low.midpoint(high);
            if is_expired_after(middle) {
                high = middle;
            } else {
                low = middle + 1;
            }
        }
        Duration::from_secs(low)
    }

    /// Why peers would reject this certificate, whatever names it has. `now` is the time since the
    /// Unix epoch.
    pub fn problem(&self, now: Duration) -> Option<String> {
        match self.verify(now).err()? {
            rustls::Error::InvalidCertificate(
                CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
            ) => None,
            problem => Some(problem.to_string()),
        }
    }

    /// Verifies this certificate as a peer would. The verifier needs a host name, so we pass
    /// 127.0.0.1, for which the certificate need not be valid. The name is checked last, so an
    /// error about the name means that all other checks have passed.
    fn verify(&self, now: Duration) -> Result<(), rustls::Error> {
        let verifier =
            WebPkiServerVerifier::builder_with_provider(Arc::clone(&self.roots), provider());
        let verifier =
            verifier.build().map_err(|error| rustls::Error::General(error.to_string()))?;

        let name = ServerName::IpAddress(std::net::Ipv4Addr::LOCALHOST.into());
        let (own, intermediates) =
            self.chain.split_first().expect("`read_certificates` returns some");
        let now = UnixTime::since_unix_epoch(now);
        verifier.verify_server_cert(own, intermediates, &name, &[], now).map(drop)
    }

    /// Whether clients that connect to this name or IP address accept this certificate.
    pub fn has_name(&self, name: &str) -> bool {
        self.chain.first().is_some_and(|own| has_name(own, name))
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
    format!("server-{id}")
}

/// Whether `certificate` has the name of server `id`. This does not verify its signature.
pub(crate) fn is_server(certificate: &CertificateDer<'_>, id: u32) -> bool {
    has_name(certificate, &server_name(id))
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

/// Reads the certificates of the authorities to trust.
fn read_roots(path: &Path) -> Result<RootCertStore, TlsError> {
    let mut roots = RootCertStore::empty();
    for certificate in read_certificates(path)? {
        roots.add(certificate).map_err(unusable)?;
    }
    Ok(roots)
}

fn read_identity(certificate: &Path, key: &Path) -> Result<Identity, TlsError> {
    let chain = read_certificates(certificate)?;
    let first_key = read_sections(key)?.into_iter().next();
    let key = first_key.ok_or_else(|| TlsError::NoKey(key.to_owned()))?;
    Ok(Identity { chain, key })
}

/// Reads all certificates in a PEM file, which must have at least one.
fn read_certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let found = read_sections(path)?;
    if found.is_empty() { Err(TlsError::Empty(path.to_owned())) } else { Ok(found) }
}

/// The sections of one kind in a PEM file.
fn read_sections<T: PemObject>(path: &Path) -> Result<Vec<T>, TlsError> {
    let file_error = |reason| TlsError::File { path: path.to_owned(), reason };
    let text = crate::text::read_pem(path).map_err(pem::Error::Io).map_err(file_error)?;
    T::pem_slice_iter(text.as_bytes()).collect::<Result<_, _>>().map_err(file_error)
}
