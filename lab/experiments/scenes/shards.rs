//! The scenes of shards.bugs. The script plays the controller, and moves the shard of `x` from
//! group 1 to group 2.
//!
//! Each scene runs with and without a wrong design, and `harm_if` records whether a client
//! suffered. `say` adds a sentence to its story. `alice.put(1, "a", 0)` asks server 1 to set the
//! key `x` to `a`, provided that it has version 0.

use kvapi::{Error, VersionedStore};
use labrpc::Method;
use shardkv::messages::{FreezeShard, FreezeShardArgs, InstallShard, InstallShardArgs};
use shardkv::{ConfigNum, ShardId};

use crate::person::{KEY, Person};
use crate::raft::check_write;
use crate::stage::{DELAY, LATENCY, Service, Stage, delayed, play};

/// The configuration that moves the shard.
const NUM: ConfigNum = ConfigNum::new(2);

/// Calls a group, and waits as long as an answer takes without a delay.
fn call<M: Method>(controller: &Person, group: usize, args: &M::Args) -> Result<M::Reply, Error> {
    let end = controller.ends(&[group]).remove(0);
    end.call_within::<M>(4 * LATENCY, args).map_err(|_| Error::TimedOut)
}

/// Returns the controller, and the data that it has fetched from group 1.
fn freeze(stage: &Stage) -> (Person, VersionedStore) {
    let controller = Person::new(stage, "controller");
    let mut data = VersionedStore::new();
    let value = controller.call("freeze", |_| {
        let args = FreezeShardArgs { shard: ShardId::of_key(KEY), num: NUM };
        data = call::<FreezeShard>(&controller, 1, &args)?.outcome?;
        Ok(data.get(KEY)?.0)
    });
    controller.say(format!("The controller fetches the shard from G1. It has x = {value}"));
    (controller, data)
}

/// Sends the shard to group 2.
fn install(controller: &Person, data: &VersionedStore) {
    controller.call("install", |_| {
        let args = InstallShardArgs { shard: ShardId::of_key(KEY), num: NUM, data: data.clone() };
        call::<InstallShard>(controller, 2, &args)?.outcome.map(|()| "OK".to_owned())
    });
}

/// If the old group accepts a Put after its shard was copied, the new group lacks that write.
#[test]
fn no_freeze() {
    play(Service::Shards, |stage, alice, bob| {
        alice.put(1, "a", 0);
        let (controller, data) = freeze(stage);
        let answer = alice.put(1, "b", 1);

        install(&controller, &data);
        controller.say("The controller installs its copy at G2, which owns the shard from now on");
        if answer != "OK" {
            alice.put(2, "b", 1); // as her clerk does once it has the new configuration
        }
        check_write(stage, bob, 2, "Alice", "b");
    });
}

/// If a group installs the same shard twice, a delayed request overwrites later writes.
#[test]
fn late_install() {
    play(Service::Shards, |stage, alice, bob| {
        alice.put(1, "a", 0);
        let (controller, data) = freeze(stage);

        let arrival = labrt::now() + DELAY + LATENCY;
        controller.client.set_links(&delayed());
        install(&controller, &data);
        controller.say("The controller sends G2 an Install, which is delayed");

        controller.reconnect();
        install(&controller, &data);
        controller.say("The controller sends it again, and G2 owns the shard from now on");
        alice.put(2, "b", 1);

        labrt::sleep_until(arrival);
        stage.say(2, "The first Install, with x = a, reaches G2");
        check_write(stage, bob, 2, "Alice", "b");
    });
}
