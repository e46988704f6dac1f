//! etcd's API. JSON and gRPC use the same code, and `tests/clients` has clients of both.
//!
//! In this API, a range goes from `key` up to `range_end`, and a zero byte in both means all keys.

use std::io::{BufRead as _, BufReader};
use std::process::{Command, Stdio};
use std::time::Duration;

use kvd::client::{Client, Error, base64, bytes, number};
use kvd::front::Limits;
use serde_json::{Value, json};

use super::Server;

fn connect(server: &Server) -> Client {
    Client::new(vec![server.address.to_string()], Duration::from_secs(10))
}

fn put_key(client: &mut Client, key: &str, value: &str) {
    client.call("/v3/kv/put", &json!({ "key": base64(key), "value": base64(value) })).unwrap();
}

/// The text of the error, which must say that the request was rejected without any effect.
fn rejection(outcome: Result<Value, Error>) -> String {
    match outcome {
        Err(Error::Rejected(text)) => text,
        other => panic!("{other:?}"),
    }
}

/// The keys in the answer to a range.
fn keys(answer: &Value) -> Vec<String> {
    let kvs = answer["kvs"].as_array().map_or(&[][..], Vec::as_slice);
    kvs.iter().map(|kv| String::from_utf8(bytes(&kv["key"])).unwrap()).collect()
}

/// `request` with the additional fields in `options`.
fn with_options(mut request: Value, options: &Value) -> Value {
    request.as_object_mut().unwrap().extend(options.as_object().unwrap().clone());
    request
}

// ---- Ranges ----

/// The number of 1 MB values in the large range, and how many of them fit into an answer of 8 MiB.
const BULK_KEYS: u64 = 12;
const KEYS_PER_ANSWER: usize = 8;

/// Writes the keys `bulk/10` to `bulk/21`, at the revisions 2 to 13. Returns their range.
fn put_large_range(client: &mut Client) -> Value {
    let value = "x".repeat(1_000_000);
    for suffix in 10..10 + BULK_KEYS {
        put_key(client, &format!("bulk/{suffix}"), &value);
    }
    // `0` follows `/` in ASCII, so this range has all keys with the prefix.
    json!({ "key": base64("bulk/"), "range_end": base64("bulk0") })
}

/// A range that does not fit into one answer is truncated only if the client has set a limit,
/// because other clients do not check `more`.
#[test]
fn no_range_is_truncated_silently() {
    let server = Server::start(Limits::default());
    let mut client = connect(&server);
    let all = put_large_range(&mut client);

    // Without a limit, the range is refused: plain, sorted, or in a transaction.
    assert!(rejection(client.call("/v3/kv/range", &all)).contains("set a limit"));
    let sorted = with_options(all.clone(), &json!({ "sort_order": "DESCEND" }));
    assert!(rejection(client.call("/v3/kv/range", &sorted)).contains("set a limit"));
    let txn = json!({ "success": [{ "request_range": all }] });
    assert!(rejection(client.call("/v3/kv/txn", &txn)).contains("set a limit"));

    // With a limit, the client gets what fits, and learns that there is more.
    let limited = with_options(all, &json!({ "limit": 100 }));
    let part = client.call("/v3/kv/range", &limited).unwrap();
    assert_eq!(keys(&part).len(), KEYS_PER_ANSWER);
    assert_eq!(part["more"], true);
    assert_eq!(number(&part["count"]), BULK_KEYS);
}

#[test]
fn a_large_range_is_served_if_its_selection_is_small() {
    let server = Server::start(Limits::default());
    let mut client = connect(&server);
    let all = put_large_range(&mut client);

    // Filters, sorting and the limit for entries are applied before the limit for bytes.
    for (options, expected) in [
        (json!({ "limit": 1, "sort_order": "DESCEND" }), vec!["bulk/21"]),
        (json!({ "min_mod_revision": 12 }), vec!["bulk/20", "bulk/21"]),
        (json!({ "sort_target": "VALUE", "keys_only": true, "limit": 1 }), vec!["bulk/10"]),
    ] {
        let range = with_options(all.clone(), &options);
        let answer = client.call("/v3/kv/range", &range).unwrap();
        assert_eq!(keys(&answer), expected, "{options}");
        assert_eq!(number(&answer["count"]), BULK_KEYS);
    }
}

