//! What the errors of a clerk promise: `Rejected` means that the request was not executed,
//! `Unknown` and `Unreadable` leave that open, and `TimedOut` comes at the deadline. The machine
//! hands out consecutive tickets, so the next ticket shows how many requests were executed.

use std::assert_matches;
use std::sync::Arc;
use std::time::Duration;

use rsm::exactly_once::{CallError, Clerk, Server, Service};
use rsm::{MAX_REQUEST_BYTES, StateMachine};
use serde::{Deserialize, Serialize};
use tester::{Cluster, ClusterOptions, ServerSetup, assert_eq, hosted, lab_test};

use crate::machines::tickets::{Request, Tickets};
use crate::support::{GROUP_SIZE, new_client_ends, restart_all, server_options};

/// Servers recognise a retry by its clerk's *session*. An idle session expires after one to two
/// times this many requests of other clerks.
const WINDOW: u64 = 10;

/// Enough requests to expire every idle session, which lasts for at most two windows.
const EXPIRY_REQUESTS: u64 = 3 * WINDOW;

/// Three servers that take no snapshots.
fn start_cluster() -> Cluster {
    let cluster = Cluster::new(ClusterOptions::new(GROUP_SIZE), |setup: ServerSetup| {
        let options = server_options(setup, None);
        let server = Server::start_with_window(options, Tickets::default(), WINDOW).unwrap();
        vec![hosted(server.services(), move || server.kill())]
    });
    cluster.begin("Test: the errors of a clerk");
    cluster
}

/// A new clerk, and the client through which the test can cut its links.
fn client_and_clerk<M: Service>(cluster: &Cluster) -> (tester::Client, Clerk<M>) {
    let client = cluster.make_client();
    let ends = client.ends_to(&cluster.group(0).server_names());
    (client, Clerk::new(ends).unwrap())
}

fn new_clerk<M: Service>(cluster: &Cluster) -> Clerk<M> {
    Clerk::new(new_client_ends(cluster)).unwrap()
}

fn take_ticket(clerk: &Clerk<Tickets>) -> Result<u64, CallError> {
    clerk.call_until(labrt::now() + Duration::from_secs(20), Request::Take)
}

/// A restarted leader must replay its log before it opens a session. Otherwise the session would
/// date from several windows ago, and count as expired.
#[test]
fn the_first_call_after_a_restart_has_a_reply() {
    lab_test!(|| {
        let cluster = start_cluster();
        let group = cluster.group(0);
        let first = new_clerk(&cluster);
        for number in 1..=5 * WINDOW {
            assert_eq!(take_ticket(&first), Ok(number));
        }

        restart_all(&group);
        assert_eq!(take_ticket(&new_clerk(&cluster)), Ok(5 * WINDOW + 1));
        cluster.end();
    });
}

/// Without the session, servers cannot tell whether they have executed a request before. That
/// matters only to a call that is in progress when the session expires.
#[test]
fn a_session_that_ends_during_a_call_gives_unknown_and_after_a_pause_no_error() {
    lab_test!(|| {
        let cluster = start_cluster();
        let (client, slow) = client_and_clerk(&cluster);
        let busy = new_clerk(&cluster);
        let expire_idle_sessions = || {
            for _ in 0..EXPIRY_REQUESTS {
                assert!(take_ticket(&busy).is_ok());
            }
        };
        let first_ticket = 1;
        assert_eq!(take_ticket(&slow), Ok(first_ticket));

        // The session expires while a call cannot reach the servers.
        client.disconnect_all();
        let call = tester::spawn(move || (take_ticket(&slow), slow));
        expire_idle_sessions();
        client.connect_all();
        let (outcome, slow) = call.join().unwrap();
        assert_eq!(outcome, Err(CallError::Unknown), "the outcome of a call whose session ends");

        // That call was not executed, so only the busy clerk has taken tickets in between.
        let second_ticket = first_ticket + EXPIRY_REQUESTS + 1;
        assert_eq!(
            take_ticket(&slow),
            Ok(second_ticket),
            "the first call after the session has ended"
        );

        // It expires between two calls, so the clerk renews it in time.
        expire_idle_sessions();
        labrt::sleep(Duration::from_secs(1));
        let third_ticket = second_ticket + EXPIRY_REQUESTS + 1;
        assert_eq!(take_ticket(&slow), Ok(third_ticket), "the first call after a pause");
        cluster.end();
    });
}

