//! etcd's API. JSON and gRPC use the same code, and `tests/clients` has clients of both.

use std::time::Duration;

use kvd::client::{Client, Error, base64, bytes, number};
use kvd::front::Limits;
use serde_json::{Value, json};

use super::Server;

fn connect(server: &Server) -> Client {
    Client::new(vec![server.address.to_string()], Duration::from_secs(10))
}

fn refused(outcome: Result<Value, Error>) -> String {
    match outcome {
        Err(Error::Rejected(text)) => text,
        other => panic!("{other:?}"),
    }
}

fn keys(answer: &Value) -> Vec<String> {
    let kvs = answer["kvs"].as_array().map_or(&[][..], Vec::as_slice);
    kvs.iter().map(|kv| String::from_utf8(bytes(&kv["key"])).unwrap()).collect()
}

/// Clients that set no limit do not check `more`.
#[test]
fn no_range_is_truncated_silently() {
    let server = Server::start(Limits::default());
    let mut client = connect(&server);
    let value = base64(vec![b'x'; 1_000_000]);
    for n in 10..22 {
        let put = json!({ "key": base64(format!("bulk/{n}")), "value": value });
        client.call("/v3/kv/put", &put).unwrap();
    }
    let (key, end) = (base64("bulk/"), base64("bulk0"));
    let all = json!({ "key": key, "range_end": end });
    assert!(refused(client.call("/v3/kv/range", &all)).contains("set a limit"));
    // Filters, sorting and the limit for entries are applied before the limit for bytes.
    for (choice, expected) in [
        (json!({ "limit": 1, "sort_order": "DESCEND" }), vec!["bulk/21"]),
        (json!({ "min_mod_revision": 12 }), vec!["bulk/20", "bulk/21"]),
        (json!({ "sort_target": "VALUE", "keys_only": true, "limit": 1 }), vec!["bulk/10"]),
    ] {
        let mut range = all.clone();
        range.as_object_mut().unwrap().extend(choice.as_object().unwrap().clone());
        let answer = client.call("/v3/kv/range", &range).unwrap();
        assert_eq!(keys(&answer), expected, "{choice}");
        assert_eq!(number(&answer["count"]), 12);
    }
    let sorted = json!({ "key": key, "range_end": end, "sort_order": "DESCEND" });
    assert!(refused(client.call("/v3/kv/range", &sorted)).contains("set a limit"));
    let limited = json!({ "key": key, "range_end": end, "limit": 100 });
    let part = client.call("/v3/kv/range", &limited).unwrap();
    assert_eq!((keys(&part).len(), &part["more"], number(&part["count"])), (8, &json!(true), 12));
    let read = [json!({ "request_range": all })];
    assert!(
        refused(client.call("/v3/kv/txn", &json!({ "success": read }))).contains("set a limit")
    );
    // After a write, the error must not say that nothing happened.
    let write = json!({ "request_put": { "key": base64("k"), "value": base64("v") } });
    let both = json!({ "success": [write, read[0]] });
    let Err(Error::Unknown(text)) = client.call("/v3/kv/txn", &both) else { panic!("not refused") };
    assert!(text.contains("has taken effect"), "{text}");
    let found = client.call("/v3/kv/range", &json!({ "key": base64("k") })).unwrap();
    assert_eq!(keys(&found), ["k"]);
    // `kv` reads the parts one after the other.
    let servers = server.address.to_string();
    let output = std::process::Command::new(env!("CARGO_BIN_EXE_kv"))
        .args(["--servers", &servers, "get", "--prefix", "bulk/"])
        .output()
        .unwrap();
    let lines = output.stdout.split(|byte| *byte == b'\n').filter(|line| !line.is_empty());
    assert_eq!((lines.count(), output.status.code()), (12, Some(0)));
}

