//! No part of a file is silently dropped or misread.
//!
//! The first tests mutate every field of an operation, in every format and for every model. Each
//! mutation must change the history, cause an error, or be listed in the reader's [`Notes`] as not
//! used. The other tests run the command on particular fields.

use porcupine::formats::{
    Error, Format, Notes, Readable, Records, Rules, Value, history_with_notes,
    keyed_history_with_notes,
};
use porcupine::models::{
    AppendKv, Bank, Counter, Lease, ListAppend, Lock, MultiRegister, Mutex, PriorityQueue, Queue,
    ReentrantLock, Register, Set, VersionedKv,
};
use porcupine::workloads::{KeyValue, LeaseWithGaps};
use serde_json::{Value as Json, json};

use crate::support::{Exit, check, check_with, json_lines};

// ---- mutating every field ----

/// Every copy of `value` in which one part has another value, or another type.
fn mutations_of(value: &Json) -> Vec<Json> {
    let mut mutants = Vec::new();
    match value {
        Json::Null => mutants.extend([json!(7), json!("seven")]),
        Json::Bool(boolean) => mutants.extend([
            json!(!boolean),
            json!(i64::from(*boolean)),
            json!(boolean.to_string()),
        ]),
        Json::Number(number) => {
            mutants.extend([json!(number.as_i64().unwrap() + 100), json!(number.to_string())])
        }
        Json::String(text) => mutants.extend([json!(format!("{text}x")), json!(7)]),
        Json::Array(values) => {
            for (index, member) in values.iter().enumerate() {
                for replacement in mutations_of(member) {
                    let mut mutant = value.clone();
                    mutant[index] = replacement;
                    mutants.push(mutant);
                }
            }
        }
        Json::Object(fields) => {
            let with_field = |name: &str, other| {
                let mut value = value.clone();
                value[name] = other;
                value
            };
            mutants.push(with_field("added", json!(7)));
            for (name, field) in fields {
                mutants
                    .extend(mutations_of(field).into_iter().map(|other| with_field(name, other)));
            }
        }
    }
    mutants
}

fn to_edn(value: &Json) -> String {
    match value {
        Json::Null => "nil".into(),
        Json::Array(values) => format!("[{}]", Vec::from_iter(values.iter().map(to_edn)).join(" ")),
        Json::Object(fields) => {
            let fields = fields.iter().map(|(name, value)| format!(":{name} {}", to_edn(value)));
            format!("{{{}}}", Vec::from_iter(fields).join(", "))
        }
        other => other.to_string(),
    }
}

/// Writes an array of objects as a file, with one line for each.
fn render(lines: &Json, format: Format) -> String {
    let line = |object: &Json| {
        // `mutations_of` may have replaced the type by the number 7.
        let kind = object["type"].as_str().unwrap_or("7");
        let columns = format!(
            "{} :{kind} {} {}",
            to_edn(&object["process"]),
            to_edn(&object["f"]),
            to_edn(&object["value"])
        );
        match format {
            Format::JsonLines => object.to_string(),
            Format::Edn => to_edn(object),
            Format::Txt => columns,
            _ => format!("INFO  jepsen.util - {columns}"),
        }
    };
    lines.as_array().unwrap().iter().map(|object| line(object) + "\n").collect()
}

