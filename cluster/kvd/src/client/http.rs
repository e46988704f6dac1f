//! As much of a blocking HTTP/1.1 client as etcd's gateway needs, with or without TLS.

use std::fmt::Debug;
use std::io::{self, BufRead as _, BufReader, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::sync::Arc;
use std::time::Duration;

use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection, StreamOwned};

/// The maximum length of a line in the head of a response, in bytes.
const MAX_LINE_BYTES: u64 = 64 << 10;

/// A connection to one server, which carries one request at a time.
#[derive(Debug)]
pub(super) struct Connection {
    /// The socket, for changing its timeouts.
    tcp: TcpStream,
    /// The same connection, with or without TLS.
    stream: BufReader<Box<dyn Stream>>,
}

trait Stream: Read + Write + Send + Sync + Debug {}

impl<T: Read + Write + Send + Sync + Debug> Stream for T {}

/// A TLS connection that announces its end, as RFC 8446 demands in section 6.1.
#[derive(Debug)]
struct TlsStream(StreamOwned<ClientConnection, TcpStream>);

impl Read for TlsStream {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.read(buffer)
    }
}

impl Write for TlsStream {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

impl Drop for TlsStream {
    /// Does not wait, so a server that has stopped reading misses the announcement. So does one
    /// that has not received the last request, which must not be completed after its call failed.
    fn drop(&mut self) {
        let StreamOwned { conn: session, sock: socket } = &mut self.0;
        if !session.wants_write() && socket.set_nonblocking(true).is_ok() {
            session.send_close_notify();
            let _ = session.write_tls(socket);
        }
    }
}

pub(super) struct Response {
    pub(super) status: u16,
    pub(super) body: Vec<u8>,
    /// Whether the server closes the connection after this response.
    pub(super) closes: bool,
}

/// What the headers of a response say about its body and its connection.
#[derive(Default)]
struct Headers {
    length: Option<u64>,
    closes: bool,
    is_chunked: bool,
}

impl Connection {
    /// Connects to `server` (`host:port`). The timeout also applies to each later read and write.
    /// A TLS handshake happens during the first request.
    pub(super) fn open(
        server: &str,
        timeout: Duration,
        tls: Option<&Arc<ClientConfig>>,
    ) -> io::Result<Connection> {
        let tcp = connect(server, timeout)?;
        let copy = tcp.try_clone()?;
        let Some(config) = tls else {
            return Ok(Connection { tcp, stream: BufReader::new(Box::new(copy)) });
        };

        let host = server.rsplit_once(':').map_or("", |(host, _)| host);
        let host = host.trim_matches(['[', ']']).to_owned();
        let name = ServerName::try_from(host).map_err(io::Error::other)?;
        let session = ClientConnection::new(Arc::clone(config), name).map_err(io::Error::other)?;
        let stream = TlsStream(StreamOwned::new(session, copy));
        Ok(Connection { tcp, stream: BufReader::new(Box::new(stream)) })
    }

    pub(super) fn set_read_timeout(&self, timeout: Duration) -> io::Result<()> {
        self.tcp.set_read_timeout(Some(timeout))
    }

    /// Sends a complete request, with its head, and waits for the response.
    pub(super) fn request(&mut self, request: &str) -> io::Result<Response> {
        self.stream.get_mut().write_all(request.as_bytes())?;
        self.stream.get_mut().flush()?;

        let status = self.read_status()?;
        let Headers { length, closes, is_chunked } = self.read_headers()?;

        let mut body = Vec::new();
        if is_chunked {
            self.read_chunks(&mut body)?;
        } else {
            let length =
                length.ok_or_else(|| invalid_data("the response has no Content-Length"))?;
            self.read_exactly(length, &mut body)?;
        }
        Ok(Response { status, body, closes })
    }

    /// Reads a line such as `HTTP/1.1 200 OK`, and returns its status code.
    fn read_status(&mut self) -> io::Result<u16> {
        let line = self.read_line()?;
        // The three digits follow the minor version and a space.
        let status = line.strip_prefix("http/1.").and_then(|rest| rest.get(2..5)?.parse().ok());
        status.ok_or_else(|| invalid_data("the response is not HTTP"))
    }

    /// Reads the headers, and the empty line that ends them.
    fn read_headers(&mut self) -> io::Result<Headers> {
        let mut headers = Headers::default();
        while let Some((name, value)) = self.read_line()?.split_once(':') {
            let value = value.trim();
            match name {
                "content-length" => headers.length = value.parse().ok(),
                "connection" => headers.closes = value == "close",
                "transfer-encoding" => headers.is_chunked = value == "chunked",
                _ => {}
            }
        }
        Ok(headers)
    }

    /// Reads a body in chunks, each preceded by its length. Servers written in Go send long
    /// responses in this way.
    fn read_chunks(&mut self, body: &mut Vec<u8>) -> io::Result<()> {
        loop {
            let length = u64::from_str_radix(&self.read_line()?, 16);
            let length =
                length.map_err(|_| invalid_data("the response has an invalid chunk length"))?;
            self.read_exactly(length, body)?;
            self.read_line()?; // the line ending after the chunk
            if length == 0 {
                return Ok(());
            }
        }
    }

    /// Reads a line of the response head, and returns it in lower case without the line ending.
    fn read_line(&mut self) -> io::Result<String> {
        let mut line = Vec::new();
        (&mut self.stream).take(MAX_LINE_BYTES).read_until(b'\n', &mut line)?;
        match line.pop() {
            Some(b'\n') => Ok(String::from_utf8_lossy(line.trim_ascii()).to_ascii_lowercase()),
            _ => Err(io::ErrorKind::UnexpectedEof.into()),
        }
    }

    /// Appends exactly `length` bytes to `buffer`.
    fn read_exactly(&mut self, length: u64, buffer: &mut Vec<u8>) -> io::Result<()> {
        let bytes = (&mut self.stream).take(length).read_to_end(buffer)?;
        if bytes as u64 == length { Ok(()) } else { Err(io::ErrorKind::UnexpectedEof.into()) }
    }
}

/// Connects to the first address of `server` that accepts the connection.
fn connect(server: &str, timeout: Duration) -> io::Result<TcpStream> {
    // etcdctl takes URLs. A lookup of one would fail too, but would blame the host's name.
    if server.contains('/') {
        return Err(io::Error::new(io::ErrorKind::InvalidInput, "expected host:port, not a URL"));
    }

    let mut last_error = io::Error::from(io::ErrorKind::AddrNotAvailable);
    for address in server.to_socket_addrs()? {
        match TcpStream::connect_timeout(&address, timeout) {
            Ok(stream) => {
                stream.set_nodelay(true)?;
                stream.set_read_timeout(Some(timeout))?;
                stream.set_write_timeout(Some(timeout))?;
                return Ok(stream);
            }
            Err(error) => last_error = error,
        }
    }
    Err(last_error)
}

fn invalid_data(text: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_is_not_taken_for_the_name_of_a_host() {
        for server in ["http://127.0.0.1:7001", "https://localhost:7001/", "127.0.0.1:7001/v3"] {
            let error = connect(server, Duration::from_secs(1)).unwrap_err();
            assert!(error.to_string().contains("expected host:port"), "{server}: {error}");
        }
    }
}
