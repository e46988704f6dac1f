//! HTTP, as its common clients and proxies use it.
//!
//! `server.ask` sends raw bytes on a new connection, and returns all that arrives until it closes.

use std::io::{Read as _, Write as _};

use kvd::front::Limits;

use super::Server;

/// A valid body of 14 bytes for a put or a range. It names the key `foo` in base64.
const BODY: &str = r#"{"key":"Zm9v"}"#;

/// Joins the lines of a request's head, and appends the empty line and the body.
fn request(head: &[&str], body: &str) -> String {
    format!("{}\r\n\r\n{body}", head.join("\r\n"))
}

#[track_caller]
fn assert_status(server: &Server, request: &str, status: &str) {
    let answer = server.ask(request);
    assert!(answer.starts_with(&format!("HTTP/1.1 {status}")), "{request}: {answer}");
}

#[test]
fn requests_have_the_forms_of_rfc_9112() {
    let server = Server::start(Limits::default());
    for (first_line, status) in [
        ("GET /livez HTTP/1.1", "200 OK"),
        // Empty lines before a request, a proxy's absolute URL, and HAProxy's health check.
        ("\r\n\r\nGET /livez HTTP/1.1", "200 OK"),
        ("GET http://kvd:7001/livez HTTP/1.1", "200 OK"),
        ("OPTIONS / HTTP/1.0", "200 OK"),
        ("GET /unknown HTTP/1.1", "404"),
    ] {
        assert_status(&server, &request(&[first_line, "Connection: close"], ""), status);
    }
}

#[test]
fn a_length_has_only_digits_and_may_be_repeated_only_with_the_same_value() {
    let server = Server::start(Limits::default());
    let post = "POST /v3/kv/range HTTP/1.1";
    let length = "Content-Length: 14";

    assert_status(&server, &request(&[post, "Content-Length: +14"], BODY), "400");
    assert_status(&server, &request(&[post, length, "Content-Length: 2"], BODY), "400");
    assert_status(&server, &request(&[post, length, length, "Connection: close"], BODY), "200 OK");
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
        let (first_half, second_half) = BODY.as_bytes().split_at(BODY.len() / 2);
        stream.write_all(first_half).unwrap();
        labrt::sleep(std::time::Duration::from_millis(20));
        stream.write_all(second_half).unwrap();
        let mut rest = vec![0; 4096];
        let read = stream.read(&mut rest).unwrap();
        assert!(rest[..read].starts_with(b"HTTP/1.1 200"), "{}", String::from_utf8_lossy(&rest));
    }
}

#[test]
fn a_body_that_is_too_long_is_refused_before_it_is_sent() {
    let server = Server::start(Limits::default());
    let head = ["POST /v3/kv/put HTTP/1.1", "Expect: 100-continue", "Content-Length: 99999999"];
    assert_status(&server, &request(&head, ""), "413");
}

/// The head of a request with chunks, without the empty line that ends it.
const CHUNKED_PUT: &str = "POST /v3/kv/put HTTP/1.1\r\nTransfer-Encoding: Chunked\r\n";

#[test]
fn a_body_may_come_in_chunks() {
    let server = Server::start(Limits { request_bytes: 100_000, ..Limits::default() });
    // Each chunk begins with its length in hexadecimal. The first also has an extension, `x=y`.
    let (first, second) = BODY.split_at(3);
    let chunks = format!("3;x=y\r\n{first}\r\nB\r\n{second}\r\n0\r\n");
    let put = format!("{CHUNKED_PUT}\r\n{chunks}Trailer: z\r\n\r\n");
    let range = request(&["POST /v3/kv/range HTTP/1.0", "Content-Length: 14"], BODY);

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

// ---- Web pages ----

/// A request that deletes the key `foo`, with further headers.
fn deletion_with(headers: &[&str]) -> String {
    let head = ["POST /v3/kv/deleterange HTTP/1.1", "Content-Length: 14", "Connection: close"];
    request(&[&head, headers].concat(), BODY)
}

#[test]
fn a_web_page_deletes_nothing() {
    let server = Server::start(Limits::default());
    server.ask("SET foo kept\r\nQUIT\r\n");

    for headers in [
        &["Host: 127.0.0.1:7001", "Origin: http://page.example"][..],
        // A sandboxed frame, and a page that another program on this machine serves.
        &["Host: localhost:7001", "origin: null"],
        &["Host: localhost:7001", "Origin: http://localhost:3000"],
        // The page has pointed its own name at this machine.
        &["Host: page.example:7001", "Origin: http://page.example:7001"],
        &["Host: page.example:7001"],
    ] {
        assert_status(&server, &deletion_with(headers), "403");
    }

    // The beginnings of TLS and STUN, in whose handshakes a page can place text.
    for handshake in ["\x16\x03\x01", "\x00\x03"] {
        let answer = server.ask(format!("{handshake}\r\nDEL foo\r\nQUIT\r\n"));
        assert!(answer.starts_with("-ERR these bytes are neither"), "{answer}");
    }
    assert!(server.ask("GET foo\r\nQUIT\r\n").contains("kept"));
}

#[test]
fn local_clients_and_health_checks_are_not_taken_for_web_pages() {
    let server = Server::start(Limits::default());
    for host in ["Host: kvd", "Host: localhost:7001", "Host: [::1]:7001", "Host: 127.0.0.1"] {
        assert_status(&server, &deletion_with(&[host]), "200");
    }
    let health_check = ["GET /livez HTTP/1.0", "Host: balancer.example"];
    assert_status(&server, &request(&health_check, ""), "200");
}
