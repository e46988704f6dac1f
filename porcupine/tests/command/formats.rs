//! The command reads every file format, and names the line of whatever is malformed.
//!
//! [`check`] runs the command on a text, and the methods that follow it are assertions. Most tests
//! start from a valid file, and then damage it in one place at a time.
//!
//! Jepsen records two events for an operation: `:invoke`, and then `:ok`, `:fail` (it did not
//! happen) or `:info` (it may have happened). The process `:nemesis` injects faults.

use crate::support::{check, check_with, porcupine, sequential_txt, write_file};

// ---- jepsen.log and history.txt ----

/// A write of 3 times out, but a later compare-and-set shows that it took effect.
const OLD_LOG: &str = "INFO  jepsen.core - Worker 1 starting\n\
    INFO  jepsen.util - 0\t:invoke\t:read\tnil\n\
    INFO  jepsen.util - 1   :invoke :write  3\n\
    INFO  jepsen.util - :nemesis    :info   :start  nil\n\
    INFO  jepsen.util - 0\t:ok\t:read\tnil\n\
    INFO  jepsen.util - 1\t:info\t:write\t:timed-out\n\
    INFO  jepsen.util - 2\t:invoke\t:cas\t[3 4]\n\
    INFO  jepsen.util - 2\t:ok\t:cas\t[3 4]\n";

#[test]
fn old_jepsen_logs_are_read() {
    check(OLD_LOG).passes().prints("linearizable (3 operations of register");
    check(&OLD_LOG.replace("write  3", "write  5")).finds_violation().prints("NOT linearizable");
}

#[test]
fn events_that_do_not_pair_up_are_errors() {
    let stray = OLD_LOG.replace("0\t:ok", "7\t:ok");
    check(&stray).rejects("line 5: process 7 did not invoke anything");

    let twice = OLD_LOG.replace("1   :invoke", "0   :invoke");
    let message = "line 3: process 0 invokes while its operation of line 2 is open";
    check(&twice).rejects(message);

    let other_function = OLD_LOG.replace(":ok\t:read", ":ok\t:write");
    check(&other_function).rejects("line 5: process 0 invoked \"read\", not \"write\"");

    let misspelt = OLD_LOG.replace(":ok\t:read", ":okk\t:read");
    check(&misspelt).rejects("line 5: type \"okk\", did you mean \"ok\"?");
}

#[test]
fn new_jepsen_logs_are_read() {
    let line = |second: u32, rest: &str| {
        format!("2023-04-05 12:00:{second:02},123{{GMT}}\tINFO\t[jepsen worker 0] {rest}\n")
    };
    let log = [
        line(1, "jepsen.core: Running test"),
        line(2, "jepsen.util: 0\t:invoke\t:write\t1"),
        line(3, "jepsen.util: 0\t:ok\t:write\t1"),
        line(4, "jepsen.util: :nemesis\t:info\t:kill\t{\"n1\" :killed}"),
        line(5, "jepsen.util: 1\t:invoke\t:read\tnil"),
        line(6, "jepsen.util: 1\t:ok\t:read\t1"),
    ]
    .concat();
    check(&log).passes().prints("linearizable (2 operations of register");
    check(&log.replace(":read\t1", ":read\t2")).finds_violation().prints("(line 5)");
}

#[test]
fn history_txt_is_read() {
    let txt = "0\t:invoke\t:write\t\"a b\"\n0\t:ok\t:write\t\"a b\"\n\
               1\t:invoke\t:read\tnil\n:nemesis\t:info\t:stop\tnil\n1\t:ok\t:read\t\"a b\"\n";
    check(txt).passes().prints("linearizable (2 operations of register");
    check(&txt.replace(":ok\t:read\t\"a b\"", ":ok\t:read\t\"a\"")).finds_violation();
    check(&txt.replace("1\t:ok", "1\tok")).rejects("line 5: not a type of an event");
}

#[test]
fn an_error_may_span_several_lines() {
    let error = "0\t:invoke\t:write\t4\n0\t:info\t:write\t4\tthe node was sent:\n\n\
                 {:key 1, :value 4}\n\n3 times, and gave no answer\n";
    let followed_by = |rest: &str| check(&format!("{error}{rest}"));
    let read = sequential_txt(&[(1, "read", 4)]);
    followed_by(&read).passes().prints("further lines of errors (2, first in line 4)");
    followed_by(&sequential_txt(&[(1, "read", 5)])).finds_violation();

    // A damaged event is not taken for a part of the error, and the next event ends the error.
    followed_by(&read.replace(":invoke", "invoke")).rejects("line 7:");
    followed_by(&format!("{read}text\n")).rejects("line 9:");
}

#[test]
fn lines_with_more_or_less_than_a_value_are_errors() {
    let text = "0 :invoke :write 1 2\n0 :ok :write 1\n";
    check(text).rejects("line 1: unexpected \"2\" after the value");
    check("0 :invoke :read nil\n0 :ok :read\n").rejects("line 2: missing field `value`");
}

// ---- history.edn ----

