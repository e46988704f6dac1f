//! Part 5A: a group other than the first one serves only the shards that it has been given.

use kvapi::{Error, Get, GetReply};
use labrpc::{Answer, Method};
use tester::{Finding, Findings, lab_test, run_time};

use super::stage::{A_WHILE, MOVING, Stage, key, options};

/// A clerk's Get reaches a group that has never had the shard. This happens to a clerk with a stale
/// configuration if a former owner rejoins with empty disks, and `ErrNoKey` would then deny a key
/// that exists. Catches: groups that all start out serving every shard.
#[test]
fn a_new_group_serves_no_other_shards_5a() {
    lab_test!(options(), || {
        let stage = Stage::new("Test (5A): a Get for a shard that a group never had ...");
        let (clerk, key) = (stage.s.kv.make_clerk(), key(MOVING, 0));
        // The RPCs belong to the solution, so the test reuses a request of the solution's clerk.
        let line = stage.s.line_of(&clerk);
        line.count(vec![stage.leader(1)], None);
        let _ = stage.s.kv.get(&clerk, &key);
        let found_at = run_time();
        if let Some(get) = line.calls().into_iter().find(|it| it.request.method == Get::METHOD) {
            let (replied, reply) = labrt::oneshot::channel();
            let answer = Answer::from_fn(move |outcome| _ = replied.send(outcome));
            let other = stage.leader(3);
            clerk.client().end_to(other).forward(get.request, answer);
            let bytes = reply.recv_timeout(A_WHILE).ok().and_then(Result::ok);
            let reply = bytes.and_then(|bytes| labgob::decode::<GetReply>(&bytes).ok());
            if reply.is_some_and(|reply| reply.outcome == Err(Error::NoKey)) {
                let observed = format!(
                    "G3 has never owned shard {MOVING}, but answers Get({key}) with ErrNoKey \
                     instead of ErrWrongGroup; the key exists in G1"
                );
                let finding = Finding::new("a group serves only its own shards", observed)
                    .step(found_at, [get.server], format!("G1 has answered Get({key})"))
                    .step(run_time(), [other], "G3 answers the same request with ErrNoKey")
                    .hint("does any group other than group 1 start out serving shards?");
                Findings::of_run().fail(finding);
            }
        }
        stage.s.finish();
    });
}
