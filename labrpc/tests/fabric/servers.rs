//! The retry loop of [`Servers`], which calls one server after the other until one decides the
//! request. The servers here are fakes, and a leader decides by echoing the number that it is sent.

use std::assert_matches;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use labrpc::servers::{LONGEST_PAUSE, TRY_TIME};
use labrpc::transport::{Answer, Request, Transport};
use labrpc::{
    Answered, CallError, ClientEnd, LinkFaults, Method, NEVER, Network, NoServers, Refusal,
    Responder, Server, Servers, Service, Unanswered,
};
use labrt::Instant;

use crate::{enabled_end, in_simulator, ms};

/// An allowance for the latency of messages, on top of the waits that a test expects.
const SLACK: Duration = Duration::from_millis(100);

/// The only method of the fake servers.
struct Ask;

impl Method for Ask {
    const SERVICE: &'static str = "Clerk";
    const METHOD: &'static str = "Ask";
    type Args = u32;
    /// `None` from a server that cannot decide.
    type Reply = Option<u32>;
}

/// How a fake server treats every request.
#[derive(Clone, Copy)]
enum Fake {
    Leader,
    /// It replies `None`, without promising that the request had no effect.
    Follower,
    /// It never replies.
    Hanging,
}

/// Starts these servers. Returns a clerk's list of them, and the number of calls to each.
fn start_fakes(network: &Network, kinds: &[Fake]) -> (Servers, Vec<Arc<AtomicU64>>) {
    let mut ends = Vec::new();
    let mut counts = Vec::new();
    for (index, kind) in kinds.iter().copied().enumerate() {
        let count = Arc::new(AtomicU64::new(0));
        counts.push(Arc::clone(&count));
        let held = labrt::Mutex::new(Vec::<Responder<Ask>>::new());
        let service = Service::new("Clerk").deferred_method::<Ask>(move |number, responder| {
            count.fetch_add(1, Ordering::SeqCst);
            match kind {
                Fake::Leader => responder.respond(&Some(number)),
                Fake::Follower => responder.respond(&None),
                Fake::Hanging => held.lock().push(responder),
            }
        });

        let name = format!("server {index}");
        network.add_server(name.as_str(), Server::new().add(service));
        ends.push(enabled_end(network, &format!("end {index}"), &name));
    }
    (Servers::new(ends).unwrap(), counts)
}

/// Runs the retry loop until a server echoes `number`. The result's `first_try` is false if an
/// earlier attempt may have taken effect too.
fn ask(servers: &Servers, deadline: Instant, number: u32) -> Result<Answered<u32>, Unanswered> {
    servers.ask_until::<Ask, _>(deadline, &number, |reply| reply)
}

// ---- finding the leader ------------------------------------------------------------------------

/// If a server does not decide, the next one is asked. Later calls begin with the server that
/// decided.
#[test]
fn the_server_that_decided_is_asked_first_the_next_time() {
    in_simulator(|| {
        let network = Network::new();
        let (servers, counts) =
            start_fakes(&network, &[Fake::Follower, Fake::Leader, Fake::Follower]);

        assert_eq!(ask(&servers, NEVER, 1), Ok(Answered { answer: 1, first_try: false }));
        assert_eq!(ask(&servers, NEVER, 2), Ok(Answered { answer: 2, first_try: true }));
        let counts: Vec<u64> = counts.iter().map(|count| count.load(Ordering::SeqCst)).collect();
        assert_eq!(counts, [1, 2, 0]);
    });
}

/// A clerk waits for a server that never answers for at most [`TRY_TIME`].
#[test]
fn a_clerk_moves_on_from_a_server_that_hangs() {
    in_simulator(|| {
        let network = Network::new();
        let (servers, _) = start_fakes(&network, &[Fake::Hanging, Fake::Leader]);

        let began = labrt::now();
        let answer = ask(&servers, NEVER, 7);
        assert_eq!(answer, Ok(Answered { answer: 7, first_try: false }));
        assert!(began.elapsed() < TRY_TIME + SLACK, "{:?}", began.elapsed());
    });
}

/// If no server decides, the pauses grow. The call ends at its deadline, after a limited number of
/// requests.
#[test]
fn pauses_grow_and_a_deadline_ends_the_call() {
    in_simulator(|| {
        let network = Network::new();
        let (servers, counts) = start_fakes(&network, &[Fake::Follower, Fake::Follower]);

        let began = labrt::now();
        let timeout = ms(10_000);
        let answer = ask(&servers, began + timeout, 7);
        assert_eq!(answer, Err(Unanswered::TimedOut));
        let took = began.elapsed();
        assert!(took >= timeout && took < timeout + SLACK, "{took:?}");

        // After the first few rounds, each pause lasts at least half of the longest one.
        let rounds = counts[0].load(Ordering::SeqCst) as u128;
        let min_pause_ms = LONGEST_PAUSE.as_millis() / 2;
        assert!(rounds < timeout.as_millis() / min_pause_ms + 5, "{rounds} rounds in 10 s");
    });
}