/// A write with a concurrent read, and then a compare-and-set.
const EDN: &str = "; a comment
[{:process 0, :type :invoke, :f :write, :value 1, :time 10, :index 0}
 #jepsen.history.Op{:process 1, :type :invoke, :f :read, :value nil, :time 20}
 {:process :nemesis, :type :info, :f :isolate, :value nil, :time 25}
 {:process 0, :type :ok, :f :write, :value 1, :time 30}
 {:process 1, :type :ok, :f :read, :value nil, :time 40}
 {:process 1, :type :invoke, :f :cas, :value [1 2], :time 50}
 {:process 1, :type :ok, :f :cas, :value [1 2], :time 60}]
";

#[test]
fn history_edn_is_read_in_all_its_shapes() {
    check(EDN).passes().prints("linearizable (3 operations of register");

    let list = EDN.replace('[', "(").replace(']', ")").replace("(1 2)", "[1 2]");
    check(&list).passes().prints("linearizable (3 operations");

    let lines = EDN.replace("[{", "{").replace("}]", "}");
    check(&lines).passes().prints("linearizable (3 operations");
}

#[test]
fn a_violation_is_reported_with_the_times_of_the_file() {
    let stale = EDN.replace(":value nil, :time 40", ":value 3, :time 40");
    check(&stale).finds_violation().prints("the return at 40 of client 1's read: 3 (line 3)");
}

#[test]
fn edn_that_ends_too_early_or_too_late_is_an_error() {
    check(&EDN.replace("}]", "}")).rejects("line 9: the file ends without the closing ']'");
    check(&format!("{EDN}\n{{}}")).rejects("line 10: not a history, which has ended");
    check(&EDN.replace("[1 2], :time 60}", "[1 2")).rejects("line 8: ");
}

#[test]
fn a_malformed_edn_event_is_an_error() {
    let with_mistake = |right: &str, wrong: &str| check(&EDN.replace(right, wrong));

    with_mistake(":process 1, :type :invoke, :f :read", ":proces 1, :type :invoke, :f :read")
        .rejects("line 3: unknown field `proces`");
    with_mistake(":type :ok, :f :read", ":type :fial, :f :read")
        .rejects("line 6: type \"fial\", did you mean \"fail\"?");

    let end_of_write = ":f :write, :value 1, :time 30";
    with_mistake(end_of_write, ":f :write, :vlaue 1, :time 30")
        .rejects("line 5: unknown field `vlaue`, did you mean \"value\"?");
    with_mistake(end_of_write, ":value 1, :time 30").rejects("line 5: missing field `f`");
    with_mistake(end_of_write, ":f :write, :f :read, :time 30").rejects("line 5: duplicate field");
}

/// In [`EDN`], the compare-and-set is called in line 7 and returns in line 8.
#[test]
fn a_malformed_cas_is_an_error() {
    let misspelt_call = EDN.replace(":invoke, :f :cas", ":invoke, :f :caz");
    check(&misspelt_call).rejects("line 8: process 1 invoked \"caz\", not \"cas\"");

    let both_misspelt = EDN.replace(":cas", ":caz");
    check_with(&both_misspelt, &["--model", "register"])
        .rejects("line 7: op \"caz\", did you mean \"cas\"?");

    let three_values = EDN.replace("[1 2]", "[1 2 3]");
    check(&three_values).rejects("line 7: the argument of cas is [1 2 3]; expected [old new]");
}

#[test]
fn keys_inside_values_are_independent() {
    let edn = "{:process 0 :type :invoke :f :write :value [:x 1]}
        {:process 1 :type :invoke :f :write :value [:y 2]}
        {:process 0 :type :ok :f :write :value [:x 1]}
        {:process 1 :type :ok :f :write :value [:y 2]}
        {:process 0 :type :invoke :f :read :value [:x nil]}
        {:process 1 :type :invoke :f :cas :value [:y [2 3]]}
        {:process 0 :type :ok :f :read :value [:x 1]}
        {:process 1 :type :ok :f :cas :value [:y [2 3]]}";
    check(edn).passes().prints("linearizable (4 operations of register");

    let wrong_answer = edn.replace(":ok :f :read :value [:x 1]", ":ok :f :read :value [:x 2]");
    check(&wrong_answer).finds_violation().prints(":x: no order up to");

    // Without keys, each pair is one value of a single register. The compare-and-set then expects
    // the value :y, which nobody has written.
    check_with(edn, &["--keys", "field"]).finds_violation();

    let keyless_read = edn.replace(":value [:x nil]", ":value nil");
    check_with(&keyless_read, &["--keys", "inside"]).rejects("line 5: the value nil has no key");
}

