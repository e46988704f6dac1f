//! Checks a process's own certificate as its peers would.
//!
//! A server can thus tell its operator that the certificate is invalid or about to expire, before
//! connections begin to fail.

use std::sync::Arc;
use std::time::Duration;

use rustls::CertificateError;
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::ServerCertVerifier as _;
use rustls::pki_types::{ServerName, UnixTime};

use super::{Tls, provider};

impl Tls {
    /// When peers begin to reject this certificate as expired, as a time since the Unix epoch.
    #[doc(hidden)] // for the server framework
    pub fn expires(&self) -> Duration {
        /// The start of the year 10000, which is beyond the dates that a certificate can have.
        const END_OF_DATES_SECS: u64 = 253_402_300_800;

        // The verifier names the end of one expired certificate. An intermediate one may end even
        // earlier, so ask again for that time. Certificates that no peer needs do not count.
        let mut last_valid = Duration::from_secs(END_OF_DATES_SECS);
        while let Err(rustls::Error::InvalidCertificate(error)) = self.verify(last_valid)
            && let CertificateError::ExpiredContext { not_after, .. } = error
        {
            last_valid = Duration::from_secs(not_after.as_secs());
        }
        last_valid + Duration::from_secs(1)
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
}
