//! How the network treats names and types that are wrong or used twice.
//!
//! The first tests call a server that lacks the service or method, or has other types for it. The
//! others use names that are unknown, already taken or deleted.

use std::assert_matches;

use labrpc::{CallError, LinkFaults, Method, Network, NetworkError, Server, Service};

use crate::junk::{Fixture, ParseNumber, RecordNumber, junk_method, record_number};
use crate::on_both_backends;

/// A method of a service that no server has.
struct Elsewhere;
impl Method for Elsewhere {
    const SERVICE: &'static str = "Elsewhere";
    const METHOD: &'static str = "Anything";
    type Args = ();
    type Reply = ();
}

junk_method!(Missing = "Missing": () => ());

/// Although the request fails, it has reached the server and is counted.
#[test]
fn an_unknown_service_is_reported_with_the_known_ones() {
    on_both_backends(|| {
        let fixture = Fixture::new("server");
        let server = Server::new().add(Service::new("Zebra")).add(fixture.junk.service());
        fixture.network.add_server("server", server);

        let error = fixture.end("end").call::<Elsewhere>(&()).unwrap_err();
        let known = vec!["JunkServer".to_owned(), "Zebra".to_owned()];
        assert_eq!(error, CallError::UnknownService { service: "Elsewhere".to_owned(), known });
        assert!(error.to_string().contains(r#"["JunkServer", "Zebra"]"#), "{error}");
        assert_eq!(fixture.network.count("server"), Ok(1));
    });
}

#[test]
fn an_unknown_method_is_reported_with_the_known_ones() {
    on_both_backends(|| {
        let fixture = Fixture::new("server");
        let service = Service::new("JunkServer")
            .method::<RecordNumber>(|number| number.to_string())
            .method::<ParseNumber>(|_| 0);
        fixture.network.add_server("server", Server::new().add(service));

        let error = fixture.end("end").call::<Missing>(&()).unwrap_err();
        let known = vec![ParseNumber::METHOD.to_owned(), RecordNumber::METHOD.to_owned()];
        let expected = CallError::UnknownMethod {
            service: "JunkServer".to_owned(),
            method: "Missing".to_owned(),
            known,
        };
        assert_eq!(error, expected);
    });
}

/// Caller and handler use different types for the arguments or for the reply.
#[test]
fn mismatched_types_fail_to_decode() {
    /// Calls [`RecordNumber`] with a string instead of a number.
    struct OtherArgs;
    impl Method for OtherArgs {
        const SERVICE: &'static str = "JunkServer";
        const METHOD: &'static str = RecordNumber::METHOD;
        type Args = String;
        type Reply = String;
    }

    /// Expects a list from [`RecordNumber`] instead of a string.
    struct OtherReply;
    impl Method for OtherReply {
        const SERVICE: &'static str = "JunkServer";
        const METHOD: &'static str = RecordNumber::METHOD;
        type Args = i32;
        type Reply = Vec<u64>;
    }

    on_both_backends(|| {
        let fixture = Fixture::new("server");
        let end = fixture.end("end");

        let error = end.call::<OtherArgs>(&"1".into()).unwrap_err();
        assert_matches!(error, CallError::Decode { what: "arguments", .. });
        assert_eq!(fixture.junk.recorded_numbers(), [], "nothing has run");

        let error = end.call::<OtherReply>(&1).unwrap_err();
        assert_matches!(error, CallError::Decode { what: "reply", .. });
    });
}

#[test]
fn a_service_or_method_replaces_an_earlier_one_of_its_name() {
    on_both_backends(|| {
        let fixture = Fixture::new("server");
        let old = Service::new("JunkServer").method::<ParseNumber>(|_| 1);
        let new = Service::new("JunkServer")
            .method::<RecordNumber>(|_| "first".into())
            .method::<RecordNumber>(|_| "second".into());
        fixture.network.add_server("server", Server::new().add(old).add(new));

        let end = fixture.end("end");
        assert_eq!(record_number(&end, 1).unwrap(), "second");
        assert!(end.call::<ParseNumber>(&String::new()).is_err());
    });
}

#[test]
fn the_name_of_an_end_is_taken_until_it_is_deleted() {
    on_both_backends(|| {
        let network = Network::new();
        let _end = network.make_end("end").unwrap();
        assert_eq!(network.make_end("end").unwrap_err(), NetworkError::NameTaken("end".into()));

        network.delete_end("end").unwrap();
        assert!(network.make_end("end").is_ok());
    });
}

#[test]
fn an_unknown_end_cannot_be_changed() {
    on_both_backends(|| {
        let network = Network::new();
        let unknown = NetworkError::UnknownEnd(7.into());
        assert_eq!(network.delete_end(7), Err(unknown.clone()));
        assert_eq!(network.connect(7, "server"), Err(unknown.clone()));
        assert_eq!(network.enable(7, true), Err(unknown.clone()));
        assert_eq!(network.set_link(7, LinkFaults::default()), Err(unknown));
    });
}

#[test]
fn only_a_registered_server_has_a_count() {
    on_both_backends(|| {
        let network = Network::new();
        let _end = network.make_end("end").unwrap();
        let unknown = NetworkError::UnknownServer("server".into());
        assert_eq!(network.count("server"), Err(unknown.clone()));
        network.delete_server("server");

        // The name is known, but there is no such server.
        network.connect("end", "server").unwrap();
        assert_eq!(network.count("server"), Err(unknown.clone()));

        network.add_server("server", Server::new());
        assert_eq!(network.count("server"), Ok(0));

        // Deleting a server twice is harmless.
        network.delete_server("server");
        network.delete_server("server");
        assert_eq!(network.count("server"), Err(unknown));
    });
}

#[test]
fn a_number_and_its_digits_are_different_names() {
    on_both_backends(|| {
        let network = Network::new();
        assert!(network.make_end(1).is_ok());
        assert!(network.make_end("1").is_ok());
    });
}

/// An old handle does not work again when a new end gets its name.
#[test]
fn a_deleted_end_stays_dead() {
    on_both_backends(|| {
        let fixture = Fixture::new("server");
        let old = fixture.end("end");
        fixture.network.delete_end("end").unwrap();
        let new = fixture.end("end");

        assert_eq!(record_number(&old, 1), Err(CallError::NoReply));
        assert!(record_number(&new, 2).is_ok());
    });
}
