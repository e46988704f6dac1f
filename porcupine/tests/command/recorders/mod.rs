//! Files as recorders, editors and other systems write them. Each has the right verdict, or an
//! error that names the line.
//!
//! [`check`] runs the command on a text, and the methods that follow it are assertions.

mod answers;
mod programs;
mod times;

use crate::support::{check, check_with};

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
