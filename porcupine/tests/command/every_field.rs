//! No part of a file is silently dropped.
//!
//! These tests mutate every field of an operation, in every format and for every model. Each
//! mutation must change the history, cause an error, or be listed in the reader's [`Notes`] as not
//! used.
//!
//! Whatever its format, a file is first built as a JSON array with one object for each line.
//! [`mutations_of`] changes that array, and [`render`] then writes it in the format.

use porcupine::formats::{
    Error, Format, Notes, Readable, Records, Rules, history_with_notes, keyed_history,
};
use porcupine::models::{
    AppendKv, Bank, Counter, Lease, ListAppend, Lock, MultiRegister, Mutex, PriorityQueue, Queue,
    ReentrantLock, Register, Set, VersionedKv,
};
use porcupine::workloads::{KeyValue, LeaseWithGaps};
use serde_json::value::Index;
use serde_json::{Value as Json, json};

// ---- building and mutating files ----

/// Every copy of `value` in which one part has another value, or another type.
fn mutations_of(value: &Json) -> Vec<Json> {
    match value {
        Json::Null => vec![json!(7), json!("seven")],
        Json::Bool(flag) => vec![json!(!flag), json!(i64::from(*flag)), json!(flag.to_string())],
        Json::Number(number) => {
            vec![json!(number.as_i64().unwrap() + 100), json!(number.to_string())]
        }
        Json::String(text) => vec![json!(format!("{text}x")), json!(7)],
        Json::Array(members) => {
            (0..members.len()).flat_map(|index| mutations_at(value, index)).collect()
        }
        Json::Object(fields) => {
            let mut mutants = vec![with_member(value, "added", json!(7))];
            mutants.extend(fields.keys().flat_map(|name| mutations_at(value, name)));
            mutants
        }
    }
}

/// Every copy of an array or an object in which the member at `index` is mutated.
fn mutations_at(container: &Json, index: impl Index) -> Vec<Json> {
    let replacements = mutations_of(&container[&index]);
    replacements.into_iter().map(|member| with_member(container, &index, member)).collect()
}

fn with_member(container: &Json, index: impl Index, member: Json) -> Json {
    let mut copy = container.clone();
    copy[index] = member;
    copy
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

// ---- comparing what the reader makes of them ----

/// Whether a file is read as the history of one object, or of one object for each key.
#[derive(Clone, Copy)]
enum Objects {
    Single,
    Keyed,
}

/// Everything that the reader makes of a file.
#[derive(PartialEq)]
struct Parsed {
    /// The history, in its `Debug` form.
    history: String,
    notes: Notes,
}

impl Parsed {
    fn from_text<M: Readable>(
        model: &M,
        text: &str,
        format: Format,
        objects: Objects,
    ) -> Result<Parsed, Error> {
        let mut notes = Notes::default();
        let records = Records::read_with_notes(text.as_bytes(), format, &mut notes)?;
        let keys_inside = matches!(format, Format::Txt | Format::Log);
        let rules = Rules { keys_inside, ..Rules::default() };
        let history = match objects {
            Objects::Single => {
                format!("{:?}", history_with_notes(model, &records, &rules, &mut notes)?)
            }
            Objects::Keyed => {
                format!("{:?}", keyed_history(model, &records, &rules, &mut notes)?)
            }
        };
        Ok(Parsed { history, notes })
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

/// Asserts that each mutant of a file is either rejected, or read differently from the original.
fn assert_mutations_are_noticed<M: Readable>(model: &M, format: Format, lines: &Json) {
    let text = render(lines, format);
    let original = Parsed::from_text(model, &text, format, Objects::Keyed).expect(&text);
    if original.lists_as_unused("operations that did not happen") {
        return;
    }

    for mutant in mutations_of(lines).iter().filter(|mutant| !original.may_ignore(lines, mutant)) {
        let mutant_text = render(mutant, format);
        if mutant_text == text {
            continue; // The format does not have the mutated field.
        }
        if let Ok(parsed) = Parsed::from_text(model, &mutant_text, format, Objects::Keyed) {
            assert!(parsed != original, "{text}is read like\n{mutant_text}");
        }
    }
    assert_key_is_noticed(model, format, &text);
}

/// The model of a single object must either use the key, or list it as not used.
fn assert_key_is_noticed<M: Readable>(model: &M, format: Format, text: &str) {
    let [with_a, with_b] = ["\"a\"", "\"b\""].map(|key| {
        Parsed::from_text(model, &text.replace("\"k\"", key), format, Objects::Single).unwrap()
    });
    assert!(with_a != with_b || with_a.notes.to_string().contains("keys"), "{text}");
}

// ---- the models, with operations as [name, argument, answer] ----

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
