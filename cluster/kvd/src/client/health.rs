//! The health check with which a client chooses a server before it sends a request.
//!
//! If a server hangs after receiving a write, the outcome is unknown, and the write must not be
//! sent to another server. So the client first asks for `/health` on each new connection, and skips
//! a server that is silent, is out of service, or belongs to another cluster.

use std::io;
use std::time::Duration;

use daemon::affinity::{ClusterId, FOREIGN as WRONG_CLUSTER};
use daemon::health::still_serves;
use serde_json::Value;

use super::http::{Connection, Response};
use super::{Client, Error, error_before_sending};

/// How long a server has to pass the health check that precedes a request. This is longer than an
/// election, and than the four round trips that the check can take on the longest supported links.
const PROBE_TIMEOUT: Duration = Duration::from_millis(2500);

impl Client {
    /// Connects to the current server and checks its health, unless it is already connected or
    /// there is no other server to choose.
    pub(super) fn check_health(&mut self) -> Result<(), Error> {
        if self.connection.is_some() || self.servers.len() == 1 {
            return Ok(());
        }

        let server = self.server().to_owned();
        let (connection, health) =
            self.fetch_health().map_err(|error| error_before_sending(&server, &error))?;

        if health.status == 400 {
            // For example, the port accepts only TLS.
            let text = String::from_utf8_lossy(&health.body);
            return Err(Error::Rejected(format!("{server}: {}", text.trim_end())));
        }
        if !self.is_in_own_cluster(&health) {
            return Err(Error::Unavailable(format!("{server}: {WRONG_CLUSTER}")));
        }

        // A server that is not ready may still forward requests, for example if its disk is full.
        let is_out_of_service = health.status == 503 && !still_serves(&unready_reason(&health));
        if health.closes || is_out_of_service {
            let reason = unready_reason(&health);
            return Err(Error::Unavailable(format!("{server} is not ready: {reason}")));
        }

        self.connection = Some(connection);
        Ok(())
    }

    /// Connects to the current server, and requests `/health`.
    fn fetch_health(&self) -> io::Result<(Connection, Response)> {
        let mut connection = self.connect()?;
        connection.set_read_timeout(PROBE_TIMEOUT.min(self.timeout))?;
        let health = connection.request("GET /health HTTP/1.1\r\nHost: kvd\r\n\r\n")?;
        // macOS refuses options for a connection that is closed, and the answer would be lost.
        if !health.closes {
            connection.set_read_timeout(self.timeout)?;
        }
        Ok((connection, health))
    }

    /// Whether the current server, which has given this answer to `/health`, belongs to the
    /// client's cluster. etcd does not name its cluster, and is accepted.
    fn is_in_own_cluster(&mut self, health: &Response) -> bool {
        let mut json = serde_json::from_slice::<Value>(&health.body).unwrap_or_default();
        let Some(field) = json.get_mut("cluster") else { return true };
        let Ok(cluster) = serde_json::from_value::<ClusterId>(field.take()) else { return true };
        self.affinity.admits(self.current as u32, self.servers.len(), cluster, health.status == 200)
    }
}

/// Why `/health` has failed, in the server's own words.
fn unready_reason(health: &Response) -> String {
    let json = serde_json::from_slice::<Value>(&health.body).unwrap_or_default();
    match ["reason", "error"].iter().find_map(|field| json[field].as_str()) {
        Some("") => "it is closing the connection".to_owned(),
        Some(reason) => reason.to_owned(),
        None => String::from_utf8_lossy(&health.body).trim_end().to_owned(),
    }
}
