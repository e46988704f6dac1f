//! Servers exchange a handshake before their first call, and each can refuse the other.
//!
//! The application supplies that handshake as an [`Introduction`]: `facts` are the bytes that a
//! server sends about itself, and `judge` decides about those that it receives.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;

use labrt::net::Listener;
use wire::{Endpoint, Introduction, Options, Verdict};

use super::{is_answered, local_listener, on_sockets_and_simulated, test_server, wait_for};

/// A handshake that consists of one number. Peers with the same number are accepted, and a server
/// whose number is smaller than its peer's must stop.
#[derive(Clone)]
struct Generation(Arc<AtomicU8>);

impl Generation {
    fn new(generation: u8) -> Generation {
        Generation(Arc::new(generation.into()))
    }

    fn set(&self, generation: u8) {
        self.0.store(generation, Ordering::Release);
    }

    fn get(&self) -> u8 {
        self.0.load(Ordering::Acquire)
    }
}

impl Introduction for Generation {
    fn facts(&self, _to: u32, _refusal: Option<&str>) -> Vec<u8> {
        vec![self.get()]
    }

    fn judge(&self, from: u32, facts: &[u8], _is_connected: bool) -> Verdict {
        match facts[0].cmp(&self.get()) {
            std::cmp::Ordering::Equal => Verdict::Fits { address: None },
            std::cmp::Ordering::Less => Verdict::Refused(format!("server {from} is smaller")),
            std::cmp::Ordering::Greater => Verdict::Unfit(format!("server {from} is larger")),
        }
    }

    /// Has the number sent again every second, so that the peer learns of a change.
    fn has_changed(&self) -> bool {
        true
    }
}

/// The members at these addresses, with ids from 1.
fn members_at(addresses: &[SocketAddr]) -> BTreeMap<u32, String> {
    (1..).zip(addresses.iter().map(SocketAddr::to_string)).collect()
}

/// Starts server `id` of a cluster at `addresses`. Without a `handshake`, it expects none.
fn start_server(
    id: u32,
    addresses: &[SocketAddr],
    listener: Listener,
    handshake: Option<impl Introduction + 'static>,
) -> Endpoint {
    let options = Options::new("test", id, members_at(addresses));
    let endpoint = match handshake {
        Some(handshake) => Endpoint::introduced(options, Arc::new(handshake)).unwrap(),
        None => Endpoint::start(options).unwrap(),
    };
    endpoint.serve(test_server());
    endpoint.listen_on(listener).unwrap();
    endpoint
}

/// Starts servers 1 and 2 with these handshakes.
fn start_pair(generations: [Option<Generation>; 2]) -> [Endpoint; 2] {
    let (listener_1, address_1) = local_listener();
    let (listener_2, address_2) = local_listener();
    let addresses = [address_1, address_2];

    let [generation_1, generation_2] = generations;
    let one = start_server(1, &addresses, listener_1, generation_1);
    let two = start_server(2, &addresses, listener_2, generation_2);
    [one, two]
}

#[test]
fn equal_servers_talk() {
    on_sockets_and_simulated(|| {
        for generations in [[Some(5), Some(5)], [None, None]] {
            let [one, two] =
                start_pair(generations.map(|generation| generation.map(Generation::new)));
            wait_for("an answer from server 2", || is_answered(&one, 2));
            wait_for("an answer from server 1", || is_answered(&two, 1));
        }
    });
}

#[test]
fn a_server_without_a_handshake_is_refused() {
    on_sockets_and_simulated(|| {
        let [one, two] = start_pair([Some(Generation::new(5)), None]);
        let is_refused = |problem: &String| problem.contains("no data directory");
        wait_for("the refusal", || one.peers()[0].problem.as_ref().is_some_and(is_refused));
        wait_for("a connection to server 1", || two.peers()[0].connected);
        assert!(!is_answered(&one, 2) && !is_answered(&two, 1));
    });
}

