//! Recorders put the answer of an operation in different fields, and mean different things by it.
//! The command must understand it, or else name the line in an error.
//!
//! [`check`] runs the command on a text, and the methods that follow it are assertions.
//! [`json_lines`] adds a client and successive times to the fields of some operations.
//! [`LOST_WRITE`] is a write of 1 and a later read of nil, as four lines of EDN.

use porcupine::formats::{Format, Records, Rules, Value, history};
use porcupine::models::Register;
use porcupine::{Options, Verdict, check_operations};

use super::{LOST_WRITE, WriteThenRead, edn_operation};
use crate::support::{check, check_with, json_lines};

// ---- where the answer is ----

#[test]
fn a_read_may_have_its_answer_in_the_value() {
    let after_write = |read| check(&json_lines(&[r#""op":"write","value":1"#, read]));

    after_write(r#""op":"read","value":1"#).passes().prints("linearizable (2 operations");
    after_write(r#""op":"read","value":2"#).finds_violation().prints("read: 2");
    after_write(r#""op":"read","value":1,"out_value":2"#)
        .rejects("line 2: the argument of read is 1; expected none");
}

#[test]
fn a_get_may_have_its_answer_in_the_value_and_the_version() {
    let put = r#""op":"put","key":"k","value":"x","version":0,"err":"OK""#;
    let after_put = |get| check(&json_lines(&[put, get]));

    after_put(r#""op":"get","key":"k","value":"x","version":1,"err":"OK""#)
        .passes()
        .prints("linearizable (2 operations of versioned-kv");
    after_put(r#""op":"get","key":"k","value":"x","version":2,"err":"OK""#)
        .finds_violation()
        .prints("NOT linearizable");
}

#[test]
fn a_transaction_may_have_its_answer_in_the_value() {
    let after_write = |read| check(&json_lines(&[r#""op":"txn","value":[["w","x",1]]"#, read]));

    after_write(r#""op":"txn","value":[["r","x",1]]"#)
        .passes()
        .prints("linearizable (2 operations of multi-register");
    after_write(r#""op":"txn","value":[["r","x",2]]"#).finds_violation();
}

/// Recorders in Go write an absent argument as 0, and an absent answer as null. A read that has
/// both is ambiguous.
#[test]
fn an_answer_of_null_is_no_argument() {
    let after_write = |read| check(&json_lines(&[r#""op":"write","value":0"#, read]));

    after_write(r#""op":"read","value":0,"out_value":null"#)
        .rejects("line 2: the argument of read is 0; expected none");
    after_write(r#""op":"read","out_value":null"#).finds_violation().prints("read: nil");
    after_write(r#""op":"read","value":0"#).passes().prints("(2 operations");
}

/// A recorder may write the answer to a field that the format does not have.
#[test]
fn a_read_needs_its_answer() {
    let text = WriteThenRead { read_result: ":out 1", ..LOST_WRITE }.to_edn();
    check(&text).rejects("line 4: missing field `value`");

    // A write may be answered without a value.
    let text = WriteThenRead { write_result: "", ..LOST_WRITE }.to_edn();
    check(&text).finds_violation().prints("(2 operations of register");
}

#[test]
fn a_history_without_answers_is_nothing_to_check() {
    let lines: String = (0..5)
        .map(|client| {
            format!("{{\"client\":{client},\"op\":\"write\",\"value\":1,\"call\":{client}}}\n")
        })
        .collect();
    check(&lines).rejects("nothing to check: none of 5 operations was answered");
    check_with(&lines, &["--allow-empty"]).passes().prints("linearizable (5 operations");
}

// ---- what an answer means ----

/// Redis returns "1" for 1, and Clojure's drivers return "a" for :a.
#[test]
fn an_answer_of_another_type_is_named() {
    for (written, read) in [("1", "\"1\""), (":a", "\"a\""), ("\"7\"", "7")] {
        let text = edn_operation("write", written, written) + &edn_operation("read", "nil", read);
        let error =
            format!("line 4: the answer {read} has another type than the written {written}");
        check(&text).rejects(&error);
    }
}

#[test]
fn a_list_element_of_another_type_is_named() {
    let append = r#""op":"txn","value":[["append","x",1]]"#;
    let after_append = |read| check(&json_lines(&[append, read]));
    after_append(r#""op":"txn","value":[["r","x",null]],"out_value":[["r","x",[1]]]"#)
        .passes()
        .prints("(2 operations of list-append");

    let error = "line 2: the answer \"1\" has another type than the written 1";
    after_append(r#""op":"txn","value":[["r","x",null]],"out_value":[["r","x",["1"]]]"#)
        .rejects(error);
    after_append(r#""op":"txn","value":[["r","x",["1"]]]"#).rejects(error);
}

/// `false` as the answer to a change means that the object refused it.
#[test]
fn a_refused_change_is_no_change() {
    let lines = r#"{"client":1,"op":"write","value":1,"call":0,"return":10}
{"client":1,"op":"cas","value":[5,6],"out_value":false,"call":20,"return":30}
{"client":1,"op":"read","out_value":1,"call":40,"return":50}
"#;
    check(lines).passes().prints("(3 operations of register");

    let locks = r#"{"client":1,"op":"acquire","out_value":true,"call":0,"return":10}
{"client":2,"op":"acquire","out_value":false,"call":20,"return":30}
"#;
    check(locks).passes().prints("(2 operations of mutex");

    let write = r#"{"client":1,"op":"write","value":1,"out_value":false,"call":0,"return":10}"#;
    check(write).rejects("line 1: the answer is false; expected none");
}

#[test]
fn the_answer_of_a_transaction_must_repeat_its_steps() {
    let steps = "[[:r 1 nil] [:w 2 5]]";
    let answered_with = |answer| check(&edn_operation("txn", steps, answer));

    answered_with(steps).passes().prints("(1 operations of multi-register");
    answered_with("[[:r 3 nil] [:w 2 5]]").rejects("line 2: step 1 of the answer is [");
    answered_with("[[:w 1 nil] [:w 2 5]]").rejects("line 2: step 1 of the answer is [");
}

#[test]
fn the_answer_of_a_write_may_not_echo_another_value() {
    let answered_with =
        |write_result| check(&WriteThenRead { write_result, ..LOST_WRITE }.to_edn());
    answered_with(":value 2").rejects("line 2: the answer to write 1 is 2; expected the same");

    // An answer of another type is no echo, but extra information.
    answered_with(":value {:v 2}")
        .finds_violation()
        .prints("not used: answers of writes (1, first in line 2)");
}

/// A store answers nil for a key that does not exist yet.
#[test]
fn a_counter_is_nil_before_its_first_add() {
    let read_nil = edn_operation("read", "nil", "nil");
    let add = edn_operation("add", "2", "2");
    let read_two = edn_operation("read", "nil", "2");
    let nil_first = format!("{read_nil}{add}{read_two}");
    let nil_last = format!("{add}{read_two}{read_nil}");
    for init in [&[][..], &["--init", "nil"], &["--init", "0"]] {
        check_with(&nil_first, init).passes().prints("(3 operations of counter");
        check_with(&nil_last, init).finds_violation().prints("NOT linearizable");
    }
    check_with(&read_nil, &["--model", "counter", "--init", "5"])
        .finds_violation()
        .prints("NOT linearizable");
}

#[test]
fn only_an_explicit_read_of_nil_counts_as_zero() {
    check(&edn_operation("add-and-get", "2", "nil")).rejects("a whole number");

    let misnamed = r#"{"client":1,"op":"read","total":3,"call":0,"return":10}"#;
    check_with(misnamed, &["--model", "counter"]).rejects("line 1");
}

fn parse_txt(log: &str) -> Records {
    Records::read(log.as_bytes(), Format::Txt).unwrap()
}

/// A register that holds nothing answers nil, whichever way its model was made.
#[test]
fn an_empty_register_answers_nil() {
    let log = "0 :invoke :read nil\n0 :ok :read nil\n0 :invoke :write 1\n0 :ok :write 1\n\
               1 :invoke :read nil\n1 :ok :read 1\n";
    let lost_write = log.replace(":read 1", ":read nil");
    for model in [Register::new(), Register::starting_at(Value::Nil)] {
        for (log, expected) in [(log, Verdict::Ok), (&lost_write, Verdict::Illegal)] {
            let read = history(&model, &parse_txt(log), &Rules::default()).unwrap();
            let report = check_operations(&model, &read.operations, &Options::default()).unwrap();
            assert_eq!(report.verdict(), expected, "{model:?}: {log}");
        }
    }
}

#[test]
fn nil_is_a_value_only_in_a_register_that_starts_with_it() {
    let cas = parse_txt("0 :invoke :cas [nil 1]\n0 :ok :cas [nil 1]\n");
    let error = history(&Register::new(), &cas, &Rules::default()).unwrap_err().to_string();
    assert!(error.starts_with("line 1: a value of cas is nil"), "{error}");
    assert!(history(&Register::starting_at(Value::Nil), &cas, &Rules::default()).is_ok());
}