/// One operation on the key "k" in every format, with every outcome, as input for [`render`].
fn in_all_formats(op: &str, value: &Json, answer: &Json) -> Vec<(Format, Json)> {
    let event =
        |kind: &str, value: &Json| json!({"process": 1, "type": kind, "f": op, "value": value});
    let mut forms = Vec::new();
    for (err, kind) in [("OK", "ok"), ("Fail", "fail"), ("Info", "info")] {
        let answer = if kind == "ok" { answer } else { &Json::Null };
        let line = json!({
            "client": 1, "op": op, "key": "k", "value": value,
            "out_value": answer, "err": err, "call": 1, "return": 200,
        });
        forms.push((Format::JsonLines, json!([line])));

        // Jepsen repeats the argument if there is no answer. Its lines have the key in the value.
        let echo = if answer.is_null() { value } else { answer };
        let lines =
            json!([event("invoke", &json!(["k", value])), event(kind, &json!(["k", echo]))]);
        forms.extend([Format::Txt, Format::Log].map(|format| (format, lines.clone())));

        // Its maps have fields for the key and the time.
        let mut maps = [event("invoke", value), event(kind, echo)];
        for (map, time) in maps.iter_mut().zip([1, 200]) {
            map["key"] = json!("k");
            map["time"] = json!(time);
        }
        forms.extend([Format::Edn, Format::JsonLines].map(|format| (format, json!(maps))));
    }
    forms
}

/// Whether a file is read as the history of one object, or of one object for each key.
#[derive(Clone, Copy)]
enum Objects {
    Single,
    Keyed,
}

/// Everything that the reader makes of a file.
#[derive(PartialEq)]
struct Reading {
    /// The history, in its `Debug` form.
    history: String,
    notes: Notes,
}

impl Reading {
    fn parse<M: Readable>(
        model: &M,
        text: &str,
        format: Format,
        objects: Objects,
    ) -> Result<Reading, Error> {
        let mut notes = Notes::default();
        let records = Records::read_with_notes(text.as_bytes(), format, &mut notes)?;
        let keys_inside = matches!(format, Format::Txt | Format::Log);
        let rules = Rules { keys_inside, ..Rules::default() };
        let history = match objects {
            Objects::Single => {
                format!("{:?}", history_with_notes(model, &records, &rules, &mut notes)?)
            }
            Objects::Keyed => {
                format!("{:?}", keyed_history_with_notes(model, &records, &rules, &mut notes)?)
            }
        };
        Ok(Reading { history, notes })
    }

    fn lists_as_unused(&self, prefix: &str) -> bool {
        self.notes.kinds().any(|(kind, ..)| kind.starts_with(prefix))
    }

    /// Whether a mutation affects a field that has no meaning, or is already listed as not used.
    fn may_ignore(&self, original: &Json, mutant: &Json) -> bool {
        // Line 0 has the call, and in a format with events, line 1 has the return.
        let call_differs_in = |name| mutant[0][name] != original[0][name];
        let is_end_of_timeout =
            original[1]["type"] == "info" && mutant[1]["time"] != original[1]["time"];
        let is_unused_return = self.lists_as_unused("returns") && call_differs_in("return");
        let is_unused_argument = self.lists_as_unused("arguments") && call_differs_in("value");
        is_end_of_timeout || is_unused_return || is_unused_argument
    }
}

/// Tries all mutations of `operations`, each of which is `[name, argument, answer]`.
fn assert_every_field_counts<M: Readable>(model: &M, operations: Json) {
    let operations: Vec<(String, Json, Json)> = serde_json::from_value(operations).unwrap();
    for (name, argument, answer) in operations {
        for (format, lines) in in_all_formats(&name, &argument, &answer) {
            assert_mutations_are_noticed(model, format, &lines);
        }
    }
}

fn assert_mutations_are_noticed<M: Readable>(model: &M, format: Format, lines: &Json) {
    let text = render(lines, format);
    let original = Reading::parse(model, &text, format, Objects::Keyed).expect(&text);
    if original.lists_as_unused("operations that did not happen") {
        return;
    }

    for mutant in mutations_of(lines).iter().filter(|mutant| !original.may_ignore(lines, mutant)) {
        let mutant = render(mutant, format);
        if mutant != text
            && let Ok(reading) = Reading::parse(model, &mutant, format, Objects::Keyed)
        {
            assert!(reading != original, "{text}is read like\n{mutant}");
        }
    }

    // The model of a single object must either use the key, or list it as not used.
    let [with_a, with_b] = ["\"a\"", "\"b\""].map(|key| {
        Reading::parse(model, &text.replace("\"k\"", key), format, Objects::Single).unwrap()
    });
    assert!(with_a != with_b || with_a.notes.to_string().contains("keys"), "{text}");
}

