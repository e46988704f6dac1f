//! Clerks that call one server after the other.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use labrpc::servers::{LONGEST_PAUSE, TRY_TIME};
use labrpc::{Answered, Method, NEVER, Network, NoServers, Responder, Server, Servers, Service};
use labrpc::{CallError, ClientEnd, LinkFaults, Refusal, Unanswered};

use crate::{ms, simulated};

struct Ask;

impl Method for Ask {
    const SERVICE: &'static str = "Clerk";
    const METHOD: &'static str = "Ask";
    type Args = u32;
    /// `None` from a server that cannot decide.
    type Reply = Option<u32>;
}

/// Creates servers that decide (`Some(true)`), do not decide (`Some(false)`), or never answer
/// (`None`). Also returns the number of calls to each.
fn servers(network: &Network, kinds: &[Option<bool>]) -> (Servers, Vec<Arc<AtomicU64>>) {
    let (mut ends, mut counts) = (Vec::new(), Vec::new());
    for (i, kind) in kinds.iter().copied().enumerate() {
        let count = Arc::new(AtomicU64::new(0));
        counts.push(Arc::clone(&count));
        let held = labrt::Mutex::new(Vec::<Responder<Ask>>::new());
        let service = Service::new("Clerk").deferred_method::<Ask>(move |number, caller| {
            count.fetch_add(1, Ordering::SeqCst);
            match kind {
                Some(true) => caller.respond(&Some(number)),
                Some(false) => caller.respond(&None),
                None => held.lock().push(caller),
            }
        });
        let name = format!("server {i}");
        network.add_server(name.as_str(), Server::new().add(service));
        let end = network.make_end(format!("end {i}")).unwrap();
        network.connect(format!("end {i}"), name.as_str()).unwrap();
        network.enable(format!("end {i}"), true).unwrap();
        ends.push(end);
    }
    (Servers::new(ends).unwrap(), counts)
}

/// If a server does not decide, the next one is asked. Later calls begin with the server that
/// decided.
#[test]
fn the_server_that_decided_is_asked_first_the_next_time() {
    simulated(|| {
        let network = Network::new();
        let (servers, counts) = servers(&network, &[Some(false), Some(true), Some(false)]);
        let ask = |number| servers.ask_until::<Ask, _>(NEVER, &number, |reply| reply);
        assert_eq!(ask(1), Ok(Answered { answer: 1, first_try: false }));
        assert_eq!(ask(2), Ok(Answered { answer: 2, first_try: true }));
        let counts: Vec<u64> = counts.iter().map(|count| count.load(Ordering::SeqCst)).collect();
        assert_eq!(counts, [1, 2, 0]);
    });
}

/// A clerk waits for a server that never answers for at most [`TRY_TIME`].
#[test]
fn a_server_that_hangs_keeps_nobody() {
    simulated(|| {
        let network = Network::new();
        let (servers, _) = servers(&network, &[None, Some(true)]);
        let begun = labrt::now();
        let answer = servers.ask_until::<Ask, _>(NEVER, &7, |reply| reply);
        assert_eq!(answer, Ok(Answered { answer: 7, first_try: false }));
        assert!(begun.elapsed() < TRY_TIME + ms(100), "{:?}", begun.elapsed());
    });
}

/// If no server decides, the pauses grow. The call ends at its deadline, after a limited number of
/// requests.
#[test]
fn pauses_grow_and_a_deadline_ends_the_call() {
    simulated(|| {
        let network = Network::new();
        let (servers, counts) = servers(&network, &[Some(false), Some(false)]);
        let (begun, timeout) = (labrt::now(), ms(10_000));
        let answer = servers.ask_until::<Ask, _>(begun + timeout, &7, |reply| reply);
        assert_eq!(answer, Err(Unanswered::TimedOut));
        let took = begun.elapsed();
        assert!(took >= timeout && took < timeout + ms(100), "{took:?}");
        let rounds = counts[0].load(Ordering::SeqCst) as u128;
        let least = LONGEST_PAUSE.as_millis() / 2;
        assert!(rounds < timeout.as_millis() / least + 5, "{rounds} rounds in 10 s");
    });
}

/// A request that cannot be encoded or decoded is not repeated.
#[test]
fn a_request_that_nobody_can_read_ends_the_call() {
    struct Other;
    impl Method for Other {
        const SERVICE: &'static str = "Clerk";
        const METHOD: &'static str = "Ask";
        type Args = String;
        type Reply = Option<u32>;
    }
    simulated(|| {
        let network = Network::new();
        let (servers, counts) = servers(&network, &[Some(true), Some(true)]);
        let answer = servers.ask_until::<Other, _>(NEVER, &"seven".to_owned(), |reply| reply);
        let rejected = matches!(answer, Err(Unanswered::Rejected(CallError::Decode { .. })));
        assert!(rejected, "{answer:?}");
        assert_eq!(counts[1].load(Ordering::SeqCst), 0);
        assert_eq!(Servers::new(Vec::new()).err(), Some(NoServers));
    });
}

/// wire delivers the errors of a server as texts.
#[test]
fn a_reply_that_another_process_cannot_encode_ends_the_search() {
    struct Remote;
    impl labrpc::Transport for Remote {
        fn send(&self, _: labrpc::Request, answer: labrpc::Answer) {
            answer
                .give(Err(labrpc::CallError::Remote("cannot encode the reply: too large".into())));
        }
    }
    struct Large;
    impl labrpc::Method for Large {
        const SERVICE: &'static str = "Service";
        const METHOD: &'static str = "Large";
        type Args = ();
        type Reply = ();
    }
    let end = labrpc::ClientEnd::new(std::sync::Arc::new(Remote));
    let deadline = labrt::now() + std::time::Duration::from_secs(5);
    let outcome =
        labrpc::Servers::new(vec![end]).unwrap().ask_until::<Large, _>(deadline, &(), Some);
    assert!(matches!(outcome, Err(labrpc::Unanswered::Rejected(_))), "{outcome:?}");
}