#[test]
fn a_write_whose_answer_is_too_large_says_that_it_has_taken_effect() {
    let server = Server::start(Limits::default());
    let mut client = connect(&server);
    let all = put_large_range(&mut client);

    let write = json!({ "request_put": { "key": base64("k"), "value": base64("v") } });
    let txn = json!({ "success": [write, { "request_range": all }] });
    let Err(Error::Unknown(text)) = client.call("/v3/kv/txn", &txn) else { panic!("not refused") };
    assert!(text.contains("has taken effect"), "{text}");

    let found = client.call("/v3/kv/range", &json!({ "key": base64("k") })).unwrap();
    assert_eq!(keys(&found), ["k"]);
}

#[test]
fn kv_reads_a_large_range_in_parts() {
    let server = Server::start(Limits::default());
    put_large_range(&mut connect(&server));

    let servers = server.address.to_string();
    let output = Command::new(rig::program("kv"))
        .args(["--servers", &servers, "get", "--prefix", "bulk/"])
        .output()
        .unwrap();

    let lines = output.stdout.split(|byte| *byte == b'\n').filter(|line| !line.is_empty());
    assert_eq!(lines.count() as u64, BULK_KEYS);
    assert_eq!(output.status.code(), Some(0));
}

/// Runs `kv get --prefix` on the large range, and executes Redis `commands` between its two parts.
/// Returns the keys that it has printed, and its exit code.
fn get_prefix_across(server: &Server, commands: &str) -> (Vec<String>, Option<i32>) {
    server.ask("FLUSHALL\r\nQUIT\r\n");
    put_large_range(&mut connect(server));
    let mut kv = Command::new(rig::program("kv"))
        .args(["--servers", &server.address.to_string(), "get", "--prefix", "bulk/"])
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();

    // The pipe cannot hold the first part, so `kv` asks for the second only after the commands.
    let mut lines = BufReader::new(kv.stdout.take().unwrap()).lines().map(Result::unwrap);
    let first = lines.next();
    server.ask(format!("{commands}\r\nQUIT\r\n"));

    let mut keys = Vec::new();
    for line in first.into_iter().chain(lines) {
        let (key, value) = line.split_once('\t').unwrap();
        assert_ne!(value, "new", "{key} belongs to a later state");
        keys.push(key.to_owned());
    }
    (keys, kv.wait().unwrap().code())
}

#[test]
fn kv_fails_rather_than_mix_two_states_of_a_range() {
    let server = Server::start(Limits::default());
    for commands in ["MSET bulk/10 new bulk/21 new", "DEL bulk/20\r\nSET bulk/22 new"] {
        let (_, exit_code) = get_prefix_across(&server, commands);
        assert_eq!(exit_code, Some(2), "{commands}");
    }
}

#[test]
fn kv_reads_one_state_of_a_range_despite_writes_that_leave_it_readable() {
    let server = Server::start(Limits::default());
    let (keys, exit_code) = get_prefix_across(&server, "MSET other new bulk/10 new bulk/22 new");
    assert_eq!(keys.len() as u64, BULK_KEYS);
    assert_eq!(exit_code, Some(0));
}

