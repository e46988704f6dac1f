//! How the server of `lab play` answers HTTP requests, without a browser.
//!
//! `POST /run` runs a test under the schedule in its body. Here that is one of the tests in
//! [`crate::misbehaving`], which go wrong as their names say under [`bad_seeds`].

use std::assert_matches;
use std::fs;

use serde_json::{Value, json};

use super::server::{Response, Server};
use crate::{bad_seeds, from_shell, good_seed, this_binary};

const OK: Option<u16> = Some(200);
const FORBIDDEN: Option<u16> = Some(403);
const NOT_FOUND: Option<u16> = Some(404);
const UNPROCESSABLE: Option<u16> = Some(422);

const VALID_SCHEDULE: &str = r#"{"seed":1}"#;

fn run_seed(server: &Server, seed: u64) -> Response {
    server.post("/run", &json!({ "seed": seed }))
}

/// Asserts that the server has replaced its test process, so that further runs pass.
#[track_caller]
fn assert_recovers(server: &Server) {
    let seed = good_seed();
    for _ in 0..2 {
        let Response { status, body } = run_seed(server, seed);
        assert!(status == OK && body.contains(r#""verdict":"pass""#), "{body}");
    }
}

#[test]
#[ignore = "endurance"]
fn the_server_survives_runs_that_crash_or_hang() {
    let bad_seed = bad_seeds()[0];

    let crashing = Server::on_misbehaving("aborts");
    let Response { status, body } = run_seed(&crashing, bad_seed);
    assert_eq!(status, UNPROCESSABLE, "{body}");
    assert_recovers(&crashing);
    drop(crashing);

    let hanging = Server::on_misbehaving("never_yields");
    let Response { status, body } = run_seed(&hanging, bad_seed);
    assert!(status == OK && body.contains("endless loop"), "{status:?} {body}");
    assert_recovers(&hanging);
}

#[test]
#[ignore = "endurance"]
fn a_broken_rule_is_logged_and_does_not_end_the_run() {
    let server = Server::on_misbehaving("breaks_rules");
    let body = run_seed(&server, good_seed()).body;

    let run: Value = serde_json::from_str(&body).unwrap();
    let logged: Vec<&str> =
        run["texts"].as_array().unwrap().iter().filter_map(Value::as_str).collect();
    assert_eq!(logged, ["order: 2 before 1", "count: 3 of 2"], "{body}");
    assert_eq!(run["targets"], json!(["broken rule"]));
    assert_eq!(run["verdict"], "pass");
}

/// Other pages in the user's browser can send requests to this address, but cannot forge `Host` or
/// `Origin`.
#[test]
fn only_the_page_itself_is_answered() {
    let server = Server::on_misbehaving("panics");
    let port = server.address.strip_prefix("127.0.0.1:").expect("it listens only on loopback");
    let [host, origin] = server.own_headers();
    let status =
        |route: &str, headers: &[&str]| server.request(route, headers, VALID_SCHEDULE).status;

    // The page's own requests are answered.
    assert_eq!(status("GET /", &[&host]), OK);
    assert_eq!(status("GET /", &[&format!("Host: localhost:{port}")]), OK);
    assert_eq!(status("POST /run", &[&host, &origin]), OK);

    // A missing header is refused.
    assert_eq!(status("POST /run", &[&host]), FORBIDDEN);
    assert_eq!(status("POST /run", &[&origin]), FORBIDDEN);

    // So is a foreign one.
    let foreign_host = format!("Host: attacker.example:{port}");
    let foreign_origin = "Origin: http://attacker.example";
    assert_eq!(status("POST /run", &[&host, "Origin: null"]), FORBIDDEN);
    assert_eq!(status("POST /run", &[&host, foreign_origin]), FORBIDDEN);
    assert_eq!(status("POST /run", &[&foreign_host, &origin]), FORBIDDEN);
    assert_eq!(status("GET /", &[&foreign_host]), FORBIDDEN);
    assert_eq!(status("GET /", &[&host, foreign_origin]), FORBIDDEN);

    // It does not help to send the right header as well.
    assert_eq!(status("POST /run", &[&host, &origin, foreign_origin]), FORBIDDEN);
    assert_eq!(status("POST /run", &[&host, &foreign_host, &origin]), FORBIDDEN);
}

#[test]
fn unknown_paths_and_bad_bodies_are_refused() {
    let server = Server::on_misbehaving("panics");
    let [host, origin] = server.own_headers();
    let status = |route: &str, body: &str| server.request(route, &[&host, &origin], body).status;

    assert_eq!(server.request("GET /../../etc/passwd", &[&host], VALID_SCHEDULE).status, NOT_FOUND);
    assert_eq!(status("POST /quit", VALID_SCHEDULE), NOT_FOUND);
    assert_eq!(status("POST /run", "no schedule"), UNPROCESSABLE);

    // The server stops reading at its limit, so the connection may break before the answer arrives.
    let oversized = format!(r#"{{"seed":1,"fails":"{}"}}"#, "x".repeat(2 * 1024 * 1024));
    assert_matches!(status("POST /save", &oversized), None | UNPROCESSABLE);
}

#[test]
fn a_save_replaces_no_earlier_one() {
    let runs = tempfile::tempdir().unwrap();
    let mut play = from_shell(&["play", "--binary", &this_binary(), "--test", "panics"]);
    let server = Server::spawn(play.env("LAB_RUNS", runs.path()));
    let save = |seed: u64| assert_eq!(server.post("/save", &json!({ "seed": seed })).status, OK);
    let file = |number: u64| runs.path().join(format!("saved/panics-{number}.json"));

    save(1);
    save(2);
    fs::remove_file(file(1)).unwrap();
    save(3);

    for number in [2, 3] {
        let schedule: Value = fs::read_to_string(file(number)).unwrap().parse().unwrap();
        assert_eq!(schedule["seed"], number);
    }
}