#[test]
fn a_server_that_must_leave_stops_without_a_call() {
    on_sockets_and_simulated(|| {
        let [old, new] = start_pair([4, 5].map(|generation| Some(Generation::new(generation))));
        wait_for("server 1 to stop", || old.unfit().is_some());
        assert_eq!(old.unfit().unwrap(), "server 2 is larger");
        assert_eq!(new.unfit(), None);
        assert!(!is_answered(&old, 2) && !is_answered(&new, 1));
    });
}

#[test]
fn a_changed_handshake_is_checked_on_the_open_connection() {
    on_sockets_and_simulated(|| {
        let generations = [5, 5].map(Generation::new);
        let [one, two] = start_pair(generations.clone().map(Some));
        wait_for("an answer from server 2", || is_answered(&one, 2));

        generations[0].set(4);
        wait_for("server 1 to stop", || one.unfit().is_some());
        assert_eq!(one.unfit().unwrap(), "server 2 is larger");
        assert_eq!((two.unfit(), one.peers()[0].connects), (None, 1));
    });
}

/// Starts a server that answers handshakes but no calls, as a real one does while it reads its log.
fn start_without_serving(id: u32, addresses: &[SocketAddr], listener: Listener) -> Endpoint {
    let options = Options::new("test", id, members_at(addresses));
    let endpoint = Endpoint::introduced(options, Arc::new(Generation::new(5))).unwrap();
    endpoint.listen_on(listener).unwrap();
    endpoint
}

/// Before it serves its first request, a server waits for a handshake with each member in its log.
/// Members that are added later do not pause it again. The new members in this test accept a
/// connection, but stay silent for a second.
#[test]
fn only_the_initial_members_delay_the_first_request() {
    on_sockets_and_simulated(|| {
        let began = labrt::now();
        let (listener_1, address_1) = local_listener();
        let (listener_2, address_2) = local_listener();
        let (_silent_3, address_3) = local_listener();
        let (_silent_4, address_4) = local_listener();

        // Servers 1 and 2 start as the only members.
        let one = start_without_serving(1, &[address_1, address_2], listener_1);
        let two = start_without_serving(2, &[address_1, address_2], listener_2);
        wait_for("a connection to server 1", || two.peers()[0].connected);
        assert!(!is_answered(&two, 1), "server 1 has not opened its log yet");

        // Server 1 finds server 3 in its log, and serves only once the attempt to reach it is over.
        one.set_members(&members_at(&[address_1, address_2, address_3]));
        one.serve(test_server());
        wait_for("an answer from server 1", || is_answered(&two, 1));
        assert!(began.elapsed() >= Duration::from_secs(1), "server 3 was not asked");

        one.set_members(&members_at(&[address_1, address_2, address_3, address_4]));
        assert!(is_answered(&two, 1), "adding server 4 must not pause server 1");
    });
}

/// A handshake in which each server tells the other its address.
struct Advertise(SocketAddr);

impl Introduction for Advertise {
    fn facts(&self, _to: u32, _refusal: Option<&str>) -> Vec<u8> {
        self.0.to_string().into_bytes()
    }

    fn judge(&self, _from: u32, facts: &[u8], _is_connected: bool) -> Verdict {
        Verdict::Fits { address: Some(String::from_utf8(facts.to_vec()).unwrap()) }
    }
}

/// The address in the options is outdated, but the other server advertises its current one.
#[test]
fn a_server_is_found_at_its_advertised_address() {
    on_sockets_and_simulated(|| {
        let (listener_1, address_1) = local_listener();
        let (listener_2, address_2) = local_listener();
        let outdated = "127.0.0.1:1".parse().unwrap();

        let one = start_server(1, &[address_1, outdated], listener_1, Some(Advertise(address_1)));
        let _two = start_server(2, &[address_1, address_2], listener_2, Some(Advertise(address_2)));
        wait_for("an answer from server 2", || is_answered(&one, 2));
    });
}
