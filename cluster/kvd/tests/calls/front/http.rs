//! HTTP, as its common clients and proxies use it.
//!
//! `server.ask` sends raw bytes on a new connection, and returns all that arrives until it closes.
//! The usual body is `{"key":"Zm9v"}`, which has 14 bytes and names the key `foo` in base64.

use std::io::{Read as _, Write as _};

use kvd::front::Limits;

use super::Server;

#[test]
fn requests_have_the_forms_of_rfc_9112() {
    let server = Server::start(Limits::default());
    let end = "Connection: close\r\n\r\n";
    let post = "POST /v3/kv/range HTTP/1.1\r\nContent-Length: ";
    for (request, answer) in [
        (format!("GET /livez HTTP/1.1\r\n{end}"), "HTTP/1.1 200 OK"),
        // Empty lines before a request, a proxy's absolute URL, and HAProxy's health check.
        (format!("\r\n\r\nGET /livez HTTP/1.1\r\n{end}"), "HTTP/1.1 200 OK"),
        (format!("GET http://kvd:7001/livez HTTP/1.1\r\n{end}"), "HTTP/1.1 200 OK"),
        (format!("OPTIONS / HTTP/1.0\r\n{end}"), "HTTP/1.1 200 OK"),
        (format!("GET /unknown HTTP/1.1\r\n{end}"), "HTTP/1.1 404"),
        // A length has only digits, and may be repeated only with the same value.
        (format!("{post}+14\r\n\r\n{{\"key\":\"Zm9v\"}}"), "HTTP/1.1 400"),
        (format!("{post}14\r\nContent-Length: 2\r\n\r\n{{\"key\":\"Zm9v\"}}"), "HTTP/1.1 400"),
        (format!("{post}14\r\nContent-Length: 14\r\n{end}{{\"key\":\"Zm9v\"}}"), "HTTP/1.1 200 OK"),
    ] {
        let found = server.ask(&request);
        assert!(found.starts_with(answer), "{request}: {found}");
    }
}

/// The next answer on the connection begins where the headers end.
#[test]
fn the_answer_to_head_has_no_body() {
    let server = Server::start(Limits::default());
    let paths = ["/livez", "/readyz", "/health", "/metrics", "/version", "/unknown"];
    for path in paths {
        let both =
            format!("HEAD {path} HTTP/1.1\r\n\r\nGET /livez HTTP/1.1\r\nConnection: close\r\n\r\n");
        let answer = server.ask(both);
        let (head, next) = answer.split_once("\r\n\r\n").unwrap();
        assert!(head.contains("Content-Length: ") && next.starts_with("HTTP/1.1 200"), "{answer}");
        assert!(next.ends_with("\r\n\r\nok\n"), "{answer}");
    }
}

/// curl waits a second for this answer before it sends a large value.
#[test]
fn expect_100_continue_is_answered() {
    let server = Server::start(Limits::default());
    let mut stream = server.connect();

    // The second round shows that each request on a connection gets its own interim answer.
    for _ in 0..2 {
        let head =
            "POST /v3/kv/range HTTP/1.1\r\nExpect: 100-continue\r\nContent-Length: 14\r\n\r\n";
        stream.write_all(head.as_bytes()).unwrap();
        let expected = b"HTTP/1.1 100 Continue\r\n\r\n";
        let mut answer = vec![0; expected.len()];
        stream.read_exact(&mut answer).unwrap();
        assert_eq!(answer, expected);

        // The body arrives in two pieces, which must not cause another interim answer.
        stream.write_all(b"{\"key\":").unwrap();
        labrt::sleep(std::time::Duration::from_millis(20));
        stream.write_all(b"\"Zm9v\"}").unwrap();
        let mut rest = vec![0; 4096];
        let read = stream.read(&mut rest).unwrap();
        assert!(rest[..read].starts_with(b"HTTP/1.1 200"), "{}", String::from_utf8_lossy(&rest));
    }
}

#[test]
fn a_body_that_is_too_long_is_refused_before_it_is_sent() {
    let server = Server::start(Limits::default());
    let long =
        "POST /v3/kv/put HTTP/1.1\r\nExpect: 100-continue\r\nContent-Length: 99999999\r\n\r\n";
    assert!(server.ask(long).starts_with("HTTP/1.1 413"));
}

/// The head of a request with chunks, without the empty line that ends it.
const CHUNKED_PUT: &str = "POST /v3/kv/put HTTP/1.1\r\nTransfer-Encoding: Chunked\r\n";

#[test]
fn a_body_may_come_in_chunks() {
    let server = Server::start(Limits { request_bytes: 100_000, ..Limits::default() });
    // Two chunks, the first with an extension, and then a trailer.
    let chunks = "3;x=y\r\n{\"k\r\nB\r\ney\":\"Zm9v\"}\r\n0\r\nTrailer: z\r\n\r\n";
    let put = format!("{CHUNKED_PUT}\r\n{chunks}");
    let range = "POST /v3/kv/range HTTP/1.0\r\nContent-Length: 14\r\n\r\n{\"key\":\"Zm9v\"}";

    // Send the request byte by byte first, and then in one piece.
    let mut stream = server.connect();
    stream.set_nodelay(true).unwrap();
    for byte in put.bytes() {
        stream.write_all(&[byte]).unwrap();
        labrt::sleep(std::time::Duration::from_millis(1));
    }
    stream.write_all(format!("{put}{range}").as_bytes()).unwrap();

    let answers = super::until_closed(&mut stream);
    assert!(answers.contains(r#""version":"2""#), "{answers}");
}

#[test]
fn invalid_chunks_are_refused() {
    let server = Server::start(Limits { request_bytes: 100_000, ..Limits::default() });
    for (rest, status) in [
        // The length of a chunk is invalid, missing or wrong.
        ("\r\nx\r\n", "400"),
        ("\r\n\r\n\r\n", "400"),
        ("\r\n1\r\n{}\r\n0\r\n\r\n", "400"),
        // Another header contradicts the encoding.
        ("Content-Length: 5\r\n\r\n0\r\n\r\n", "400"),
        ("Transfer-Encoding: gzip\r\n\r\n", "501"),
        // One chunk exceeds the limit, or all of them together do.
        ("\r\nffffffffffffffff\r\n", "413"),
        (&format!("\r\n{}", "1\r\n \r\n".repeat(20_000)), "413"),
    ] {
        let answer = server.ask(format!("{CHUNKED_PUT}{rest}"));
        assert!(answer.starts_with(&format!("HTTP/1.1 {status}")), "{rest:.40?}: {answer}");
    }
}
