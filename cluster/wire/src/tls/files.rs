//! Reads certificates and private keys from PEM files.

use std::path::Path;

use rustls::RootCertStore;
use rustls::pki_types::pem::{self, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use super::{TlsError, unusable};

/// What a process proves its identity with.
pub(super) struct Identity {
    /// Its own certificate, followed by any intermediate ones.
    pub(super) chain: Vec<CertificateDer<'static>>,
    pub(super) key: PrivateKeyDer<'static>,
}

/// Reads the certificates of the authorities to trust.
pub(super) fn read_roots(path: &Path) -> Result<RootCertStore, TlsError> {
    let mut roots = RootCertStore::empty();
    for certificate in read_certificates(path)? {
        roots.add(certificate).map_err(unusable)?;
    }
    Ok(roots)
}

pub(super) fn read_identity(certificate: &Path, key: &Path) -> Result<Identity, TlsError> {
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
