//! As much of a blocking HTTP/1.1 client as etcd's gateway needs, with or without TLS.

use std::fmt::Debug;
use std::io::{self, BufRead as _, BufReader, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::sync::Arc;
use std::time::Duration;

use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection, StreamOwned};

/// The maximum size of the head of a response, in bytes. It also limits a chunk's first line.
const MAX_HEAD_BYTES: usize = 64 << 10;

const MAX_HEADERS: usize = 128;

const NOT_HTTP: &str = "the response is not HTTP";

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

    /// Completes the TLS handshake, if one is due.
    pub(super) fn finish_handshake(&mut self) -> io::Result<()> {
        self.stream.get_mut().flush()
    }

    pub(super) fn set_read_timeout(&self, timeout: Duration) -> io::Result<()> {
        self.tcp.set_read_timeout(Some(timeout))
    }

    /// Sends a complete request, with its head, and waits for the response.
    pub(super) fn request(&mut self, request: &str) -> io::Result<Response> {
        self.stream.get_mut().write_all(request.as_bytes())?;
        self.stream.get_mut().flush()?;

        let head = self.read_head()?;
        let mut headers = [httparse::EMPTY_HEADER; MAX_HEADERS];
        let mut response = httparse::Response::new(&mut headers);
        response.parse(&head).map_err(|_| invalid_data(NOT_HTTP))?;
        let status = response.code.ok_or_else(|| invalid_data(NOT_HTTP))?;
        let header = |name: &str| {
            let header = response.headers.iter().find(|one| one.name.eq_ignore_ascii_case(name));
            header.and_then(|header| str::from_utf8(header.value).ok()).unwrap_or_default()
        };

        let mut body = Vec::new();
        if header("transfer-encoding").eq_ignore_ascii_case("chunked") {
            self.read_chunks(&mut body)?;
        } else {
            let length = header("content-length").parse();
            let length = length.map_err(|_| invalid_data("the response has no Content-Length"))?;
            self.read_exactly(length, &mut body)?;
        }
        Ok(Response { status, body, closes: header("connection").eq_ignore_ascii_case("close") })
    }

    /// Reads the status line, the headers and the empty line after them. Fails after the first line
    /// if the server speaks another protocol, which may never send an empty one.
    fn read_head(&mut self) -> io::Result<Vec<u8>> {
        let mut head = Vec::new();
        self.read_line(&mut head)?;
        httparse::Response::new(&mut []).parse(&head).map_err(|_| invalid_data(NOT_HTTP))?;
        self.read_through_empty_line(&mut head)?;
        Ok(head)
    }

    /// Reads a body in chunks, each preceded by its length, and discards any trailers. Servers
    /// written in Go send long responses in this way.
    fn read_chunks(&mut self, body: &mut Vec<u8>) -> io::Result<()> {
        loop {
            let mut line = Vec::new();
            self.read_line(&mut line)?;
            let Ok(httparse::Status::Complete((_, length))) = httparse::parse_chunk_size(&line)
            else {
                return Err(invalid_data("the response has an invalid chunk length"));
            };

            self.read_exactly(length, body)?;
            self.read_through_empty_line(&mut line)?; // the end of the chunk, or the trailers
            if length == 0 {
                return Ok(());
            }
        }
    }

    fn read_through_empty_line(&mut self, buffer: &mut Vec<u8>) -> io::Result<()> {
        while !self.read_line(buffer)?.trim_ascii().is_empty() {}
        Ok(())
    }

    /// Appends a line to `buffer`, which may grow to [`MAX_HEAD_BYTES`], and returns that line.
    fn read_line<'a>(&mut self, buffer: &'a mut Vec<u8>) -> io::Result<&'a [u8]> {
        let start = buffer.len();
        (&mut self.stream).take((MAX_HEAD_BYTES - start) as u64).read_until(b'\n', buffer)?;
        let line = &buffer[start..];
        if line.ends_with(b"\n") { Ok(line) } else { Err(io::ErrorKind::UnexpectedEof.into()) }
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
