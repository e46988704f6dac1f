//! The command neither drops nor misreads a field silently. These are the particular cases in which
//! that could change the verdict; `every_field` tests the rule systematically.
//!
//! [`check`] runs the command on a text, and the methods that follow it are assertions.
//! [`json_lines`] adds a client and successive times to the fields of some operations.

use porcupine::formats::Value;

use crate::support::{Exit, check, check_with, json_lines};

// ---- answers ----

#[test]
fn an_answer_needs_its_return() {
    for answer in [r#""out_value":9"#, r#""err":"OK""#, r#""err":"Empty""#] {
        let line = format!(r#"{{"client":1,"op":"dequeue",{answer},"call":1}}"#);
        check(&line).rejects("line 1: the call has an answer, but no `return`");
    }
}

#[test]
fn a_failed_write_cannot_be_read_even_if_it_has_no_return() {
    let failed = r#"{"client":1,"op":"write","value":1,"err":"Fail","call":1}"#.to_owned();
    let text = failed + &json_lines(&[r#""op":"read","out_value":1"#]);
    check(&text).finds_violation().prints("NOT linearizable (1 operations");
}

#[test]
fn an_answer_that_may_be_a_refusal_is_no_success() {
    for answer in
        ["0", "-1", "5", "\"false\"", "\"conflict\"", "[false,3]", "{\"succeeded\":false}"]
    {
        let text = json_lines(&[&format!(r#""op":"cas","value":[null,2],"out_value":{answer}"#)]);
        check(&text).rejects("expected true, false or none");
    }

    let text = "0 :invoke :acquire nil\n0 :ok :acquire 0\n";
    check(text).rejects("line 2: the answer to acquire nil is 0");
}

#[test]
fn an_echo_of_the_argument_false_is_no_refusal() {
    let text =
        "0 :invoke :write false\n0 :ok :write false\n0 :invoke :read nil\n0 :ok :read false\n";
    check(text).passes().prints("linearizable (2 operations");
}

#[test]
fn a_timeout_is_no_answer() {
    let text = r#"{"client":0,"op":"write","value":1,"call":1,"err":"timeout"}
{"client":1,"op":"read","out_value":1,"call":2,"return":3}"#;
    check(text).passes().prints("linearizable (2 operations");
}

// ---- arguments and keys ----

#[test]
fn only_its_owner_may_release_a_lock() {
    for (one, other) in [("1", "2"), ("\"ada\"", "\"bob\"")] {
        let call = |op: &str, owner: &str| format!(r#""op":"{op}","value":{owner}"#);
        let own =
            json_lines(&[&call("acquire", one), &call("release", one), &call("acquire", other)]);
        check(&own).passes().prints("linearizable (3 operations of lock");

        let unnamed = json_lines(&[&call("acquire", one), r#""op":"release""#]);
        check(&unnamed).passes().prints("not used: arguments of acquire");

        let stolen = json_lines(&[&call("acquire", one), &call("release", other)]);
        check(&stolen).finds_violation().prints("NOT linearizable (2 operations of lock");
        check_with(&stolen, &["--model", "mutex"])
            .passes()
            .prints("not used: arguments of acquire");
    }
}

#[test]
fn a_priority_queue_orders_numbers_by_their_value() {
    let calls =
        ["10.5", "11", "9.5", "-2.5"].map(|value| format!(r#""op":"insert","value":{value}"#));
    let take = |value| format!(r#""op":"remove-min","out_value":{value}"#);
    for (order, status) in [
        (["-2.5", "9.5", "10.5", "11"], Exit::Passed),
        (["11", "-2.5", "10.5", "9.5"], Exit::NotLinearizable),
    ] {
        let all = [calls.clone(), order.map(take)].concat();
        let text = json_lines(&Vec::from_iter(all.iter().map(String::as_str)));
        check(&text).exits(status).prints("(8 operations of priority-queue");
    }
}

#[test]
fn values_of_all_types_have_one_order() {
    let sorted = ["nil", "-1/2", "1", "1.0", "1.5M", "2", "99999999999999999999", "\"1\"", "a"];
    assert!(sorted.map(|text| Value::from_edn(text).unwrap()).is_sorted_by(|one, next| one < next));
}

#[test]
fn a_number_and_a_string_are_different_keys() {
    let store = json_lines(&[
        r#""op":"put","key":1,"value":"a""#,
        r#""op":"get","key":"1","out_value":"a""#,
    ]);
    check(&store).finds_violation().prints("NOT linearizable (2 operations of append-kv");
}

#[test]
fn a_duplicate_field_in_a_value_is_an_error() {
    let twice = json_lines(&[r#""op":"write","value":{"a":1,"a":2}"#]);
    check(&twice).rejects("line 1: duplicate field \"a\"");
}

#[test]
fn init_must_name_a_register_as_the_file_does() {
    let txn = json_lines(&[r#""op":"txn","value":[["r","x",0]]"#]);
    check_with(&txn, &["--init", "{:x 0}"]).rejects("the register :x, and the file has \"x\"");
}

#[test]
fn an_account_is_the_same_whatever_the_type_of_its_name() {
    let bank = json_lines(&[r#""op":"transfer","value":{"from":"0","to":"a","amount":1}"#]);
    check_with(&bank, &["--init", "{0 1, :a 0}"]).passes().prints("linearizable (1 operations");
}

// ---- custom fields and layouts ----

#[test]
fn custom_fields_are_listed_as_unused() {
    for name in ["name", "size", "file", "line", "tid", "node", "end"] {
        let message = format!("not used: field {name} (1, first in line 2)");
        let edn = format!(
            "{{:process 0, :type :invoke, :f :write, :value 1}}\n\
             {{:process 0, :type :ok, :f :write, :{name} 3}}"
        );
        check(&edn).passes().prints(&message);

        let text = json_lines(&[
            r#""op":"write","value":1"#,
            &format!(r#""op":"read","out_value":1,"{name}":3"#),
        ]);
        check_with(&text, &["--ignore", name]).passes().prints(&message);
    }
}

/// Without its custom field, each of these histories would get the opposite verdict.
#[test]
fn a_field_that_may_hold_the_outcome_or_the_key_is_refused() {
    for (name, write, read) in [
        ("ok", r#""value":1,"ok":false"#, r#""out_value":1"#),
        ("type", r#""value":1,"type":"fail""#, r#""out_value":1"#),
        ("status", r#""value":1,"status":"timeout""#, r#""out_value":null"#),
        ("register", r#""value":1,"register":"x""#, r#""out_value":1,"register":"y""#),
    ] {
        let text =
            json_lines(&[&format!(r#""op":"write",{write}"#), &format!(r#""op":"read",{read}"#)]);
        check(&text)
            .rejects(&format!("line 1: unknown field `{name}`"))
            .prints(&format!("--ignore {name}\n"));
    }
}

#[test]
fn only_the_fields_that_the_user_names_are_ignored() {
    let text = json_lines(&[r#""op":"write","value":1,"node":"n1","trace id":{"a":[1]}"#]);
    check(&text).rejects("--ignore 'node,trace id'");
    check_with(&text, &["--ignore", "node"]).rejects("unknown field `trace id`");
    check_with(&text, &["--ignore", "node,trace id"]).passes();
    check_with(&text, &["--ignore", "err"]).rejects("`err` is part of the format");
}

#[test]
fn a_custom_field_may_not_replace_a_standard_one() {
    for (fields, message) in [
        (r#""op":"read","result":1"#, "unknown field `result`"),
        (r#""op":"write","value":1,"error":"timeout""#, "`error`, did you mean \"err\"?"),
        (r#""op":"write","value":1,"Key":"a""#, "`Key`, did you mean \"key\"?"),
    ] {
        check(&json_lines(&[fields])).rejects(message);
    }
}

#[test]
fn two_events_on_one_line_are_not_taken_for_a_single_object() {
    let event = |kind, f, value| format!("{{:process 0, :type :{kind}, :f :{f}, :value {value}}} ");
    let write = event("invoke", "write", "[:x 1]") + &event("ok", "write", "[:x 1]");
    let read = |answer| {
        write.clone() + &event("invoke", "read", "[:x nil]") + &event("ok", "read", answer)
    };
    check(&read("[:x 1]")).passes().prints("linearizable (2 operations");
    check(&read("[:y 1]")).rejects("line 1: the key of this answer to line 1 is :y");
}

/// Elle, Jepsen's checker of transactions, needs no field `f`. Here, a read sees a later append.
#[test]
fn histories_for_elle_are_read() {
    let json = r#"{"index":0,"type":"invoke","process":0,"value":[["r","x",null]]}
{"index":1,"type":"ok","process":0,"value":[["r","x",[1]]]}
{"index":2,"type":"invoke","process":0,"value":[["append","x",1]]}"#;
    check(json).finds_violation().prints("NOT linearizable (2 operations of list-append");
}

#[test]
fn reads_of_maps_are_taken_for_a_bank() {
    let reads = "0 :invoke :read nil\n0 :ok :read {0 3, 1 4}\n";
    check(reads).rejects("a bank needs its balances");
    check_with(reads, &["--init", "[3 4]"]).passes().prints("linearizable (1 operations of bank");
}
