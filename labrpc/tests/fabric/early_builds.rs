//! Calls to and from builds that know only shallow fingerprints, and errors of other processes.

use std::collections::BTreeMap;
use std::sync::Arc;

use labgob::Fingerprint;
use labrpc::{Answer, CallError, Caller, ClientEnd, Failure, Method, Request, Server, Service};
use labrt::oneshot;
use serde::{Deserialize, Serialize};

use crate::{ms, on_both, simulated};

/// A key that rejects the first made-up value, as a `Uuid` does.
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

type Ledgers = BTreeMap<Name, (Vec<Payment>, Vec<u8>)>;

/// With a fee of 1, the bytes could also be a payment without a fee, and the list `[0]`.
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
    on_both(|| {
        let end = ClientEnd::new(Arc::new(EarlyServer));
        for args in [ledgers(0), ledgers(1)] {
            assert_eq!(end.call::<Echo>(&args).as_ref(), Ok(&args));
            assert_eq!(end.call_within::<Echo>(ms(1000), &args).as_ref(), Ok(&args));
            let (to, reply) = oneshot::channel();
            end.call_then::<Echo>(&args, move |reply| drop(to.send(reply)));
            assert_eq!(reply.recv().unwrap(), Ok(args));
        }
    });
}

struct RemoteCaller {
    may_be_early: bool,
    to: oneshot::Sender<Vec<u8>>,
}

impl Caller for RemoteCaller {
    fn is_awaited(&self) -> bool {
        true
    }

    fn may_be_early_build(&self) -> bool {
        self.may_be_early
    }

    fn answer(self: Box<Self>, outcome: Result<Vec<u8>, CallError>) {
        drop(self.to.send(outcome.unwrap()));
    }
}

#[test]
fn a_caller_of_unknown_release_gets_a_shallow_reply_unless_that_is_ambiguous() {
    on_both(|| {
        let plain = Service::new("Ledgers").method::<Echo>(|args| args);
        let deferred =
            Service::new("Ledgers").deferred_method::<Echo>(|args, to| to.respond(&args));
        for server in [plain, deferred].map(|service| Server::new().add(service)) {
            let is_shallow = |may_be_early, fee| {
                let (to, reply) = oneshot::channel();
                let args = labgob::encode(&ledgers(fee)).unwrap();
                server.serve("Ledgers", "Echo", args, Box::new(RemoteCaller { may_be_early, to }));
                let reply = reply.recv().unwrap();
                assert_eq!(labgob::decode(&reply), Ok(ledgers(fee)));
                Fingerprint::of_value(&reply) == Fingerprint::shallow_of::<Ledgers>()
            };
            assert!(is_shallow(true, 0) && !is_shallow(true, 1) && !is_shallow(false, 0));
        }
    });
}

/// Fails if somebody rewords a message that other processes parse.
#[test]
fn an_error_means_the_same_when_another_process_reports_it() {
    use CallError::{Decode, Encode, Remote, UnknownMethod, UnknownService};
    let other_type = labgob::decode::<u8>(&labgob::encode(&1_u16).unwrap()).unwrap_err();
    let (source, name) = (|| labgob::Error::TooLarge { limit: 1 }, || "Name".to_owned());
    let arguments = |known| Failure::Arguments { known };
    for (error, failure) in [
        (UnknownService { service: name(), known: Vec::new() }, Failure::NoHandler),
        (UnknownMethod { service: name(), method: name(), known: Vec::new() }, Failure::NoHandler),
        (Encode { what: "arguments", source: source() }, arguments(None)),
        (Decode { what: "arguments", source: source() }, arguments(None)),
        (
            Decode { what: "arguments", source: other_type },
            arguments(Some(Fingerprint::of::<u8>())),
        ),
        (Encode { what: "reply", source: source() }, Failure::Reply),
        (Decode { what: "reply", source: source() }, Failure::Reply),
        (CallError::NoReply, Failure::Unknown),
    ] {
        assert_eq!([error.failure(), Remote(error.to_string()).failure()], [failure; 2], "{error}");
    }
}

/// Takes 600 ms for each reply, and for each rejection.
struct Distant(ClientEnd);

impl labrpc::Transport for Distant {
    fn send(&self, request: Request, answer: Answer) {
        let end = self.0.clone();
        labrt::after(ms(600), move || end.forward(request, answer));
    }
}

#[test]
fn the_second_try_at_an_early_server_has_a_timeout_of_its_own() {
    simulated(|| {
        let end = ClientEnd::new(Arc::new(Distant(ClientEnd::new(Arc::new(EarlyServer)))));
        assert_eq!(end.call_within::<Echo>(ms(1000), &ledgers(0)), Ok(ledgers(0)));
        assert_eq!(end.call_within::<Echo>(ms(500), &ledgers(0)), Err(CallError::NoReply));
    });
}

/// Arguments with a shallow fingerprint are no exception.
#[test]
fn a_server_sees_that_a_caller_has_timed_out() {
    simulated(|| {
        let (group, (to, callers)) = (labrpc::Group::new(1), labrt::channel::unbounded());
        let hold = move |_, caller| to.send(caller).unwrap();
        group.hosts()[0].serve([Service::new("Ledgers").deferred_method::<Echo>(hold)]);
        let reply = group.ends()[0].call_within::<Echo>(ms(100), &ledgers(0));
        assert_eq!(reply, Err(CallError::NoReply));
        assert!(!callers.recv().unwrap().is_awaited());
    });
}
