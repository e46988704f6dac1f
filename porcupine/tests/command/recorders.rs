//! Files as recorders, editors and other systems write them. Each has the right verdict, or an
//! error that names the line.
//!
//! [`check`] runs the command on a text, and the methods that follow it are assertions.
//! [`json_lines`] adds a client and successive times to the fields of some operations.

use porcupine::formats::{Format, Records, Rules, Value, history};
use porcupine::models::Register;
use porcupine::{Options, Verdict, check_operations};

use crate::support::{Exit, check, check_with, json_lines, porcupine, write_file};

/// A write and a later read, as four lines of EDN.
struct WriteThenRead<'a> {
    /// The process of the writer. The reader is process 1.
    writer: &'a str,
    written: &'a str,
    /// The last field of the write's `:ok` event.
    write_result: &'a str,
    /// The last field of the read's `:ok` event.
    read_result: &'a str,
}

/// A violation: the read finds nothing.
const LOST_WRITE: WriteThenRead<'_> = WriteThenRead {
    writer: "0",
    written: "1",
    write_result: ":value 1",
    read_result: ":value nil",
};

impl WriteThenRead<'_> {
    fn to_edn(&self) -> String {
        let WriteThenRead { writer, written, write_result, read_result } = self;
        format!(
            "{{:process {writer}, :type :invoke, :f :write, :value {written}}}\n\
             {{:process {writer}, :type :ok, :f :write, {write_result}}}\n\
             {{:process 1, :type :invoke, :f :read, :value nil}}\n\
             {{:process 1, :type :ok, :f :read, {read_result}}}\n"
        )
    }
}

/// A successful operation of process 0, as two lines of EDN.
fn edn_operation(function: &str, argument: &str, answer: &str) -> String {
    format!(
        "{{:type :invoke, :f :{function}, :value {argument}, :process 0}}\n\
         {{:type :ok, :f :{function}, :value {answer}, :process 0}}\n"
    )
}

// ---- clients and keys ----

#[test]
fn a_process_in_edn_may_be_any_value_but_nil() {
    let with_writer = |writer| check(&WriteThenRead { writer, ..LOST_WRITE }.to_edn());
    for name in [":writer", "\"writer\"", "7N", "[\"n1\" 3]", "{:node \"n1\"}"] {
        with_writer(name).finds_violation().prints("(2 operations of register");
    }
    with_writer(":writer").finds_violation().prints("client 2 is :writer");
    with_writer("nil").rejects("line 1: not a process: \"nil\"");
}

#[test]
fn a_client_in_json_may_have_a_name() {
    let lines = r#"{"client":"a","op":"write","value":1,"call":0,"return":10}
{"client":"b","op":"read","value":null,"call":20,"return":30}
"#;
    check(lines).finds_violation().prints("(2 operations of register");
    check(&lines.replace("\"a\"", "1.0")).finds_violation().prints("client 0 is 1.0");

    let store = r#"{"client":"a","op":"put","key":"k","version":0,"err":"OK","call":0,"return":10}
{"client":"b","op":"get","key":"k","err":"ErrNoKey","call":20,"return":30}
"#;
    check(store).finds_violation().prints("(2 operations of versioned-kv");
}

#[test]
fn a_process_in_history_txt_may_have_a_name() {
    let txt =
        ":writer :invoke :write 1\n:writer :ok :write 1\n0 :invoke :read nil\n0 :ok :read 2\n";
    check(txt).finds_violation().prints("(2 operations of register");
}

#[test]
fn different_keys_stay_apart() {
    let lines = r#"{"client":1,"op":"write","key":1,"value":1,"call":0,"return":10}
{"client":1,"op":"write","key":"1","value":2,"call":20,"return":30}
{"client":1,"op":"read","key":1,"out_value":1,"call":40,"return":50}
"#;
    check(lines).passes().prints("linearizable (3 operations");

    let keyless = lines.replace("\"key\":\"1\",", "");
    check(&keyless).rejects("line 2: missing field `key`");
}

/// Keys inside values and pairs as values look alike if the answers are in the values.
#[test]
fn pairs_that_may_be_keys_need_an_option() {
    let lines = r#"{"client":1,"op":"write","value":["x",1],"call":0,"return":10}
{"client":1,"op":"write","value":["y",2],"call":20,"return":30}
{"client":2,"op":"read","value":["x",1],"call":40,"return":50}
"#;
    check(lines).rejects("all values are pairs: pass --keys inside");
    check_with(lines, &["--keys", "inside"]).passes().prints("linearizable (3 operations");
    check_with(lines, &["--keys", "field"])
        .finds_violation()
        .prints("NOT linearizable (3 operations");
}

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

