//! Part 5A: a group other than the first one serves only the shards that it has been given.

use kvapi::{Clerk as _, Error, Version};
use shardkv::ShardClerk;
use tester::{Finding, Findings, lab_test, run_time};

use super::stage::{A_WHILE, MOVING, Stage, key, options};
use crate::line::{Line, STORE_SERVER};

/// The maximum number of times that the test makes a call in order to get a reply from the group.
const ATTEMPTS: usize = 10;

/// A clerk's Get and Put reach a group that has never had the shard. This happens to a clerk with a
/// stale configuration if a former owner rejoins with empty disks, and `ErrNoKey` would then deny a
/// key that exists. Catches: groups that all start out serving every shard.
#[test]
fn a_new_group_serves_no_other_shards_5a() {
    lab_test!(options(), || {
        let stage = Stage::new("Test (5A): requests for a shard that a group never had ...");
        let key = key(MOVING, 0);
        stage.write(&stage.s.kv.make_clerk(), &key);
        let written_at = run_time();
        // Each solution defines its own RPCs, so only its own clerk can send them and read the
        // replies. This clerk runs without the witness, which would blame G1 for the diverted
        // requests.
        let line = Line::new(&stage.s.kv.cluster().make_client());
        let clerk = ShardClerk::new(line.connect(), &STORE_SERVER.to_string());
        for method in ["Get", "Put"] {
            let called_at = run_time();
            let answered = (0..ATTEMPTS).find_map(|_| {
                line.divert(stage.leader(3));
                let deadline = labrt::now() + A_WHILE;
                let outcome = match method {
                    "Get" => clerk.get_until(deadline, &key).map(drop),
                    // The key never has this version, so the Put changes nothing in any group.
                    _ => clerk.put_until(deadline, &key, "v", Version::new(1_000_000)),
                };
                Some((line.trail().reply.filter(|it| it.at > called_at)?.server, outcome))
            });
            match answered {
                Some((other, Err(Error::NoKey))) => {
                    let observed = format!(
                        "G3 has never owned shard {MOVING}, but a clerk's {method}({key}) returns \
                         ErrNoKey after a reply from G3; the key was written while G1 owned it"
                    );
                    let finding = Finding::new("a group serves only its own shards", observed)
                        .step(written_at, [stage.leader(1)], format!("a Put has written {key}"))
                        .step(called_at, [other], format!("the test diverts a {method} to G3"))
                        .step(run_time(), [other], format!("the {method} returns ErrNoKey"))
                        .hint(
                            "does any group other than group 1 start out serving shards, or does \
                             the clerk turn ErrWrongGroup into ErrNoKey?",
                        );
                    Findings::of_run().fail(finding);
                }
                Some(_) => {}
                None => tester::skip_check(&format!(
                    "the clerk gets no reply from G3 to a {method} for a shard that G3 never owned"
                )),
            }
        }
        stage.s.finish();
    });
}