/// The key-value logs of the original Porcupine.
#[test]
fn key_value_logs_are_read() {
    let log = "{:process 0, :type :invoke, :f :append, :key \"0\", :value \"a\"}
{:process 0, :type :ok, :f :append, :key \"0\", :value \"a\"}
{:process 1, :type :invoke, :f :get, :key \"0\", :value nil}
{:process 1, :type :ok, :f :get, :key \"0\", :value \"a\"}
{:process 2, :type :invoke, :f :get, :key \"1\", :value nil}
{:process 2, :type :ok, :f :get, :key \"1\", :value \"\"}
";
    check(log).passes().prints("linearizable (3 operations of append-kv");
    check(&log.replace(":value \"\"", ":value \"b\"")).finds_violation().prints("(line 5)");
}

// ---- the meaning of Jepsen's events ----

/// An old `jepsen.log` with these events.
fn log_of(events: &[&str]) -> String {
    events.iter().map(|event| format!("INFO  jepsen.util - {event}\n")).collect()
}

#[test]
fn a_write_that_failed_is_never_read() {
    let ending_with =
        |answer| log_of(&["0 :invoke :write 1", "0 :fail :write 1", "1 :invoke :read nil", answer]);
    check(&ending_with("1 :ok :read nil")).passes().prints("(1 operations");
    check(&ending_with("1 :ok :read 1")).finds_violation();
}

/// In old logs of etcd, `:fail` means that a compare-and-set found a different value.
#[test]
fn a_failed_cas_says_nothing_about_the_value_by_default() {
    let log = log_of(&[
        "0 :invoke :write 1",
        "0 :ok :write 1",
        "1 :invoke :cas [1 2]",
        "1 :fail :cas [1 2]",
        "2 :invoke :read nil",
        "2 :ok :read 1",
    ]);
    check(&log).passes().prints("(2 operations");
    check_with(&log, &["--failed-cas", "differs"]).finds_violation().prints("(3 operations");
}

#[test]
fn a_write_that_timed_out_may_take_effect_after_later_calls_of_its_process() {
    let log = log_of(&[
        "0 :invoke :write 1",
        "0 :info :write :timed-out",
        "0 :invoke :read nil",
        "0 :ok :read nil",
        "0 :invoke :read nil",
        "0 :ok :read 1",
    ]);
    check(&log).passes().prints("(3 operations");
}

#[test]
fn a_register_starts_as_nil_unless_init_says_otherwise() {
    let finds_nil = log_of(&["0 :invoke :cas [nil 1]", "0 :ok :cas [nil 1]"]);
    check(&finds_nil).passes();
    check_with(&finds_nil, &["--init", "0"]).finds_violation();

    let finds_zero = log_of(&["0 :invoke :read nil", "0 :ok :read 0"]);
    check(&finds_zero).finds_violation();
    check_with(&finds_zero, &["--init", "0"]).passes();
}

// ---- JSON lines ----

/// Both stores have the same gets and puts. Only an append shows which store it is.
#[test]
fn a_store_with_appends_is_recognised() {
    let lines = r#"{"client":1,"op":"put","key":"k","value":"a","call":0,"return":10}
{"client":1,"op":"append","key":"k","value":"b","call":20,"return":30}
{"client":2,"op":"get","key":"k","out_value":"ab","call":40,"return":50}
"#;
    check(lines).passes().prints("linearizable (3 operations of append-kv");
    check(&lines.replace("\"ab\"", "\"ba\"")).finds_violation().prints("NOT linearizable");
}

/// Each key is a queue of its own. The enqueue on "b" times out, but a dequeue shows its effect.
#[test]
fn json_lines_have_keys_and_unknown_outcomes() {
    let lines = r#"{"client":1,"op":"enqueue","key":"a","value":1,"call":1,"return":2}
{"client":1,"op":"enqueue","key":"b","value":2,"err":"Info","call":3,"return":4}
{"client":1,"op":"dequeue","key":"b","out_value":2,"call":5,"return":6}
{"client":1,"op":"dequeue","key":"a","out_value":1,"call":7,"return":8}
"#;
    check(lines).passes().prints("linearizable (4 operations of queue");

    let wrong_answer =
        lines.replace("\"key\":\"a\",\"out_value\":1", "\"key\":\"a\",\"out_value\":2");
    check(&wrong_answer).finds_violation().prints("a: no order up to");

    let misspelt = lines.replace("out_value", "out_valeu");
    let message = "line 3: unknown field `out_valeu`, did you mean \"out_value\"?";
    check(&misspelt).rejects(message);
}

// ---- finding the history ----

/// The files that a run of Jepsen or Maelstrom creates.
#[test]
fn a_folder_stands_for_its_history_and_results_are_refused() {
    let folder = rig::temporary_folder().join("store/latest");
    std::fs::create_dir_all(&folder).unwrap();
    let folder = folder.display().to_string();
    let results = "{:perf {:valid? true}, :workload {:valid? true}, :valid? true}";
    write_file("store/latest/results.edn", results);

    // The history may be left over from an earlier run of this test.
    let _ = std::fs::remove_file(format!("{folder}/history.edn"));
    porcupine(&["check", &folder]).rejects("the folder has none of history.edn");

    write_file("store/latest/history.edn", EDN);
    porcupine(&["check", &folder]).passes().prints("linearizable (3 operations");
    porcupine(&["check", &format!("{folder}/results.edn")]).rejects("line 1: these are results");
}

#[test]
fn a_file_of_another_kind_is_an_error() {
    check("Dear all,\n").rejects("line 1: cannot detect the format");

    // A file of a different kind must not count as an empty history.
    check_with("INFO  other - 1 :invoke :read nil\n", &["--format", "log"])
        .rejects("nothing to check");
}
