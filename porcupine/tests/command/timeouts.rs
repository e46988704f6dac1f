//! A client may continue after a call that timed out, which Jepsen marks with `:info` and a JSON
//! line with `"err":"Info"`. That call may still take effect at any later time.
//!
//! [`check`] runs the command on a text, and the methods that follow it are assertions.

use porcupine::formats::{Format, Notes, Records, Rules, history_with_notes};
use porcupine::models::Register;
use porcupine::{Options, Verdict, check_operations};

use crate::support::{check, check_with};

#[test]
fn a_process_keeps_its_lock_after_a_timeout() {
    let text = "1 :invoke :acquire nil\n1 :info :acquire nil\n\
                1 :invoke :release nil\n1 :ok :release nil\n";
    check_with(text, &["--model", "lock"]).passes().prints("linearizable (2 operations");

    let stolen = text.replace("1 :invoke :rel", "2 :invoke :rel").replace("1 :ok", "2 :ok");
    check_with(&stolen, &["--model", "lock"])
        .finds_violation()
        .prints("client 2's release for 2: ok");
}

/// Only the calls after a timeout get the new number. The write thus stays ordered after the read
/// that returned at the instant of its call, so that read cannot have seen it.
#[test]
fn a_client_of_the_library_goes_on_under_a_new_number() {
    let lines = r#"{"client":4,"op":"read","out_value":1,"call":7,"return":8}
{"client":4,"op":"write","value":1,"err":"Info","call":3,"return":6}
{"client":4,"op":"read","out_value":1,"call":2,"return":3}"#;
    let records = Records::read(lines.as_bytes(), Format::JsonLines).unwrap();
    let model = Register::new();
    let mut notes = Notes::default();
    let read = history_with_notes(&model, &records, &Rules::default(), &mut notes).unwrap();
    assert_eq!(Vec::from_iter(read.operations.iter().map(|operation| operation.client)), [5, 4, 4]);
    assert_eq!(notes.client_of(5), 4);

    let report = check_operations(&model, &read.operations, &Options::default()).unwrap();
    assert_eq!(report.verdict(), Verdict::Illegal);
}

#[test]
fn only_a_call_that_ended_may_be_followed_by_another() {
    let lines = r#"{"client":1,"op":"write","value":1,"call":5}
{"client":1,"op":"read","out_value":1,"call":6,"return":9}"#;
    check(lines).rejects("line 2: the client calls while its call of line 1 is open");

    let at_once = lines.replace("\"call\":5", "\"err\":\"Info\",\"call\":6");
    check(&at_once).passes().prints("linearizable (2 operations");
}
