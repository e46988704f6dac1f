//! Access control. With TLS, a client needs a certificate or the token.

use std::fmt;
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context as _, ensure};
use rustls::ServerConfig;
use wire::tls::Tls;

const MIN_TOKEN: usize = 16;

/// The TLS settings for the client protocols.
#[derive(Clone, Debug)]
pub struct Access {
    /// For RESP and HTTP.
    pub(crate) text: Arc<ServerConfig>,
    pub(crate) grpc: Arc<ServerConfig>,
    token: Option<Token>,
}

/// A secret that clients without a certificate send.
#[derive(Clone)]
struct Token(Vec<u8>);

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Token")
    }
}

impl Access {
    /// Adds the token from a file to the certificates of a server.
    ///
    /// # Errors
    /// If the token file is unusable. The message names the file.
    pub fn new(tls: &Tls, token: Option<&Path>) -> anyhow::Result<Access> {
        let token = token.map(|path| {
            let text =
                std::fs::read(path).with_context(|| format!("cannot read {}", path.display()))?;
            let token = text.trim_ascii().to_vec();
            let length = token.len();
            ensure!(
                length >= MIN_TOKEN,
                "{}: the token must have at least {MIN_TOKEN} bytes, but has {length}",
                path.display()
            );
            anyhow::Ok(Token(token))
        });
        Ok(Access {
            text: tls.for_clients(b"http/1.1")?,
            grpc: tls.for_clients(grpc::PROTOCOL)?,
            token: token.transpose()?,
        })
    }

    /// Whether this is the token. The comparison takes the same time for every wrong token.
    pub fn accepts(&self, token: &[u8]) -> bool {
        let Some(Token(known)) = &self.token else { return false };
        let differences = known.iter().zip(token).fold(0, |all, (one, other)| all | (one ^ other));
        known.len() == token.len() && std::hint::black_box(differences) == 0
    }
}