#[test]
fn every_field_counts_for_registers_and_stores() {
    let cas = json!(["cas", [1, 2], false]);
    assert_every_field_counts(
        &Register::new(),
        json!([["read", null, 1], ["write", 1, null], cas]),
    );
    assert_every_field_counts(
        &KeyValue::new(),
        json!([["get", null, 1], ["put", 1, null], ["delete", null, true], cas]),
    );
    assert_every_field_counts(
        &AppendKv::new(),
        json!([["get", null, "a"], ["put", "a", null], ["append", "a", null]]),
    );
    let versioned = json!({"value": "a", "version": 1});
    assert_every_field_counts(
        &VersionedKv,
        json!([["get", null, versioned], ["put", versioned, null]]),
    );
}

#[test]
fn every_field_counts_for_counters_sets_and_queues() {
    assert_every_field_counts(
        &Counter::new(),
        json!([["read", null, 1], ["add", 1, null], ["add-and-get", 1, 2]]),
    );
    let sets = json!([
        ["read", null, [1, 2, 3]],
        ["add", 5, true],
        ["remove", 5, null],
        ["contains", 5, false]
    ]);
    assert_every_field_counts(&Set::new(), sets);
    let queues = json!([["enqueue", 1, null], ["dequeue", null, 1]]);
    assert_every_field_counts(&Queue::new(), queues.clone());
    assert_every_field_counts(&PriorityQueue::new(), queues);
}

#[test]
fn every_field_counts_for_transactions() {
    let txn = |write, found| {
        json!([["txn", [["r", 1, null], [write, 2, 3]], [["r", 1, found], [write, 2, 3]]]])
    };
    assert_every_field_counts(&MultiRegister::new(), txn("w", json!(4)));
    assert_every_field_counts(&ListAppend::new(), txn("append", json!([4, 5])));

    // An account is the same as a number and as a string, because JSON has no numbers as names.
    let transfer = json!({"from": "a", "to": "b", "amount": 1});
    let bank = json!([["transfer", transfer, null], ["read", null, {"a": 1}]]);
    assert_every_field_counts(&Bank::new(Default::default()), bank);
}

#[test]
fn every_field_counts_for_locks_and_leases() {
    let locks = json!([["acquire", null, null], ["acquire", 5, false], ["release", 5, null]]);
    assert_every_field_counts(&Mutex::new(), locks.clone());
    assert_every_field_counts(&Lock, locks.clone());
    assert_every_field_counts(&ReentrantLock::new(), locks);
    let leases = json!([["acquire", null, 1], ["renew", 5, false], ["release", 5, null]]);
    assert_every_field_counts(&Lease, leases.clone());
    assert_every_field_counts(&LeaseWithGaps::new(), leases);
}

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
        check(&text).passes().prints(&message);
    }
}

#[test]
fn a_custom_field_may_not_replace_a_standard_one() {
    for (fields, message) in [
        (r#""op":"read","result":1"#, "missing field `out_value`"),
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

#[test]
fn histories_for_elle_are_read() {
    let json = r#"{"index":0,"type":"invoke","process":0,"value":[["r","x",null]]}
{"index":1,"type":"ok","process":0,"value":[["r","x",[1]]]}
{"index":2,"type":"invoke","process":0,"value":[["append","x",1]]}"#;
    check(json).finds_violation().prints("NOT linearizable (2 operations of list-append");

    let reads = "0 :invoke :read nil\n0 :ok :read {0 3, 1 4}\n";
    check(reads).rejects("a bank needs its balances");
    check_with(reads, &["--init", "[3 4]"]).passes().prints("linearizable (1 operations of bank");
}