/// A register that holds nothing answers nil, whichever way its model was made.
#[test]
fn an_empty_register_answers_nil() {
    let log = "0 :invoke :read nil\n0 :ok :read nil\n0 :invoke :write 1\n0 :ok :write 1\n\
               1 :invoke :read nil\n1 :ok :read 1\n";
    let records = |log: &str| Records::read(log.as_bytes(), Format::Txt).unwrap();
    for model in [Register::new(), Register::starting_at(Value::Nil)] {
        for (log, expected) in
            [(log.to_owned(), Verdict::Ok), (log.replace(":read 1", ":read nil"), Verdict::Illegal)]
        {
            let read = history(&model, &records(&log), &Rules::default()).unwrap();
            let report = check_operations(&model, &read.operations, &Options::default()).unwrap();
            assert_eq!(report.verdict(), expected, "{model:?}: {log}");
        }
    }

    // Only one of the two models can hold nil as a value.
    let cas = records("0 :invoke :cas [nil 1]\n0 :ok :cas [nil 1]\n");
    let error = history(&Register::new(), &cas, &Rules::default()).unwrap_err().to_string();
    assert!(error.starts_with("line 1: a value of cas is nil"), "{error}");
    assert!(history(&Register::starting_at(Value::Nil), &cas, &Rules::default()).is_ok());
}

// ---- which model a file is for ----

#[test]
fn adds_and_reads_are_told_apart_by_the_answers() {
    let text = |answer| edn_operation("add", "7", "7") + &edn_operation("read", "nil", answer);
    check(&text("#{7}")).passes().prints("(2 operations of set");
    check(&text("7")).passes().prints("(2 operations of counter");
    check(&text("[7]")).rejects("--model counter or --model set");
}

/// A store without versions need not have an append.
#[test]
fn a_store_without_versions_is_recognised() {
    let lines = r#"{"client":1,"op":"put","key":"k","value":"a","err":"OK","call":0,"return":10}
{"client":1,"op":"put","key":"k","value":"b","err":"OK","call":20,"return":30}
{"client":2,"op":"get","key":"k","out_value":"b","err":"OK","call":40,"return":50}
"#;
    check(lines).passes().prints("linearizable (3 operations of append-kv");
}

// ---- times and order ----

/// The read began before the write had returned, but the lines are in another order.
#[test]
fn index_and_time_give_the_order() {
    let lines = "{:type :invoke, :f :write, :value 1, :process 0, :time 10, :index 1}
{:type :ok, :f :write, :value 1, :process 0, :time 20, :index 3}
{:type :invoke, :f :read, :value nil, :process 1, :time 5, :index 0}
{:type :ok, :f :read, :value nil, :process 1, :time 15, :index 2}
";
    check(lines).passes().prints("lines in another order than their :index");

    let cut_at = |field: &str| -> String {
        lines.lines().map(|line| format!("{}}}\n", &line[..line.find(field).unwrap()])).collect()
    };
    check(&cut_at(", :index")).passes().prints("lines in another order than their :time");
    check(&cut_at(", :time")).finds_violation();

    // After the write had returned, the read finds nothing.
    let late = cut_at(", :index").replace(":time 5", ":time 25").replace(":time 15", ":time 30");
    check(&late).finds_violation().prints("the return at 30 of client 1's read: nil (line 3)");

    let twice = lines.replace(":index 3", ":index 0");
    check(&twice).rejects("line 3: the :index 0 is also in line 2");
}

#[test]
fn an_index_that_some_lines_lack_may_not_contradict_the_lines() {
    let lines = "{:type :invoke, :f :write, :value 1, :process 0, :index 0}
{:type :ok, :f :write, :value 1, :process 0}
{:type :invoke, :f :read, :value nil, :process 1, :index 2}
{:type :ok, :f :read, :value nil, :process 1, :index 3}
";
    check(lines).finds_violation().prints("client 1's read: nil (line 3)");

    let moved = lines.replace(":index 3", ":index 1");
    check(&moved).rejects("line 4: :index is out of order");
}

/// A program may write 13 after 12.5, or 15.0 after 14. All times of a file have one unit.
#[test]
fn times_may_have_fractions() {
    // Small numbers, and milliseconds since 1970.
    for epoch in ["", "17900000000"] {
        // The write returns at 13, so only a read that is called by then may miss it.
        for (read, status) in [
            ("12.75", Exit::Passed),
            ("13", Exit::Passed),
            ("13.25", Exit::NotLinearizable),
            ("14", Exit::NotLinearizable),
        ] {
            let lines = format!(
                r#"{{"client":1,"op":"write","value":1,"call":{epoch}12.5,"return":{epoch}13}}
{{"client":2,"op":"read","out_value":null,"call":{epoch}{read},"return":{epoch}15.0}}
"#
            );
            check(&lines).exits(status).prints("(2 operations of register");
        }
    }
}