#[test]
fn the_timeout_of_an_attempt_can_be_set() {
    in_simulator(|| {
        let network = Network::new();
        let (servers, _) = start_fakes(&network, &[Fake::Hanging, Fake::Leader]);
        let timeout = ms(5000);
        let servers = servers.with_timeout(timeout);

        let began = labrt::now();
        let answer = ask(&servers, NEVER, 7);
        assert_eq!(answer, Ok(Answered { answer: 7, first_try: false }));
        assert!((timeout..timeout + SLACK).contains(&began.elapsed()), "{:?}", began.elapsed());
    });
}

/// The search uses up part of the first call's time. If the second call began with the next server,
/// it would fail in the same way, and so would all later ones.
#[test]
fn a_call_continues_where_the_deadline_ended_the_search() {
    in_simulator(|| {
        let network = Network::new();
        network.set_latency(ms(100)..=ms(100));
        let (servers, _) = start_fakes(&network, &[Fake::Follower, Fake::Leader]);

        // A call has time for one round trip of 200 ms, but not for two.
        let is_answered = || ask(&servers, labrt::now() + ms(300), 7).is_ok();
        assert_eq!([is_answered(), is_answered()], [false, true]);
    });
}

// ---- errors that no retry can cure -------------------------------------------------------------

/// A request that cannot be encoded or decoded is not repeated.
#[test]
fn a_request_that_nobody_can_read_ends_the_call() {
    struct AskWithText;
    impl Method for AskWithText {
        const SERVICE: &'static str = "Clerk";
        const METHOD: &'static str = "Ask";
        type Args = String;
        type Reply = Option<u32>;
    }

    in_simulator(|| {
        let network = Network::new();
        let (servers, counts) = start_fakes(&network, &[Fake::Leader, Fake::Leader]);

        let answer = servers.ask_until::<AskWithText, _>(NEVER, &"seven".to_owned(), |reply| reply);
        let rejected = matches!(answer, Err(Unanswered::Rejected(CallError::Decode { .. })));
        assert!(rejected, "{answer:?}");
        assert_eq!(counts[1].load(Ordering::SeqCst), 0);
    });
}

/// The first server may have executed the request, whatever the second one says about its copy.
#[test]
fn a_rejection_after_an_unanswered_attempt_promises_nothing() {
    struct OtherTypes;
    impl Transport for OtherTypes {
        fn send(&self, _: Request, answer: Answer) {
            let source = labgob::Error::TooLarge { limit: 1 };
            answer.give(Err(CallError::Decode { what: "arguments", source }));
        }
    }

    in_simulator(|| {
        let network = Network::new();
        let silent = enabled_end(&network, "end", "absent server");
        let servers = Servers::new(vec![silent, ClientEnd::new(Arc::new(OtherTypes))]).unwrap();

        let Err(Unanswered::Rejected(error)) = ask(&servers, NEVER, 7) else { panic!() };
        assert_eq!(error.failure(), labrpc::Failure::Unknown, "{error}");
        assert!(error.to_string().contains("use the same types"), "{error}");
    });
}

#[test]
fn an_empty_list_of_servers_is_rejected() {
    assert_eq!(Servers::new(Vec::new()).err(), Some(NoServers));
}

/// A server in another process sends its errors as text, which the clerk must still understand.
#[test]
fn a_reply_that_another_process_cannot_encode_ends_the_search() {
    struct Remote;
    impl Transport for Remote {
        fn send(&self, _: Request, answer: Answer) {
            answer.give(Err(CallError::Remote("cannot encode the reply: too large".into())));
        }
    }
    struct Large;
    impl Method for Large {
        const SERVICE: &'static str = "Service";
        const METHOD: &'static str = "Large";
        type Args = ();
        type Reply = ();
    }

    let end = ClientEnd::new(Arc::new(Remote));
    let deadline = labrt::now() + Duration::from_secs(5);
    let outcome = Servers::new(vec![end]).unwrap().ask_until::<Large, _>(deadline, &(), Some);
    assert_matches!(outcome, Err(Unanswered::Rejected(_)));
}

// ---- refusals, which promise that the request had no effect ------------------------------------

/// How often a leader replies that it is busy, and how long each of these replies takes.
#[derive(Clone, Copy)]
struct Busy {
    replies: u64,
    delay: Duration,
}