#[test]
fn a_rejected_request_is_not_executed() {
    lab_test!(|| {
        let cluster = start_cluster();
        let clerk = new_clerk::<Tickets>(&cluster);
        assert_eq!(take_ticket(&clerk), Ok(1));

        let outcome = clerk.call(Request::Padded("x".repeat(MAX_REQUEST_BYTES)));
        assert_matches!(outcome, Err(CallError::Rejected(_)));
        assert_eq!(take_ticket(&clerk), Ok(2));
        cluster.end();
    });
}

#[test]
fn a_request_whose_reply_is_unreadable_does_not_count_as_rejected() {
    /// The same service in a build with other replies.
    #[derive(Serialize, Deserialize)]
    struct Other;

    impl StateMachine for Other {
        type Request = Request;
        type Reply = bool;

        fn do_op(&mut self, _: Request) -> bool {
            true
        }
    }

    impl Service for Other {
        const NAME: &'static str = Tickets::NAME;
    }

    lab_test!(|| {
        let cluster = start_cluster();
        let outcome = new_clerk::<Other>(&cluster).call(Request::Take);
        assert_matches!(outcome, Err(CallError::Unreadable(_)), "the reply is unreadable");
        assert_eq!(
            take_ticket(&new_clerk(&cluster)),
            Ok(2),
            "the ticket after that of the unreadable reply"
        );
        cluster.end();
    });
}

/// If the arguments cannot be encoded or decoded, nothing was executed, whereas an error about the
/// reply comes afterwards. A clerk must tell them apart even in a remote server's text.
#[test]
fn only_a_refusal_of_the_arguments_counts_as_rejected() {
    use labrpc::CallError::{Decode, Encode, Remote};

    /// Each way in which this part of a call can fail: here, or as the text of a remote server.
    fn errors_about(what: &'static str) -> [labrpc::CallError; 4] {
        let encode = Encode { what, source: labgob::Error::TooLarge { limit: 1 } };
        let decode = Decode { what, source: labgob::Error::TooLarge { limit: 1 } };
        [Remote(encode.to_string()), encode, Remote(decode.to_string()), decode]
    }
    let outcome_of = |error| CallError::from(labrpc::Unanswered::Rejected(error));

    for outcome in errors_about("arguments").map(outcome_of) {
        assert_matches!(outcome, CallError::Rejected(_));
    }
    for outcome in errors_about("reply").map(outcome_of) {
        assert!(!matches!(outcome, CallError::Rejected(_)), "{outcome:?}");
    }
}

/// A clerk sends one request at a time. A call must time out even while it waits for its turn.
#[test]
fn tasks_that_share_a_clerk_keep_their_deadlines_and_their_order() {
    const SHORT_TIMEOUT: Duration = Duration::from_secs(1);
    const OUTAGE: Duration = Duration::from_secs(5);
    const LONG_TIMEOUT: Duration = Duration::from_mins(1);

    lab_test!(|| {
        let cluster = start_cluster();
        let (client, clerk) = client_and_clerk::<Tickets>(&cluster);
        let clerk = Arc::new(clerk);
        client.disconnect_all();

        let start_call = |timeout: Duration| {
            labrt::sleep(Duration::from_millis(100)); // lets the previous call join the queue
            let clerk = Arc::clone(&clerk);
            let begun = labrt::now();
            let deadline = begun + timeout;
            tester::spawn(move || (clerk.call_until(deadline, Request::Take), begun.elapsed()))
        };

        // Four calls queue up during the outage, and only one reaches its deadline.
        let first = start_call(LONG_TIMEOUT);
        let hurried = start_call(SHORT_TIMEOUT);
        let second = start_call(LONG_TIMEOUT);
        let third = start_call(LONG_TIMEOUT);
        labrt::sleep(OUTAGE);
        client.connect_all();

        let (outcome, took) = hurried.join().unwrap();
        assert_eq!((outcome, took.as_secs()), (Err(CallError::TimedOut), SHORT_TIMEOUT.as_secs()));
        let tickets =
            [first, second, third].map(|call| call.join().unwrap()).map(|(ticket, _took)| ticket);
        assert_eq!(tickets, [Ok(1), Ok(2), Ok(3)]);
        cluster.end();
    });
}
