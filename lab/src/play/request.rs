//! Reads an HTTP request, and decides whether it comes from the server's own page.

use std::io::Read;
use std::net::SocketAddr;

use anyhow::{Result, ensure};

/// The largest request, in bytes. A schedule has some kilobytes.
const MAX_BYTES: u64 = 1 << 20;

/// The largest number of headers in a request.
const MAX_HEADERS: usize = 100;

pub(super) struct Request {
    /// The method and the path, such as `POST /run`.
    pub(super) route: String,
    host: Option<String>,
    origin: Option<String>,
    pub(super) body: String,
}

impl Request {
    /// Reads one request, and at most [`MAX_BYTES`] from the stream.
    pub(super) fn read(stream: impl Read) -> Result<Request> {
        let mut stream = stream.take(MAX_BYTES);
        let mut input = Vec::new();
        let mut buffer = [0; 4096];
        loop {
            let mut headers = [httparse::EMPTY_HEADER; MAX_HEADERS];
            let mut head = httparse::Request::new(&mut headers);
            if let httparse::Status::Complete(end) = head.parse(&input)? {
                return Request::with_body(&head, input[end..].chain(stream));
            }
            let bytes = stream.read(&mut buffer)?;
            ensure!(bytes > 0, "the request ends within its headers");
            input.extend_from_slice(&buffer[..bytes]);
        }
    }

    /// Completes a request whose `head` is parsed. Its body is at the start of `rest`.
    fn with_body(head: &httparse::Request<'_, '_>, rest: impl Read) -> Result<Request> {
        // A repeated header counts as missing.
        let header = |name: &str| {
            let mut found =
                head.headers.iter().filter(|header| header.name.eq_ignore_ascii_case(name));
            let value = found.next()?.value;
            found.next().is_none().then(|| String::from_utf8_lossy(value).trim().to_owned())
        };

        let length = header("content-length").map_or(Ok(0), |length| length.parse())?;
        let mut body = String::new();
        rest.take(length).read_to_string(&mut body)?;
        let route = [head.method, head.path].map(Option::unwrap_or_default).join(" ");
        Ok(Request { route, host: header("host"), origin: header("origin"), body })
    }
}

/// The reason to refuse a request, if any. A page on another site can send requests to this server,
/// even through a host name that resolves to the loopback address, but it cannot forge the headers
/// that are checked here.
pub(super) fn refusal(request: &Request, address: SocketAddr) -> Option<&'static str> {
    let hosts = [address.to_string(), format!("localhost:{}", address.port())];
    if !request.host.as_ref().is_some_and(|host| hosts.contains(host)) {
        return Some("this server answers only at its own address");
    }

    // A browser omits the origin when the user opens the page, but never from a POST.
    let is_own = |origin: &String| hosts.iter().any(|host| *origin == format!("http://{host}"));
    match &request.origin {
        None if request.route.starts_with("GET ") => None,
        Some(origin) if is_own(origin) => None,
        _ => Some("this server answers only its own page"),
    }
}