#[test]
fn ranges_are_sorted_and_filtered() {
    let server = Server::start(Limits::default());
    let mut client = connect(&server);
    // These writes get the revisions 2 to 5, so `a` is created first and modified last.
    for (key, value) in [("a", "2"), ("b", "3"), ("c", "1"), ("a", "2")] {
        put_key(&mut client, key, value);
    }

    for (options, expected) in [
        (json!({ "sort_order": "ASCEND" }), "abc"),
        (json!({ "sort_order": "DESCEND", "limit": 2 }), "cb"),
        // An enum may also be given by its number, and 2 is DESCEND.
        (json!({ "sort_order": 2, "sort_target": "VALUE" }), "bac"),
        (json!({ "sort_target": "MOD", "keys_only": true }), "bca"),
        (json!({ "min_mod_revision": "4" }), "ac"),
        (json!({ "max_create_revision": "2" }), "a"),
        (json!({ "limit": -1 }), "abc"),
    ] {
        let range = with_options(json!({ "key": base64("a"), "range_end": base64([0]) }), &options);
        let answer = client.call("/v3/kv/range", &range).unwrap();
        assert_eq!(keys(&answer).concat(), expected, "{options}");
        assert_eq!(number(&answer["count"]), 3, "the count ignores the limit");

        // A transaction that writes takes a different code path.
        let write = json!({ "request_delete_range": { "key": base64("none"), "prev_kv": true } });
        let txn = json!({ "success": [write, { "request_range": range }] });
        let txn_answer = client.call("/v3/kv/txn", &txn).unwrap();
        assert_eq!(txn_answer["responses"][1]["response_range"]["kvs"], answer["kvs"], "{options}");
    }
}

// ---- Requests that are refused ----

/// A script whose variable is empty must not lose the whole store.
#[test]
fn an_empty_key_is_refused() {
    let server = Server::start(Limits::default());
    let mut client = connect(&server);
    client.call("/v3/kv/put", &json!({ "key": base64("k") })).unwrap();

    let without_key = json!({ "range_end": base64([0]) });
    for (path, body) in [
        ("/v3/kv/deleterange", without_key.clone()),
        ("/v3/kv/range", without_key.clone()),
        ("/v3/kv/put", json!({ "value": base64("v") })),
        ("/v3/kv/txn", json!({ "success": [{ "request_delete_range": without_key }] })),
        ("/v3/kv/txn", json!({ "compare": [{ "target": "VERSION" }] })),
    ] {
        assert_eq!(
            rejection(client.call(path, &body)),
            "etcdserver: key is not provided",
            "{path}"
        );
    }

    // The key has survived, and the explicit form of "all keys" does delete it.
    let all = json!({ "key": base64([0]), "range_end": base64([0]), "prev_kv": true });
    let deleted = client.call("/v3/kv/deleterange", &all).unwrap();
    assert_eq!(bytes(&deleted["prev_kvs"][0]["key"]), b"k");
}

/// A client must not be led to believe that an unsupported feature works.
#[test]
fn unsupported_calls_and_fields_are_refused_by_name() {
    let server = Server::start(Limits::default());
    let mut client = connect(&server);
    for (path, body, name) in [
        ("/v3/watch", json!({}), "/v3/watch"),
        ("/v3/lease/grant", json!({}), "/v3/lease/grant"),
        ("/v3/kv/put", json!({ "key": "Zm9v", "lease": "7" }), "the field lease of put"),
        ("/v3/maintenance/alarm", json!({ "action": "ACTIVATE" }), "the action ACTIVATE of alarm"),
    ] {
        let expected = format!("kvd does not support {name}");
        assert_eq!(rejection(client.call(path, &body)), expected);
    }

    // `etcdctl endpoint health` asks for alarms. There are none, and nothing to defragment.
    for path in ["/v3/maintenance/alarm", "/v3/maintenance/defragment"] {
        let answer = client.call(path, &json!({})).unwrap();
        assert!(number(&answer["header"]["member_id"]) == 1 && answer["alarms"].is_null());
    }
}

/// Clients read page by page at the revision of the first page.
#[test]
fn only_the_current_revision_is_served() {
    let server = Server::start(Limits::default());
    let mut client = connect(&server);
    let put = json!({ "key": base64("k") });
    let current = number(&client.call("/v3/kv/put", &put).unwrap()["header"]["revision"]) as i64;
    let range_at = |revision: i64| json!({ "key": base64("k"), "revision": revision });

    // Zero and negative numbers also mean the current revision.
    for revision in [current, 0, -1] {
        assert_eq!(keys(&client.call("/v3beta/kv/range", &range_at(revision)).unwrap()), ["k"]);
    }

    for (revision, problem) in
        [(current - 1, "has been compacted"), (current + 1, "is a future revision")]
    {
        let expected = format!("etcdserver: mvcc: required revision {problem}");
        assert_eq!(rejection(client.call("/v3/kv/range", &range_at(revision))), expected);
    }

    // A transaction that writes may not name any revision.
    let txn =
        json!({ "success": [{ "request_put": put }, { "request_range": range_at(current) }] });
    assert!(rejection(client.call("/v3/kv/txn", &txn)).contains("the field revision"));
    assert_eq!(
        keys(&client.call("/v3/kv/range", &range_at(current)).unwrap()),
        ["k"],
        "nothing is written"
    );
}

