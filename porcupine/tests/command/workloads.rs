//! The command understands the variations of usual workloads: deletes, other names for operations,
//! shortened reads, and fencing tokens with gaps.
//!
//! [`check`] runs the command on a text, and the methods that follow it are assertions.
//! [`json_lines`] adds a client and successive times to the fields of some operations.

use crate::support::{check, check_with, json_lines};

#[test]
fn a_store_has_deletes_and_any_values() {
    let put = r#""op":"put","key":"k","value":1"#;
    let cas_to_empty = r#""op":"cas","key":"k","value":[1,""]"#;
    let get_empty = r#""op":"get","key":"k","out_value":"""#;
    let delete = r#""op":"delete","key":"k","out_value":true"#;
    let delete_nothing = r#""op":"delete","key":"k","err":"ErrNoKey""#;
    let get_nothing = r#""op":"get","key":"k","out_value":null"#;

    let legal = json_lines(&[put, cas_to_empty, get_empty, delete, delete_nothing, get_nothing]);
    check(&legal).passes().prints("linearizable (6 operations of kv");

    let lost_delete = json_lines(&[put, cas_to_empty, delete, get_empty]);
    check(&lost_delete).finds_violation().prints("client 1's k: get: \"\" (line 4)");

    let lost_put = json_lines(&[put, get_nothing]);
    check(&lost_put).finds_violation().prints("(2 operations of kv");

    let versioned = json_lines(&[r#""op":"put","key":"k","value":1,"version":3"#, delete]);
    check(&versioned).rejects("expected one without a version");
}

#[test]
fn operations_may_have_other_names() {
    let text = "0 :invoke :write-set 1\n0 :ok :write-set 1\n0 :invoke :peek nil\n0 :ok :peek 2\n";
    check(text).rejects("--rename gives it another name");
    check_with(text, &["--rename", ":write-set=write,peek=read"])
        .finds_violation()
        .prints("client 0's read: 2");
    check_with(text, &["--rename", "peek"]).rejects("write-set=write");

    let set = json_lines(&[r#""op":"set","key":"k","value":"a","version":0"#]);
    check_with(&set, &["--rename", "set=put"]).passes().prints("(1 operations of versioned-kv");
}

#[test]
fn only_a_call_may_leave_out_the_result_of_a_read() {
    let transaction =
        |call: &str, answer: &str| check(&format!("0 :invoke :txn {call}\n0 :ok :txn {answer}\n"));
    let call = "[[:append :y 3] [:r :y]]";
    transaction(call, "[[:append :y 3] [:r :y [3]]]").passes().prints("of list-append");
    transaction(call, call).rejects("with the result of the read");

    // An append always needs its value.
    transaction("[[:append :y]]", "[[:append :y]]").rejects("[function key value]");
}

/// A lease is granted with the token 17, released, and granted again with 23.
#[test]
fn fencing_tokens_may_have_gaps() {
    let text = "1 :invoke :acquire nil\n1 :ok :acquire 17\n\
                1 :invoke :release 17\n1 :ok :release 17\n\
                2 :invoke :acquire nil\n2 :ok :acquire 23\n";
    check(text).passes().prints("linearizable (3 operations of lease-with-gaps");
    check_with(text, &["--model", "lease"]).rejects("the tokens have gaps");

    // Neither model allows a token to decrease.
    for model in ["lease", "lease-with-gaps"] {
        check_with(&text.replace("23", "16"), &["--model", model])
            .finds_violation()
            .prints("NOT linearizable");
    }

    let expired = text.replace("1 :invoke :release 17\n1 :ok :release 17\n", "");
    check(&expired).passes().prints("linearizable (2 operations of lease-with-gaps");

    let stale_renewal = format!("{text}1 :invoke :renew 17\n1 :ok :renew 17\n");
    check(&stale_renewal).finds_violation().prints("client 1's renew 17: ok (line 7)");
}