/// Two servers. The first refuses every request as a follower. The second is busy `busy` times,
/// each of which takes it `holds`, and then answers.
fn refusing(network: &Network, busy: u64, holds: Duration) -> Vec<ClientEnd> {
    let left = AtomicU64::new(busy);
    let follower = Service::new("Clerk").deferred_method::<Ask>(|_, caller| {
        caller.refusing(Some(Refusal::NotLeader)).respond(&None);
    });
    let leader = Service::new("Clerk").deferred_method::<Ask>(move |number, caller| {
        if left.load(Ordering::SeqCst) == 0 {
            return caller.respond(&Some(number));
        }
        left.fetch_sub(1, Ordering::SeqCst);
        labrt::after(holds, || caller.refusing(Some(Refusal::Busy)).respond(&None));
    });
    let connect = |(name, service): (&str, Service)| {
        network.add_server(name, Server::new().add(service));
        let end = network.make_end(name).unwrap();
        network.connect(name, name).unwrap();
        network.enable(name, true).unwrap();
        end
    };
    [("follower", follower), ("leader", leader)].map(connect).into()
}

#[test]
fn a_clerk_backs_off_and_stays_with_a_busy_server() {
    simulated(|| {
        let network = Network::new();
        let servers = Servers::new(refusing(&network, 10, ms(0))).unwrap();
        let begun = labrt::now();
        let answer = servers.ask_until::<Ask, _>(NEVER, &7, |reply| reply);
        assert_eq!(answer, Ok(Answered { answer: 7, first_try: true }));
        assert_eq!((network.count("follower"), network.count("leader")), (Ok(1), Ok(11)));
        // Between half and all of 10 + 20 + 40 + 80 + 160 + 5 × 320 ms.
        assert!((ms(955)..ms(1930)).contains(&begun.elapsed()), "{:?}", begun.elapsed());
    });
}

#[test]
fn a_busy_server_gets_no_request_whose_reply_would_be_late() {
    simulated(|| {
        let network = Network::new();
        let servers = Servers::new(refusing(&network, 10, ms(500))).unwrap();
        let (deadline, mut first_try) = (labrt::now() + ms(2900), true);
        let answer = servers.keep_asking::<Ask, _>(deadline, deadline, &mut first_try, &7, |it| it);
        assert_eq!((answer, first_try), (Err(Unanswered::TimedOut), true));
        assert!(labrt::now() >= deadline, "the call has returned early");
        assert_eq!(network.count("leader"), Ok(2));
    });
}

#[test]
fn a_clerk_waits_longer_for_a_server_that_has_been_busy() {
    simulated(|| {
        let (network, calls) = (Network::new(), AtomicU64::new(0));
        let servers = Servers::new(refusing(&network, 0, ms(0))).unwrap();
        let slow = Service::new("Clerk").deferred_method::<Ask>(move |number, caller| {
            if calls.fetch_add(1, Ordering::SeqCst) == 0 {
                return caller.refusing(Some(Refusal::Busy)).respond(&None);
            }
            labrt::after(ms(3000), move || caller.respond(&Some(number)));
        });
        network.add_server("leader", Server::new().add(slow));
        let answer = servers.ask_until::<Ask, _>(labrt::now() + ms(9000), &7, |reply| reply);
        assert_eq!(answer, Ok(Answered { answer: 7, first_try: true }));
    });
}

/// The search uses up part of the first call's time. If the second call began with the next server,
/// it would fail in the same way, and so would all later ones.
#[test]
fn a_call_continues_where_the_deadline_ended_the_search() {
    simulated(|| {
        let network = Network::new();
        network.set_latency(ms(100)..=ms(100));
        let (servers, _) = servers(&network, &[Some(false), Some(true)]);
        let ask = || servers.ask_until::<Ask, _>(labrt::now() + ms(300), &7, |it| it).is_ok();
        assert_eq!([ask(), ask()], [false, true]);
    });
}

/// The other copy may take effect.
#[test]
fn the_refusal_of_a_duplicated_request_promises_nothing() {
    simulated(|| {
        let network = Network::new();
        let follower = refusing(&network, 0, ms(0)).remove(0);
        assert_eq!(follower.attempt::<Ask>(ms(500), &7), (Ok(None), Some(Refusal::NotLeader)));
        let faults = LinkFaults { duplicate: 1.0, ..LinkFaults::default() };
        network.set_link("follower", faults).unwrap();
        assert_eq!(follower.attempt::<Ask>(ms(500), &7), (Ok(None), None));
    });
}

#[test]
fn the_timeout_of_an_attempt_can_be_set() {
    simulated(|| {
        let network = Network::new();
        let servers = servers(&network, &[None, Some(true)]).0.with_timeout(ms(5000));
        let begun = labrt::now();
        let answer = servers.ask_until::<Ask, _>(NEVER, &7, |reply| reply);
        assert_eq!(answer, Ok(Answered { answer: 7, first_try: false }));
        assert!((ms(5000)..ms(5100)).contains(&begun.elapsed()), "{:?}", begun.elapsed());
    });
}
