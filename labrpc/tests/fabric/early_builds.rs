//! Calls to and from builds that know only shallow fingerprints.
//!
//! Every encoded value begins with a fingerprint of its type. For a few types, such as [`Ledgers`],
//! releases up to 0.1.4 computed a *shallow* one, which leaves out the map's values. Calls must
//! work in both directions between those releases and this one.

use std::collections::BTreeMap;
use std::sync::Arc;

use labgob::Fingerprint;
use labrpc::{Answer, CallError, Caller, ClientEnd, Method, Request, Server, Service};
use labrt::oneshot;
use serde::{Deserialize, Serialize};

use crate::{in_simulator, ms, on_both_backends};

/// A key that validates its text, as a `Uuid` does. Early releases stopped exploring a type when it
/// rejected their sample value.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(try_from = "String")]
struct Name(String);

impl TryFrom<String> for Name {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Name, &'static str> {
        if text == "anna" { Ok(Name(text)) } else { Err("unknown") }
    }
}

#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
struct Payment {
    amount: u8,
    #[serde(default)]
    fee: u8,
}

/// A type with two fingerprints, because early releases did not get past its key.
type Ledgers = BTreeMap<Name, (Vec<Payment>, Vec<u8>)>;

/// With this fee, the encoded ledgers can be read in only one way.
const PLAIN_FEE: u8 = 0;

/// With this fee, the bytes could also be a payment without a fee, and the list `[0]`.
const AMBIGUOUS_FEE: u8 = 1;

fn ledgers(fee: u8) -> Ledgers {
    BTreeMap::from([(Name("anna".into()), (vec![Payment { amount: 5, fee }], Vec::new()))])
}

struct Echo;

impl Method for Echo {
    const SERVICE: &'static str = "Ledgers";
    const METHOD: &'static str = "Echo";
    type Args = Ledgers;
    type Reply = Ledgers;
}

// ---- calling a server that may be early --------------------------------------------------------

/// Answers as a process of release 0.1.4 does.
struct EarlyServer;

impl labrpc::Transport for EarlyServer {
    fn send(&self, request: Request, answer: Answer) {
        let shallow = Fingerprint::shallow_of::<Ledgers>().unwrap();
        answer.give(match Fingerprint::of_value(&request.args).unwrap() {
            found if found == shallow => Ok(request.args),
            found => Err(CallError::Remote(format!(
                "cannot decode the arguments, use the same types on both sides: byte 0: found a \
                 value of another type ({found}), expected map ({shallow}): a newer build has \
                 written it, or map has lost, moved or changed a part since"
            ))),
        });
    }
}

#[test]
fn every_kind_of_call_reaches_an_early_server() {
    on_both_backends(|| {
        let end = ClientEnd::new(Arc::new(EarlyServer));
        for args in [ledgers(PLAIN_FEE), ledgers(AMBIGUOUS_FEE)] {
            assert_eq!(end.call::<Echo>(&args).as_ref(), Ok(&args));
            assert_eq!(end.call_within::<Echo>(ms(1000), &args).as_ref(), Ok(&args));

            let (sender, reply) = oneshot::channel();
            end.call_then::<Echo>(&args, move |reply| drop(sender.send(reply)));
            assert_eq!(reply.recv().unwrap(), Ok(args));
        }
    });
}

/// Takes 600 ms for each reply, and for each rejection.
struct Distant(ClientEnd);

impl labrpc::Transport for Distant {
    fn send(&self, request: Request, answer: Answer) {
        let end = self.0.clone();
        labrt::after(ms(600), move || end.forward(request, answer));
    }
}

/// The server rejects the first try, so the caller repeats it with the shallow fingerprint. The two
/// tries take 1200 ms together, but the timeout applies to each of them.
#[test]
fn the_second_try_at_an_early_server_has_a_timeout_of_its_own() {
    in_simulator(|| {
        let direct = ClientEnd::new(Arc::new(EarlyServer));
        let end = ClientEnd::new(Arc::new(Distant(direct)));
        assert_eq!(end.call_within::<Echo>(ms(1000), &ledgers(PLAIN_FEE)), Ok(ledgers(PLAIN_FEE)));
        assert_eq!(end.call_within::<Echo>(ms(500), &ledgers(PLAIN_FEE)), Err(CallError::NoReply));
    });
}

/// A server notices a timeout even if the arguments have a shallow fingerprint too.
#[test]
fn a_server_sees_that_a_caller_has_timed_out() {
    in_simulator(|| {
        let group = labrpc::Group::new(1);
        let (sender, callers) = labrt::channel::unbounded();
        let hold = move |_, caller| sender.send(caller).unwrap();
        group.hosts()[0].serve([Service::new("Ledgers").deferred_method::<Echo>(hold)]);

        let reply = group.ends()[0].call_within::<Echo>(ms(100), &ledgers(PLAIN_FEE));
        assert_eq!(reply, Err(CallError::NoReply));
        assert!(!callers.recv().unwrap().is_awaited());
    });
}

// ---- answering a caller that may be early ------------------------------------------------------

/// What a server knows about the release of its caller.
#[derive(PartialEq)]
enum Release {
    Unknown,
    Current,
}

/// A client in another process, as a server sees it. It hands the encoded reply to the test.
struct RemoteCaller {
    release: Release,
    sender: oneshot::Sender<Vec<u8>>,
}

impl Caller for RemoteCaller {
    fn is_awaited(&self) -> bool {
        true
    }

    fn may_be_early_build(&self) -> bool {
        self.release == Release::Unknown
    }

    fn answer(self: Box<Self>, outcome: Result<Vec<u8>, CallError>) {
        drop(self.sender.send(outcome.unwrap()));
    }
}

/// Calls `server` as a client of this `release`, checks the reply, and returns whether it has the
/// shallow fingerprint.
fn gets_shallow_reply(server: &Server, release: Release, fee: u8) -> bool {
    let (sender, reply) = oneshot::channel();
    let args = labgob::encode(&ledgers(fee)).unwrap();
    server.serve("Ledgers", "Echo", args, Box::new(RemoteCaller { release, sender }));

    let reply = reply.recv().unwrap();
    assert_eq!(labgob::decode(&reply), Ok(ledgers(fee)));
    Fingerprint::of_value(&reply) == Fingerprint::shallow_of::<Ledgers>()
}

#[test]
fn a_caller_of_unknown_release_gets_a_shallow_reply_unless_that_is_ambiguous() {
    on_both_backends(|| {
        let plain = Service::new("Ledgers").method::<Echo>(|args| args);
        let deferred = Service::new("Ledgers")
            .deferred_method::<Echo>(|args, responder| responder.respond(&args));
        for server in [plain, deferred].map(|service| Server::new().add(service)) {
            assert!(gets_shallow_reply(&server, Release::Unknown, PLAIN_FEE));
            assert!(!gets_shallow_reply(&server, Release::Unknown, AMBIGUOUS_FEE));
            assert!(!gets_shallow_reply(&server, Release::Current, PLAIN_FEE));
        }
    });
}
