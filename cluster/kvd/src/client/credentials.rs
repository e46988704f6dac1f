//! Loads what a client needs to authenticate itself to a cluster that uses TLS.

use std::path::Path;
use std::sync::Arc;

use anyhow::Context as _;
use daemon::certs;
use rustls::ClientConfig;
use wire::tls::{TlsError, client_config};

/// The certificates or the token of a client, for a cluster with TLS.
#[derive(Clone, Debug)]
pub struct Credentials {
    pub tls: Arc<ClientConfig>,
    /// Used instead of a certificate.
    pub token: Option<String>,
}

impl Credentials {
    /// Reads a directory that `kvd certs` has written. With a token, only the certificate of the
    /// authority is needed.
    ///
    /// # Errors
    /// If a file is unusable. The message names the file.
    pub fn load(dir: &Path, token: Option<&Path>) -> anyhow::Result<Credentials> {
        let certificate_name = if token.is_none() { Some("client") } else { None };
        let credentials = Credentials::of(dir, certificate_name)?;
        Ok(Credentials { token: token.map(read_token).transpose()?, ..credentials })
    }

    /// Loads the credentials from the directory, with the certificate `name` or without one.
    pub(crate) fn of(dir: &Path, name: Option<&str>) -> Result<Credentials, TlsError> {
        let identity = name.map(|name| certs::identity(dir, name));
        let identity =
            identity.as_ref().map(|(certificate, key)| (certificate.as_path(), key.as_path()));
        let tls = client_config(&certs::authority(dir), identity)?;
        Ok(Credentials { tls, token: None })
    }
}

fn read_token(path: &Path) -> anyhow::Result<String> {
    let name = path.display();
    let text = wire::text::read(path).with_context(|| format!("cannot read {name}"))?;
    anyhow::ensure!(
        !text.trim().contains(['\n', char::REPLACEMENT_CHARACTER]),
        "{name}: the token must be one line of text, because it is sent in an HTTP header"
    );
    Ok(text.trim().to_owned())
}
