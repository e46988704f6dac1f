//! Lab 4's verdict on `ErrMaybe` from a clerk whose Put has an RPC of its own design.
//!
//! The library's clerk sends only the plain Put, so no lab test reaches these cases.

use kvapi::{Error, PutArgs, Version};
use labrpc::{Method, Service};
use tester::{Cluster, ClusterOptions, ServerName, hosted, lab_test};

use crate::harness::call_record::{Protocol, Recorder, Reply};
use crate::harness::checked_clerk::abandoned_call;

/// A Put that also carries the id of its call.
enum NumberedPut {}
impl Method for NumberedPut {
    const SERVICE: &'static str = "KvServer";
    const METHOD: &'static str = "NumberedPut";
    type Args = (u64, PutArgs);
    type Reply = ();
}

/// What becomes of the only request of a call.
#[derive(Clone, Copy, PartialEq)]
enum Fate {
    Lost,
    Answered,
}

/// Whether a call counts as abandoned if it sends one [`NumberedPut`], and returns `ErrMaybe`.
fn is_maybe_blamed(fate: Fate) -> bool {
    let cluster = Cluster::new(ClusterOptions::new(1), |_| {
        vec![hosted([Service::new(NumberedPut::SERVICE).method::<NumberedPut>(drop)], || {})]
    });
    let client = cluster.make_client();
    let protocol = Protocol { read_reply: |_, _| Reply::Unknown, check_open_call: |_| None };
    let servers = vec![client.end_to(ServerName::new(0, 0))];
    let (recorder, ends) = Recorder::new(&client, servers, protocol);
    if fate == Fate::Lost {
        client.disconnect_all();
    }

    let put = PutArgs { key: "k".into(), value: "v".into(), version: Version::ZERO };
    recorder.begin("Put", "k", labrpc::NEVER);
    let reply = ends[0].call::<NumberedPut>(&(1, put.clone()));
    assert_eq!(reply.is_ok(), fate == Fate::Answered);

    let call = recorder.end().unwrap();
    abandoned_call(&call, Some(Error::Maybe), Some(&put)).is_some()
}

/// Otherwise, a clerk without a retry loop would get away with it by adding a field to its Put.
#[test]
fn err_maybe_without_any_answer_is_giving_up() {
    lab_test!(|| assert!(is_maybe_blamed(Fate::Lost)));
}

/// The test cannot read the reply, which may be a rejection.
#[test]
fn err_maybe_after_an_unknown_reply_is_not_giving_up() {
    lab_test!(|| assert!(!is_maybe_blamed(Fate::Answered)));
}