/// A script whose variable is empty must not lose the whole store.
#[test]
fn an_empty_key_is_refused() {
    let server = Server::start(Limits::default());
    let mut client = connect(&server);
    client.call("/v3/kv/put", &json!({ "key": base64("k") })).unwrap();
    let end = json!({ "range_end": base64([0]) });
    for (path, body) in [
        ("/v3/kv/deleterange", end.clone()),
        ("/v3/kv/range", end.clone()),
        ("/v3/kv/put", json!({ "value": base64("v") })),
        ("/v3/kv/txn", json!({ "success": [{ "request_delete_range": end }] })),
        ("/v3/kv/txn", json!({ "compare": [{ "target": "VERSION" }] })),
    ] {
        assert_eq!(refused(client.call(path, &body)), "etcdserver: key is not provided", "{path}");
    }
    let all = json!({ "key": base64([0]), "range_end": base64([0]), "prev_kv": true });
    let deleted = client.call("/v3/kv/deleterange", &all).unwrap();
    assert_eq!(bytes(&deleted["prev_kvs"][0]["key"]), b"k");
}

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
    let answers = answer["responses"].as_array().unwrap().iter();
    let revisions: Vec<_> = answers
        .flat_map(|answer| answer.as_object().unwrap().values())
        .map(|answer| number(&answer["header"]["revision"]))
        .collect();
    assert_eq!(revisions, [after - 1, after - 1, after, after]);
}

/// etcd does not check an open-ended deletion for duplicate keys.
#[test]
fn a_key_is_written_once_in_a_transaction() {
    let server = Server::start(Limits::default());
    let mut client = connect(&server);
    let mut both = |other: Value| {
        let put = json!({ "request_put": { "key": base64("k") } });
        client.call("/v3/kv/txn", &json!({ "success": [put, other] }))
    };
    let (key, next) = (base64("k"), base64("l"));
    for other in [
        json!({ "request_put": { "key": key } }),
        json!({ "request_delete_range": { "key": key } }),
        json!({ "request_delete_range": { "key": key, "range_end": next } }),
    ] {
        assert_eq!(refused(both(other)), "etcdserver: duplicate key given in txn request");
    }
    let all = json!({ "key": base64([0]), "range_end": base64([0]) });
    both(json!({ "request_delete_range": all })).unwrap();
}

#[test]
fn ranges_are_sorted_and_filtered() {
    let server = Server::start(Limits::default());
    let mut client = connect(&server);
    for (key, value) in [("a", "2"), ("b", "3"), ("c", "1"), ("a", "2")] {
        let put = json!({ "key": base64(key), "value": base64(value) });
        client.call("/v3/kv/put", &put).unwrap();
    }
    for (choice, expected) in [
        (json!({ "sort_order": "ASCEND" }), "abc"),
        (json!({ "sort_order": "DESCEND", "limit": 2 }), "cb"),
        (json!({ "sort_order": 2, "sort_target": "VALUE" }), "bac"),
        (json!({ "sort_target": "MOD", "keys_only": true }), "bca"),
        (json!({ "min_mod_revision": "4" }), "ac"),
        (json!({ "max_create_revision": "2" }), "a"),
        (json!({ "limit": -1 }), "abc"),
    ] {
        let mut range = json!({ "key": base64("a"), "range_end": base64([0]) });
        range.as_object_mut().unwrap().extend(choice.as_object().unwrap().clone());
        let answer = client.call("/v3/kv/range", &range).unwrap();
        assert_eq!(keys(&answer).concat(), expected, "{choice}");
        assert_eq!(number(&answer["count"]), 3, "the count ignores the limit");
        // A transaction that writes takes a different code path.
        let write = json!({ "request_delete_range": { "key": base64("none"), "prev_kv": true } });
        let txn = json!({ "success": [write, { "request_range": range }] });
        let both = client.call("/v3/kv/txn", &txn).unwrap();
        assert_eq!(both["responses"][1]["response_range"]["kvs"], answer["kvs"], "{choice}");
    }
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
        assert_eq!(refused(client.call(path, &body)), expected);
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
    let now = number(&client.call("/v3/kv/put", &put).unwrap()["header"]["revision"]) as i64;
    let at = |revision: i64| json!({ "key": base64("k"), "revision": revision });
    for revision in [now, 0, -1] {
        assert_eq!(keys(&client.call("/v3beta/kv/range", &at(revision)).unwrap()), ["k"]);
    }
    for (revision, problem) in [(now - 1, "has been compacted"), (now + 1, "is a future revision")]
    {
        let expected = format!("etcdserver: mvcc: required revision {problem}");
        assert_eq!(refused(client.call("/v3/kv/range", &at(revision))), expected);
    }
    let both = json!({ "success": [{ "request_put": put }, { "request_range": at(now) }] });
    assert!(refused(client.call("/v3/kv/txn", &both)).contains("the field revision"));
    assert_eq!(keys(&client.call("/v3/kv/range", &at(now)).unwrap()), ["k"], "nothing is written");
}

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