const NEVER_BUSY: Busy = Busy { replies: 0, delay: Duration::ZERO };

/// Starts two servers, and returns the ends to them. The first refuses every request as a follower.
/// The second is `busy` at first, and then answers.
fn start_follower_and_busy_leader(network: &Network, busy: Busy) -> Vec<ClientEnd> {
    let busy_replies_left = AtomicU64::new(busy.replies);
    let follower = Service::new("Clerk").deferred_method::<Ask>(|_, responder| {
        responder.refusing(Some(Refusal::NotLeader)).respond(&None);
    });
    let leader = Service::new("Clerk").deferred_method::<Ask>(move |number, responder| {
        if busy_replies_left.load(Ordering::SeqCst) == 0 {
            return responder.respond(&Some(number));
        }
        busy_replies_left.fetch_sub(1, Ordering::SeqCst);
        labrt::after(busy.delay, || responder.refusing(Some(Refusal::Busy)).respond(&None));
    });

    network.add_server("follower", Server::new().add(follower));
    network.add_server("leader", Server::new().add(leader));
    vec![enabled_end(network, "follower", "follower"), enabled_end(network, "leader", "leader")]
}

#[test]
fn a_clerk_backs_off_and_stays_with_a_busy_server() {
    in_simulator(|| {
        let network = Network::new();
        let busy = Busy { replies: 10, delay: ms(0) };
        let servers = Servers::new(start_follower_and_busy_leader(&network, busy)).unwrap();

        let began = labrt::now();
        let answer = ask(&servers, NEVER, 7);
        assert_eq!(answer, Ok(Answered { answer: 7, first_try: true }));
        assert_eq!((network.count("follower"), network.count("leader")), (Ok(1), Ok(11)));

        // The limit of the ten pauses doubles up to 320 ms, and each lasts at least half of it. The
        // twelve round trips add less than 20 ms.
        let longest_pauses = ms(10 + 20 + 40 + 80 + 160 + 5 * 320);
        let expected = longest_pauses / 2..longest_pauses + ms(20);
        assert!(expected.contains(&began.elapsed()), "{:?}", began.elapsed());
    });
}

#[test]
fn a_busy_server_gets_no_request_whose_reply_would_be_late() {
    in_simulator(|| {
        let network = Network::new();
        let busy = Busy { replies: 10, delay: ms(500) };
        let servers = Servers::new(start_follower_and_busy_leader(&network, busy)).unwrap();

        // After a refusal that took 500 ms, the clerk expects a reply to take 2 s. That much time
        // is left after the first refusal, but not after the second.
        let deadline = labrt::now() + ms(2900);
        let mut first_try = true;
        let answer =
            servers.keep_asking::<Ask, _>(deadline, deadline, &mut first_try, &7, |reply| reply);
        assert_eq!((answer, first_try), (Err(Unanswered::TimedOut), true));
        assert!(labrt::now() >= deadline, "the call has returned early");
        assert_eq!(network.count("leader"), Ok(2));
    });
}

/// The leader is busy once, and then takes 3 s, which is between one and two [`TRY_TIME`]s.
#[test]
fn a_clerk_waits_longer_for_a_server_that_has_been_busy() {
    in_simulator(|| {
        let network = Network::new();
        let calls = AtomicU64::new(0);
        let servers = Servers::new(start_follower_and_busy_leader(&network, NEVER_BUSY)).unwrap();
        let slow = Service::new("Clerk").deferred_method::<Ask>(move |number, responder| {
            if calls.fetch_add(1, Ordering::SeqCst) == 0 {
                return responder.refusing(Some(Refusal::Busy)).respond(&None);
            }
            labrt::after(ms(3000), move || responder.respond(&Some(number)));
        });
        network.add_server("leader", Server::new().add(slow));

        let answer = ask(&servers, labrt::now() + ms(9000), 7);
        assert_eq!(answer, Ok(Answered { answer: 7, first_try: true }));
    });
}

/// If the network has duplicated a request, the other copy may take effect.
#[test]
fn the_refusal_of_a_duplicated_request_promises_nothing() {
    in_simulator(|| {
        let network = Network::new();
        let follower = start_follower_and_busy_leader(&network, NEVER_BUSY).remove(0);
        assert_eq!(follower.attempt::<Ask>(ms(500), &7), (Ok(None), Some(Refusal::NotLeader)));

        let faults = LinkFaults { duplicate: 1.0, ..LinkFaults::default() };
        network.set_link("follower", faults).unwrap();
        assert_eq!(follower.attempt::<Ask>(ms(500), &7), (Ok(None), None));
    });
}
