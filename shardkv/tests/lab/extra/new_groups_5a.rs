//! Part 5A: a group other than the first one serves only the shards that it has been given.

use kvapi::{Error, Get, GetReply, Put, PutReply};
use labrpc::{Answer, Method};
use tester::{Finding, Findings, lab_test, run_time};

use super::stage::{A_WHILE, MOVING, Stage, key, options};

/// A clerk's Get and Put reach a group that has never had the shard. This happens to a clerk with a
/// stale configuration if a former owner rejoins with empty disks, and `ErrNoKey` would then deny a
/// key that exists. Catches: groups that all start out serving every shard.
#[test]
fn a_new_group_serves_no_other_shards_5a() {
    lab_test!(options(), || {
        let stage = Stage::new("Test (5A): requests for a shard that a group never had ...");
        let (clerk, key) = (stage.s.kv.make_clerk(), key(MOVING, 0));
        // The RPCs belong to the solution, so the test reuses requests of the solution's clerk.
        let line = stage.s.line_of(&clerk);
        line.count(vec![stage.leader(1)], None);
        stage.write(&clerk, &key);
        let found_at = run_time();
        for method in [Get::METHOD, Put::METHOD] {
            let mut calls = line.calls().into_iter();
            let Some(call) = calls.find(|it| it.request.method == method) else { continue };
            let (replied, reply) = labrt::oneshot::channel();
            let answer = Answer::from_fn(move |outcome| _ = replied.send(outcome));
            let other = stage.leader(3);
            clerk.client().end_to(other).forward(call.request, answer);
            let bytes = reply.recv_timeout(A_WHILE).ok().and_then(Result::ok);
            let error = bytes.and_then(|bytes| match method {
                Get::METHOD => labgob::decode::<GetReply>(&bytes).ok()?.outcome.err(),
                _ => labgob::decode::<PutReply>(&bytes).ok()?.outcome.err(),
            });
            if error == Some(Error::NoKey) {
                let observed = format!(
                    "G3 has never owned shard {MOVING}, but answers {method}({key}) with ErrNoKey \
                     instead of ErrWrongGroup; the key exists in G1"
                );
                let finding = Finding::new("a group serves only its own shards", observed)
                    .step(found_at, [call.server], format!("G1 has answered {method}({key})"))
                    .step(run_time(), [other], "G3 answers the same request with ErrNoKey")
                    .hint("does any group other than group 1 start out serving shards?");
                Findings::of_run().fail(finding);
            }
        }
        stage.s.finish();
    });
}
