//! The command reads JSON lines for every model.
//!
//! Each test has a legal history of one client, and one more operation that makes it illegal.

use crate::support::{check_with, json_lines};

/// The fields of one line. The argument and the answer are JSON text.
#[derive(Clone, Copy)]
struct Op {
    name: &'static str,
    value: &'static str,
    out_value: &'static str,
    err: &'static str,
}

/// An operation without an argument or an answer. Its empty `err` means success.
fn op(name: &'static str) -> Op {
    Op { name, value: "null", out_value: "null", err: "" }
}

impl Op {
    fn value(self, value: &'static str) -> Op {
        Op { value, ..self }
    }

    fn returns(self, out_value: &'static str) -> Op {
        Op { out_value, ..self }
    }

    fn err(self, err: &'static str) -> Op {
        Op { err, ..self }
    }

    fn to_fields(self) -> String {
        let Op { name, value, out_value, err } = self;
        format!(r#""op":"{name}","value":{value},"out_value":{out_value},"err":"{err}""#)
    }
}

fn to_text(operations: impl Iterator<Item = Op>) -> String {
    let fields: Vec<String> = operations.map(Op::to_fields).collect();
    json_lines(&fields.iter().map(String::as_str).collect::<Vec<_>>())
}

struct Case<'a> {
    /// The model that the command must report, whether it detects it or `options` name it.
    model: &'a str,
    options: &'a [&'a str],
    legal: &'a [Op],
    then_illegal: Op,
}

/// Asserts both verdicts, and that the model does not take an unknown `err` for a success.
#[track_caller]
fn assert_verdicts(case: Case<'_>) {
    let of_model = format!("of {}", case.model);
    let legal = case.legal.iter().copied();
    check_with(&to_text(legal.clone()), case.options).passes().prints(&of_model);

    let illegal = legal.clone().chain([case.then_illegal]);
    check_with(&to_text(illegal), case.options).finds_violation().prints(&of_model);

    let with_unknown_err = legal.map(|op| if op.err.is_empty() { op.err("Off") } else { op });
    check_with(&to_text(with_unknown_err), case.options).rejects(r#"err "Off""#);
}

#[test]
fn a_register_cannot_return_a_replaced_value() {
    assert_verdicts(Case {
        model: "register",
        options: &[],
        legal: &[
            op("write").value(r#""a""#),
            op("cas").value(r#"["b","c"]"#).err("Differs"),
            op("cas").value(r#"["a","c"]"#).err("OK"),
            op("write").value(r#""d""#).err("Fail"),
            op("read").returns(r#""c""#).err("OK"),
        ],
        then_illegal: op("read").returns(r#""a""#).err("OK"),
    });
}

#[test]
fn a_counter_returns_its_sum() {
    assert_verdicts(Case {
        model: "counter",
        options: &["--model", "counter", "--init", "2"],
        legal: &[
            op("add").value("3"),
            op("read").returns("5"),
            op("add-and-get").value("-5").returns("0"),
        ],
        then_illegal: op("read").returns("1"),
    });
}

#[test]
fn a_set_contains_what_was_added() {
    assert_verdicts(Case {
        model: "set",
        options: &["--model", "set"],
        legal: &[
            op("add").value("1"),
            op("add").value("2").returns("true"),
            op("read").returns("[2,1]"),
        ],
        then_illegal: op("contains").value("1").returns("false"),
    });
}

#[test]
fn a_queue_cannot_invent_a_value() {
    assert_verdicts(Case {
        model: "queue",
        options: &[],
        legal: &[
            op("enqueue").value("2"),
            op("enqueue").value("1"),
            op("dequeue").returns("2"),
            op("dequeue").returns("1"),
        ],
        then_illegal: op("dequeue").returns("3"),
    });
}

#[test]
fn a_priority_queue_returns_each_value_once() {
    assert_verdicts(Case {
        model: "priority-queue",
        options: &[],
        legal: &[
            op("insert").value("2"),
            op("insert").value("1"),
            op("min").returns("1"),
            op("remove-min").returns("1"),
            op("remove-min").returns("2"),
            op("remove-min").err("Empty"),
        ],
        then_illegal: op("remove-min").returns("1"),
    });
}

#[test]
fn a_transaction_sees_earlier_writes() {
    assert_verdicts(Case {
        model: "multi-register",
        options: &["--init", r#"{"x" 0}"#],
        legal: &[
            op("txn")
                .value(r#"[["r","x",null],["w","y",1]]"#)
                .returns(r#"[["r","x",0],["w","y",1]]"#),
            op("txn").value(r#"[["r","y",null]]"#).returns(r#"[["r","y",1]]"#),
        ],
        then_illegal: op("txn").value(r#"[["r","y",null]]"#).returns(r#"[["r","y",null]]"#),
    });
}

#[test]
fn a_list_keeps_the_order_of_its_appends() {
    assert_verdicts(Case {
        model: "list-append",
        options: &[],
        legal: &[
            op("txn")
                .value(r#"[["append",1,10],["r",1,null]]"#)
                .returns(r#"[["append",1,10],["r",1,[10]]]"#),
            op("txn")
                .value(r#"[["append",1,20],["append",2,5]]"#)
                .returns(r#"[["append",1,20],["append",2,5]]"#),
            op("txn").value(r#"[["r",1,null]]"#).returns(r#"[["r",1,[10,20]]]"#),
        ],
        then_illegal: op("txn").value(r#"[["r",1,null]]"#).returns(r#"[["r",1,[20,10]]]"#),
    });
}

#[test]
fn a_bank_cannot_undo_a_transfer() {
    assert_verdicts(Case {
        model: "bank",
        options: &["--init", "{0 10, 1 0}"],
        legal: &[
            op("transfer").value(r#"{"from":0,"to":1,"amount":4}"#),
            op("transfer").value(r#"{"from":0,"to":1,"amount":7}"#).err("Refused"),
            op("read").returns(r#"{"0":6,"1":4}"#),
        ],
        then_illegal: op("read").returns("[10,0]"),
    });
}

#[test]
fn a_mutex_cannot_be_released_twice() {
    assert_verdicts(Case {
        model: "mutex",
        options: &[],
        legal: &[op("acquire"), op("release")],
        then_illegal: op("release"),
    });
}

#[test]
fn only_its_owner_can_release_a_lock() {
    assert_verdicts(Case {
        model: "lock",
        options: &["--model", "lock"],
        legal: &[op("acquire"), op("acquire").value("7").err("Refused")],
        then_illegal: op("release").value("7"),
    });
}

#[test]
fn a_reentrant_lock_is_held_until_its_last_release() {
    assert_verdicts(Case {
        model: "reentrant-lock",
        options: &["--model", "reentrant-lock"],
        legal: &[
            op("acquire"),
            op("acquire"),
            op("release"),
            op("acquire").value("9").err("Refused"),
        ],
        then_illegal: op("acquire").value("9"),
    });
}

#[test]
fn a_superseded_lease_cannot_be_renewed() {
    assert_verdicts(Case {
        model: "lease",
        options: &[],
        legal: &[
            op("acquire").returns("1"),
            op("renew").value("1"),
            op("acquire").returns("2"),
            op("release").value("1").err("Refused"),
        ],
        then_illegal: op("renew").value("1"),
    });
}
