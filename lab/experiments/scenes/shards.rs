//! Scenes for the mistakes in `../shards.bugs`. Each moves the shard of the key `x` as a controller
//! would: it freezes the shard at the old group, and installs a copy at the new one.
//!
//! A *scene* is a script that runs once with the correct code and once with a wrong design, so it
//! asserts nothing. Instead, `say` adds a sentence to its story, and a final check records whether
//! a client has suffered. `alice.put(group, "a", 0)` sets `x` to `a` if it has version 0.

use kvapi::{Error, VersionedStore};
use labrpc::Method;
use shardkv::messages::{FreezeShard, FreezeShardArgs, InstallShard, InstallShardArgs};
use shardkv::{ConfigNum, ShardId};

use crate::faults::delayed;
use crate::person::{KEY, Person};
use crate::raft::check_for_lost_write;
use crate::stage::{DELAY, LATENCY, Service, play};

// The story calls these groups G1 and G2.
const OLD_GROUP: usize = 1;
const NEW_GROUP: usize = 2;

/// The configuration that moves the shard.
const NEW_CONFIG: ConfigNum = ConfigNum::new(2);

/// Calls a group, and waits as long as an answer takes without a delay.
fn call<M: Method>(controller: &Person, group: usize, args: &M::Args) -> Result<M::Reply, Error> {
    let end = controller.ends(&[group]).remove(0);
    end.call_within::<M>(4 * LATENCY, args).map_err(|_| Error::TimedOut)
}

/// Asks the old group to freeze the shard, and returns the shard's data.
fn freeze(controller: &Person) -> VersionedStore {
    // `Person::call` returns only the text for the story, so the data is passed out separately.
    let mut data = VersionedStore::new();
    let value = controller.call("freeze", |_| {
        let args = FreezeShardArgs { shard: ShardId::of_key(KEY), num: NEW_CONFIG };
        data = call::<FreezeShard>(controller, OLD_GROUP, &args)?.outcome?;
        let (value, _version) = data.get(KEY)?;
        Ok(value)
    });
    controller.say(format!("The controller fetches the shard from G1. It has x = {value}"));
    data
}

/// Sends the shard to the new group.
fn install(controller: &Person, data: &VersionedStore) {
    controller.call("install", |_| {
        let args =
            InstallShardArgs { shard: ShardId::of_key(KEY), num: NEW_CONFIG, data: data.clone() };
        call::<InstallShard>(controller, NEW_GROUP, &args)?.outcome.map(|()| "OK".to_owned())
    });
}

/// If the old group accepts a Put after its shard was copied, the new group lacks that write.
#[test]
fn no_freeze() {
    play(Service::Shards, |stage, alice, bob| {
        alice.put(OLD_GROUP, "a", 0);
        let controller = Person::new(stage, "controller");
        let data = freeze(&controller);
        let answer = alice.put(OLD_GROUP, "b", 1);

        install(&controller, &data);
        controller.say("The controller installs its copy at G2, which owns the shard from now on");
        if answer != "OK" {
            alice.put(NEW_GROUP, "b", 1); // as her clerk does once it has the new configuration
        }
        check_for_lost_write(stage, bob, NEW_GROUP, "Alice", "b");
    });
}

/// If a group installs the same shard twice, a delayed request overwrites later writes.
#[test]
fn late_install() {
    play(Service::Shards, |stage, alice, bob| {
        alice.put(OLD_GROUP, "a", 0);
        let controller = Person::new(stage, "controller");
        let data = freeze(&controller);

        let arrival = labrt::now() + DELAY + LATENCY;
        controller.client.set_links(&delayed());
        install(&controller, &data);
        controller.say("The controller sends G2 an Install, which is delayed");

        controller.reconnect();
        install(&controller, &data);
        controller.say("The controller sends it again, and G2 owns the shard from now on");
        alice.put(NEW_GROUP, "b", 1);

        labrt::sleep_until(arrival);
        stage.say(NEW_GROUP, "The first Install, with x = a, reaches G2");
        check_for_lost_write(stage, bob, NEW_GROUP, "Alice", "b");
    });
}