// ---- Transactions ----

/// Go programs read the header of each response without checking that it is present.
#[test]
fn each_answer_within_a_transaction_has_the_revision_at_its_step() {
    let server = Server::start(Limits::default());
    let mut client = connect(&server);
    let key = json!({ "key": base64("k") });
    let steps = json!([
        { "request_range": key },
        { "request_delete_range": key },
        { "request_put": { "key": base64("l") } },
        { "request_range": key },
    ]);
    let answer = client.call("/v3/kv/txn", &json!({ "success": steps })).unwrap();

    let after = number(&answer["header"]["revision"]);
    // Each response is wrapped in an object, whose only field names its kind.
    let wrappers = answer["responses"].as_array().unwrap().iter();
    let revisions: Vec<_> = wrappers
        .flat_map(|wrapper| wrapper.as_object().unwrap().values())
        .map(|response| number(&response["header"]["revision"]))
        .collect();
    // The deletion finds nothing, so the put is the first step that changes the revision.
    assert_eq!(revisions, [after - 1, after - 1, after, after]);
}

/// A transaction that puts a key must not also put or delete it in another step.
#[test]
fn a_key_is_written_once_in_a_transaction() {
    let server = Server::start(Limits::default());
    let mut client = connect(&server);
    let mut put_together_with = |other: Value| {
        let put = json!({ "request_put": { "key": base64("k") } });
        client.call("/v3/kv/txn", &json!({ "success": [put, other] }))
    };

    let key = base64("k");
    let next = base64("l");
    for other in [
        json!({ "request_put": { "key": key } }),
        json!({ "request_delete_range": { "key": key } }),
        json!({ "request_delete_range": { "key": key, "range_end": next } }),
    ] {
        assert_eq!(
            rejection(put_together_with(other)),
            "etcdserver: duplicate key given in txn request"
        );
    }

    // Like etcd, kvd does not check an open-ended deletion.
    let all = json!({ "key": base64([0]), "range_end": base64([0]) });
    put_together_with(json!({ "request_delete_range": all })).unwrap();
}

/// etcd's numbers are signed, so a client may compare a version with -1.
#[test]
fn each_number_of_a_key_is_above_a_negative_one() {
    let server = Server::start(Limits::default());
    let mut client = connect(&server);
    for (result, holds) in
        [("GREATER", true), ("NOT_EQUAL", true), ("LESS", false), ("EQUAL", false)]
    {
        let compare = json!({ "key": base64("k"), "result": result, "version": -1 });
        let answer = client.call("/v3/kv/txn", &json!({ "compare": [compare] })).unwrap();
        assert_eq!(answer["succeeded"] == true, holds, "{result}");
    }
}

#[test]
fn each_target_of_a_comparison_selects_its_field() {
    let server = Server::start(Limits::default());
    let mut client = connect(&server);
    // These writes get the revisions 2 to 4, so all three numbers of `k` differ.
    for key in ["other", "k", "k"] {
        put_key(&mut client, key, "v");
    }

    let mut holds = |compare: &Value| {
        client.call("/v3/kv/txn", &json!({ "compare": [compare] })).unwrap()["succeeded"] == true
    };
    for (target, operand) in [
        ("VERSION", json!({ "version": "2" })),
        ("CREATE", json!({ "create_revision": "3" })),
        ("MOD", json!({ "mod_revision": "4" })),
        ("VALUE", json!({ "value": base64("v") })),
    ] {
        let equals = json!({ "key": base64("k"), "result": "EQUAL", "target": target });
        assert!(!holds(&equals), "{target}: an absent operand is 0 or empty");
        assert!(holds(&with_options(equals, &operand)), "{target}");
    }
}
