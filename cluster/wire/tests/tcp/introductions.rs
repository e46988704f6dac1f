//! Servers exchange a handshake before their first call, and each can refuse the other.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;

use wire::{Endpoint, Introduction, Options, Verdict};

use super::{Echo, local_listener, on_both, test_server, wait_for};

/// A handshake that consists of one number. Peers with the same number are accepted, and a server
/// whose number is smaller than its peer's must stop.
#[derive(Clone)]
struct Fact(Arc<AtomicU8>);

impl Fact {
    fn new(fact: u8) -> Fact {
        Fact(Arc::new(fact.into()))
    }

    fn get(&self) -> u8 {
        self.0.load(Ordering::Acquire)
    }
}

impl Introduction for Fact {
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

    fn has_changed(&self) -> bool {
        true
    }
}

/// Starts two servers with these handshakes. `None` stands for an older build that has none.
fn pair(facts: [Option<Fact>; 2]) -> [Endpoint; 2] {
    let listeners = [local_listener(), local_listener()];
    let members: BTreeMap<u32, String> =
        [1, 2].into_iter().zip(listeners.iter().map(|(_, at)| at.to_string())).collect();
    let mut ids = 1..;
    let mut facts = facts.into_iter();
    listeners.map(|(listener, _)| {
        let options = Options::new("test", ids.next().unwrap(), members.clone());
        let endpoint = match facts.next().unwrap() {
            Some(fact) => Endpoint::introduced(options, Arc::new(fact)),
            None => Endpoint::start(options),
        };
        let endpoint = endpoint.unwrap();
        endpoint.serve(test_server());
        endpoint.listen_on(listener).unwrap();
        endpoint
    })
}

fn answers(from: &Endpoint, to: u32) -> bool {
    from.end(to).call::<Echo>(&vec![1]) == Ok(vec![1])
}

#[test]
fn equal_servers_and_older_builds_talk() {
    on_both(|| {
        for facts in [[Some(5), Some(5)], [Some(5), None], [None, Some(5)]] {
            let [one, two] = pair(facts.map(|fact| fact.map(Fact::new)));
            wait_for("an answer from server 2", || answers(&one, 2));
            wait_for("an answer from server 1", || answers(&two, 1));
        }
    });
}

#[test]
fn a_server_that_must_leave_stops_without_a_call() {
    on_both(|| {
        let [old, new] = pair([4, 5].map(|fact| Some(Fact::new(fact))));
        wait_for("server 1 to stop", || old.unfit().is_some());
        assert_eq!(old.unfit().unwrap(), "server 2 is larger");
        assert_eq!(new.unfit(), None);
        assert!(!answers(&old, 2) && !answers(&new, 1));
    });
}

#[test]
fn a_changed_handshake_is_checked_on_the_open_connection() {
    on_both(|| {
        let facts = [5, 5].map(Fact::new);
        let [one, two] = pair(facts.clone().map(Some));
        wait_for("an answer from server 2", || answers(&one, 2));
        facts[0].0.store(4, Ordering::Release);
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
    on_both(|| {
        let began = labrt::now();
        let [(first, one), (second, two), (_third, three), (_fourth, four)] =
            [(); 4].map(|()| local_listener());
        let addresses = [one, two, three, four].map(|address| address.to_string());
        let members =
            |count| (1..).zip(addresses.iter().cloned()).take(count).collect::<BTreeMap<_, _>>();
        let [one, two] = [(1, first), (2, second)].map(|(id, listener)| {
            let options = Options::new("test", id, members(2));
            let endpoint = Endpoint::introduced(options, Arc::new(Fact::new(5))).unwrap();
            endpoint.listen_on(listener).unwrap();
            endpoint
        });
        wait_for("a connection to server 1", || two.peers()[0].connected);
        assert!(!answers(&two, 1), "server 1 has not opened its log yet");
        one.set_members(&members(3));
        one.serve(test_server());
        wait_for("an answer from server 1", || answers(&two, 1));
        assert!(began.elapsed() >= Duration::from_secs(1), "server 3 was not asked");
        one.set_members(&members(4));
        assert!(answers(&two, 1), "adding server 4 must not pause server 1");
    });
}

/// The address in the options is outdated, but the other server advertises its current one.
#[test]
fn a_server_is_found_at_its_advertised_address() {
    on_both(|| {
        struct At(String);
        impl Introduction for At {
            fn facts(&self, _: u32, _: Option<&str>) -> Vec<u8> {
                self.0.clone().into_bytes()
            }
            fn judge(&self, _: u32, facts: &[u8], _: bool) -> Verdict {
                Verdict::Fits { address: Some(String::from_utf8(facts.to_vec()).unwrap()) }
            }
        }
        let [(first, one), (second, two)] = [local_listener(), local_listener()];
        let start = |id, listener, own: String, other: &str| {
            let members = BTreeMap::from([(id, own.clone()), (3 - id, other.to_owned())]);
            let options = Options::new("test", id, members);
            let endpoint = Endpoint::introduced(options, Arc::new(At(own))).unwrap();
            endpoint.serve(test_server());
            endpoint.listen_on(listener).unwrap();
            endpoint
        };
        let one_knows = start(1, first, one.to_string(), "127.0.0.1:1");
        let _two = start(2, second, two.to_string(), &one.to_string());
        wait_for("an answer from server 2", || answers(&one_knows, 2));
    });
}
