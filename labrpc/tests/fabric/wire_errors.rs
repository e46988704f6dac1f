//! Pins the error messages that clients of earlier releases parse. If this test fails, restore the
//! message: changing the expected text would break those clients.

use labgob::Fingerprint;
use labrpc::CallError::{Decode, Encode, Remote, UnknownMethod, UnknownService};
use labrpc::Failure;

#[test]
fn errors_keep_the_words_that_other_releases_parse() {
    let (found, expected) = (Fingerprint::of::<u16>(), Fingerprint::of::<u8>());
    let wrong_type = labgob::decode::<u8>(&labgob::encode(&1_u16).unwrap()).unwrap_err();
    let wrong_type_text = format!(
        "cannot decode the arguments, use the same types on both sides: \
         byte 0: found a value of another type ({found}), expected u8 ({expected})"
    );
    let source = || labgob::Error::TooLarge { limit: 1 };
    let (service, method) = (|| "Kv".to_owned(), "Get".to_owned());
    let arguments = |known| Failure::Arguments { known };
    for (error, start, failure) in [
        (
            UnknownService { service: service(), known: Vec::new() },
            r#"the server has no service "Kv""#,
            Failure::NoHandler,
        ),
        (
            UnknownMethod { service: service(), method, known: Vec::new() },
            r#"service "Kv" has no method "Get""#,
            Failure::NoHandler,
        ),
        (
            Encode { what: "arguments", source: source() },
            "cannot encode the arguments",
            arguments(None),
        ),
        (
            Decode { what: "arguments", source: wrong_type },
            wrong_type_text.as_str(),
            arguments(Some(expected)),
        ),
        (Encode { what: "reply", source: source() }, "cannot encode the reply", Failure::Reply),
        (Decode { what: "reply", source: source() }, "cannot decode the reply", Failure::Reply),
    ] {
        assert!(error.to_string().starts_with(start), "{error} must start with {start}");
        assert_eq!(Remote(start.to_owned()).failure(), failure, "{start}");
    }
}
