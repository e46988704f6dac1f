//! Access control for clients, which applies only if the server uses TLS.
//!
//! A client proves itself either with a certificate, which the TLS handshake verifies, or with the
//! secret token from `--token-file`, which its protocol passes to [`Access::accepts`].

use std::fmt;
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context as _, ensure};
use rustls::ServerConfig;
use wire::tls::Tls;

/// The minimum length of a token, which makes it too long to guess.
const MIN_TOKEN_BYTES: usize = 16;

/// The TLS settings for the client protocols.
#[derive(Clone, Debug)]
pub struct Access {
    pub(crate) resp_and_http: Arc<ServerConfig>,
    pub(crate) grpc: Arc<ServerConfig>,
    token: Option<Token>,
}

impl Access {
    /// Adds the token from a file to the certificates of a server.
    ///
    /// # Errors
    /// If the token file is unusable. The message names the file.
    pub fn new(tls: &Tls, token: Option<&Path>) -> anyhow::Result<Access> {
        let token = token.map(Token::load);
        Ok(Access {
            resp_and_http: tls.for_clients(b"http/1.1")?,
            grpc: tls.for_clients(grpc::PROTOCOL)?,
            token: token.transpose()?,
        })
    }

    /// Whether this is the token. The comparison takes the same time for every wrong token.
    pub fn accepts(&self, token: &[u8]) -> bool {
        self.token.as_ref().is_some_and(|secret| secret.matches(token))
    }
}

/// A secret that clients without a certificate send: the text in its file, which an editor may have
/// saved in UTF-16 or with a byte order mark, or the file's bytes if they are not text.
#[derive(Clone)]
struct Token(Vec<u8>);

impl Token {
    fn from_file(content: &[u8]) -> Token {
        // Decoding a binary secret would make all its invalid bytes equal, and so weaken it.
        let text = wire::text::decode(content);
        let is_text = !text.contains(char::REPLACEMENT_CHARACTER);
        Token(if is_text { text.trim().into() } else { content.trim_ascii().into() })
    }

    /// Reads a token file, and checks that the token is long enough.
    fn load(path: &Path) -> anyhow::Result<Token> {
        let file =
            std::fs::read(path).with_context(|| format!("cannot read {}", path.display()))?;
        let token = Token::from_file(&file);
        let length = token.0.len();
        ensure!(
            length >= MIN_TOKEN_BYTES,
            "{}: the token must have at least {MIN_TOKEN_BYTES} bytes, but has {length}",
            path.display()
        );
        Ok(token)
    }

    /// Whether `candidate` is the token. `$(cat token)` gives a client the byte order mark too.
    fn matches(&self, candidate: &[u8]) -> bool {
        constant_time_eq(&self.0, candidate.trim_prefix("\u{feff}".as_bytes()))
    }
}

/// Compares two byte strings without stopping at their first difference.
fn constant_time_eq(secret: &[u8], candidate: &[u8]) -> bool {
    let differences = secret.iter().zip(candidate).fold(0, |bits, (a, b)| bits | (a ^ b));
    secret.len() == candidate.len() && std::hint::black_box(differences) == 0
}

/// Keeps the secret out of logs.
impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Token")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_file_may_be_text_in_any_encoding_or_binary() {
        let saved = "\u{feff}secret \r\n";
        let utf16: Vec<u8> = saved.encode_utf16().flat_map(u16::to_le_bytes).collect();
        assert!(Token::from_file(&utf16).matches(b"secret"));

        let token = Token::from_file(saved.as_bytes());
        assert!(token.matches(b"secret"));
        assert!(token.matches("\u{feff}secret".as_bytes()));
        assert!(!token.matches(b"secre"));

        let binary = Token::from_file(b"a\xff\x80z\n");
        assert!(binary.matches(b"a\xff\x80z") && !binary.matches("a\u{fffd}\u{fffd}z".as_bytes()));
    }
}
