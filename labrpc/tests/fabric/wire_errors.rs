//! Pins the error messages that the last release's clients parse. If this test fails, restore the
//! message: changing the expected text would break those clients.

use labgob::Fingerprint;
use labrpc::CallError::{Decode, Encode, Remote, ServersOnly, UnknownMethod, UnknownService};
use labrpc::{CallError, Failure};

/// For errors whose cause no client looks at.
const ANY_CAUSE: labgob::Error = labgob::Error::TooLarge { limit: 1 };

/// Checks that `error` begins with the text `start`, and that a client reads it as `failure`.
#[track_caller]
fn check(error: &CallError, start: &str, failure: Failure) {
    assert!(error.to_string().starts_with(start), "{error} must start with {start}");
    assert_eq!(Remote(start.to_owned()).failure(), failure, "{start}");
}

#[test]
fn a_missing_handler_keeps_its_words() {
    let no_service = UnknownService { service: "Kv".to_owned(), known: Vec::new() };
    check(&no_service, r#"the server has no service "Kv""#, Failure::NoHandler);

    let no_method =
        UnknownMethod { service: "Kv".to_owned(), method: "Get".to_owned(), known: Vec::new() };
    check(&no_method, r#"service "Kv" has no method "Get""#, Failure::NoHandler);
}

#[test]
fn unencodable_arguments_keep_their_words() {
    let error = Encode { what: "arguments", source: ANY_CAUSE };
    check(&error, "cannot encode the arguments", Failure::Arguments { known: None });
}

/// Clients also parse the fingerprint that the server expects, in order to retry with that type.
#[test]
fn arguments_of_another_type_keep_their_words() {
    let found = Fingerprint::of::<u16>();
    let expected = Fingerprint::of::<u8>();
    let source = labgob::decode::<u8>(&labgob::encode(&1_u16).unwrap()).unwrap_err();
    let start = format!(
        "cannot decode the arguments, use the same types on both sides: \
         byte 0: found a value of another type ({found}), expected u8 ({expected})"
    );

    let error = Decode { what: "arguments", source };
    check(&error, &start, Failure::Arguments { known: Some(expected) });
}

#[test]
fn an_unusable_reply_keeps_its_words() {
    check(&Encode { what: "reply", source: ANY_CAUSE }, "cannot encode the reply", Failure::Reply);
    check(&Decode { what: "reply", source: ANY_CAUSE }, "cannot decode the reply", Failure::Reply);

    let start = "cannot encode the reply for an older client, although the handler has run: ";
    check(&CallError::OlderClient { reason: "why".to_owned() }, start, Failure::Reply);
}

/// Checks that `error` counts as `failure`, both as it is and after it has travelled as text.
#[track_caller]
fn check_local_and_remote(error: &CallError, failure: Failure) {
    assert_eq!(error.failure(), failure, "{error}");
    assert_eq!(Remote(error.to_string()).failure(), failure, "{error}");
}

#[test]
fn an_error_means_the_same_when_another_process_reports_it() {
    let name = || "Name".to_owned();
    let no_service = UnknownService { service: name(), known: Vec::new() };
    let no_method = UnknownMethod { service: name(), method: name(), known: Vec::new() };
    check_local_and_remote(&no_service, Failure::NoHandler);
    check_local_and_remote(&no_method, Failure::NoHandler);
    check_local_and_remote(&ServersOnly { service: "Name", method: "Name" }, Failure::NoHandler);

    let bad_arguments = Failure::Arguments { known: None };
    check_local_and_remote(&Encode { what: "arguments", source: ANY_CAUSE }, bad_arguments);
    check_local_and_remote(&Decode { what: "arguments", source: ANY_CAUSE }, bad_arguments);

    let wrong_type = labgob::decode::<u8>(&labgob::encode(&1_u16).unwrap()).unwrap_err();
    let expects_u8 = Failure::Arguments { known: Some(Fingerprint::of::<u8>()) };
    check_local_and_remote(&Decode { what: "arguments", source: wrong_type }, expects_u8);

    check_local_and_remote(&Encode { what: "reply", source: ANY_CAUSE }, Failure::Reply);
    check_local_and_remote(&Decode { what: "reply", source: ANY_CAUSE }, Failure::Reply);
    check_local_and_remote(&CallError::NoReply, Failure::Unknown);
}