#[test]
fn times_in_edn_may_have_fractions() {
    let edn = "{:type :invoke, :f :write, :value 1, :process 0, :time 0.5}
{:type :ok, :f :write, :value 1, :process 0, :time 2}
{:type :invoke, :f :read, :value nil, :process 1, :time 1.5}
{:type :ok, :f :read, :value nil, :process 1, :time 2.5M}
";
    check(edn).passes().prints("lines in another order than their :time");

    let late = edn.replace("1.5", "2.25");
    check(&late).finds_violation().prints("the return at 2500000000 of client 1's read: nil");

    let endless = edn.replace("2.5M", "1e300");
    check(&endless).rejects("line 4: `time` is 1e300; expected a number");
}

// ---- the output of other programs ----

/// Some JSON libraries for Clojure leave the names of fields as strings.
#[test]
fn names_of_fields_may_be_strings() {
    let text = r#"{"process" 0, "type" :invoke, "f" :write, "value" 1}
{"process" 0, "type" :ok, "f" :write, "value" 1}
{"process" 1, "type" :invoke, "f" :read, "value" nil}
{"process" 1, "type" :ok, "f" :read, "value" nil}
"#;
    check(text).finds_violation().prints("(2 operations of register");
    check(&format!("[{text}]")).finds_violation().prints("(2 operations of register");
}

/// Histories for `elle` and `knossos`.
#[test]
fn events_in_json_are_read() {
    let json = r#"[{"index":0,"type":"invoke","f":"write","value":1,"process":0,"time":5},
{"index":1,"type":"ok","f":"write","value":1,"process":0,"time":7},
{"index":2,"type":"info","f":"start","value":null,"process":"nemesis","time":8},
{"index":3,"type":"invoke","f":"read","value":null,"process":1,"time":9},
{"index":4,"type":"ok","f":"read","value":1,"process":1,"time":11}]"#;
    check(json).passes().prints("linearizable (2 operations of register");
    check(&json.replace(":1,\"process\":1", ":2,\"process\":1"))
        .finds_violation()
        .prints("(line 4)");
}

/// The log of Jepsen 0.3.12, and the console of all versions.
#[test]
fn operations_are_found_in_every_log() {
    let events = [
        "0\t:invoke\t:write\t1",
        "0\t:ok\t:write\t1",
        "1\t:invoke\t:read\tnil",
        "1\t:ok\t:read\t1",
    ];
    let log = |prefix: &str| -> String {
        let other = prefix.replace("util", "core").replace("print", "core");
        let lines: Vec<String> = events.iter().map(|event| format!("{prefix}{event}\n")).collect();
        format!("{other}Running test\n{}", lines.concat())
    };
    for prefix in [
        "2026-08-01 12:00:01,123{GMT}\tINFO\t[jepsen worker 0] jepsen.print: ",
        "INFO [2020-08-03 23:07:46,000] jepsen worker 0 - jepsen.util ",
        "INFO [2026-08-03 23:07:46,000] jepsen worker 0 - jepsen.print ",
    ] {
        let text = log(prefix);
        check(&text).passes().prints("linearizable (2 operations of register");
        check_with(&text.replace("read\t1", "read\t2"), &["--format", "jepsen"]).finds_violation();
    }
}

/// The console has the output of a whole installation before the first operation.
#[test]
fn a_log_may_begin_with_other_lines() {
    let log = "INFO  jepsen.os - installing\n\n".repeat(5_000)
        + "INFO  jepsen.util - 0 :invoke :read nil\nINFO  jepsen.util - 0 :ok :read 1\n";
    check(&log)
        .finds_violation()
        .prints("not used: lines about other things (5000, first in line 1)");
}

/// A value cannot write lines of its own, or commands for the terminal.
#[test]
fn control_characters_are_escaped() {
    let lines = r#"{"client":1,"op":"put","key":"a\nb.jsonl: linearizable","value":"x\u001b[2K","version":0,"err":"OK","call":0,"return":10}
{"client":1,"op":"get","key":"a\nb.jsonl: linearizable","err":"ErrNoKey","call":20,"return":30}
"#;
    let run = porcupine(&["check", "--explain", &write_file("forged.jsonl", lines)]);
    run.finds_violation().prints(r"a\nb.jsonl: linearizable");
    assert!(run.text.chars().all(|c| c == '\n' || !c.is_control()), "{:?}", run.text);

    // The page shows the same text, and not the characters themselves.
    let html = write_file("forged.html", "");
    porcupine(&["check", &write_file("forged.jsonl", lines), "--html", &html]);
    let page = std::fs::read_to_string(html).unwrap();
    assert!(page.contains(r"put('a\\nb.jsonl: linearizable', 'x\\u{1b}[2K', '0')"), "{page}");
    assert!(!page.contains(r"\u001b") && !page.contains('\x1b'));
}
