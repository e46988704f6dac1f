//! Servers exchange a handshake before their first call, and each can refuse the other.
//!
//! The application supplies that handshake as an [`Introduction`]: `facts` are the bytes that a
//! server sends about itself, and `judge` decides about those that it receives.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;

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
    fn facts(&self, _: u32, _: Option<&str>) -> Vec<u8> {
        vec![self.get()]
    }

    fn judge(&self, from: u32, facts: &[u8], _: bool) -> Verdict {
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

/// Starts two servers with these handshakes. `None` stands for an older build that has none.
fn start_pair(generations: [Option<Generation>; 2]) -> [Endpoint; 2] {
    let (listener_1, address_1) = local_listener();
    let (listener_2, address_2) = local_listener();
    let members = BTreeMap::from([(1, address_1.to_string()), (2, address_2.to_string())]);

    let start = |id, listener, generation: Option<Generation>| {
        let options = Options::new("test", id, members.clone());
        let endpoint = match generation {
            Some(generation) => Endpoint::introduced(options, Arc::new(generation)),
            None => Endpoint::start(options),
        };
        let endpoint = endpoint.unwrap();
        endpoint.serve(test_server());
        endpoint.listen_on(listener).unwrap();
        endpoint
    };
    let [generation_1, generation_2] = generations;
    [start(1, listener_1, generation_1), start(2, listener_2, generation_2)]
}

#[test]
fn equal_servers_and_older_builds_talk() {
    on_sockets_and_simulated(|| {
        for generations in [[Some(5), Some(5)], [Some(5), None], [None, Some(5)]] {
            let [one, two] =
                start_pair(generations.map(|generation| generation.map(Generation::new)));
            wait_for("an answer from server 2", || is_answered(&one, 2));
            wait_for("an answer from server 1", || is_answered(&two, 1));
        }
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

/// Before it serves its first request, a server waits for a handshake with each member in its log.
/// Members that are added later do not pause it again. The new members in this test accept a
/// connection, but stay silent for a second.
#[test]
fn only_the_initial_members_delay_the_first_request() {
    on_sockets_and_simulated(|| {
        let began = labrt::now();
        let ports = [(); 4].map(|()| local_listener());
        let addresses = ports.each_ref().map(|(_, address)| address.to_string());
        let [first, second, _silent_3, _silent_4] = ports.map(|(listener, _)| listener);

        // Servers 1 and 2 start as the only members, and listen without serving yet.
        let members =
            |count| (1..).zip(addresses.iter().cloned()).take(count).collect::<BTreeMap<_, _>>();
        let [one, two] = [(1, first), (2, second)].map(|(id, listener)| {
            let options = Options::new("test", id, members(2));
            let endpoint = Endpoint::introduced(options, Arc::new(Generation::new(5))).unwrap();
            endpoint.listen_on(listener).unwrap();
            endpoint
        });

        wait_for("a connection to server 1", || two.peers()[0].connected);
        assert!(!is_answered(&two, 1), "server 1 has not opened its log yet");

        // Server 1 finds server 3 in its log, and serves only once the attempt to reach it is over.
        one.set_members(&members(3));
        one.serve(test_server());
        wait_for("an answer from server 1", || is_answered(&two, 1));
        assert!(began.elapsed() >= Duration::from_secs(1), "server 3 was not asked");

        one.set_members(&members(4));
        assert!(is_answered(&two, 1), "adding server 4 must not pause server 1");
    });
}

/// A handshake in which each server tells the other its address.
struct Advertise(String);

impl Introduction for Advertise {
    fn facts(&self, _: u32, _: Option<&str>) -> Vec<u8> {
        self.0.clone().into_bytes()
    }

    fn judge(&self, _: u32, facts: &[u8], _: bool) -> Verdict {
        Verdict::Fits { address: Some(String::from_utf8(facts.to_vec()).unwrap()) }
    }
}

/// The address in the options is outdated, but the other server advertises its current one.
#[test]
fn a_server_is_found_at_its_advertised_address() {
    on_sockets_and_simulated(|| {
        let (first, address_1) = local_listener();
        let (second, address_2) = local_listener();
        let start = |id, listener, own: String, other: &str| {
            let other_id = if id == 1 { 2 } else { 1 };
            let members = BTreeMap::from([(id, own.clone()), (other_id, other.to_owned())]);
            let options = Options::new("test", id, members);
            let endpoint = Endpoint::introduced(options, Arc::new(Advertise(own))).unwrap();
            endpoint.serve(test_server());
            endpoint.listen_on(listener).unwrap();
            endpoint
        };

        let one = start(1, first, address_1.to_string(), "127.0.0.1:1");
        let _two = start(2, second, address_2.to_string(), &address_1.to_string());
        wait_for("an answer from server 2", || is_answered(&one, 2));
    });
}
