//! What a server that has stopped still answers, while its connections stay open.

use std::time::Duration;

use kvapi::Error;
use shardkv::group::{Options, ShardServer};
use shardkv::messages::{
    Chunk, CopyArgs, CopyShard, FreezeArgs, FreezeShard, InstallArgs, InstallShard,
};
use tester::lab_test;

use crate::{config, shard};

/// Its machine may hold only a part of a snapshot.
#[test]
fn a_stopped_server_hands_out_no_shard() {
    lab_test!(|| {
        let group = labrpc::Group::new(1);
        let host = &group.hosts()[0];
        let options = Options {
            peers: host.peers(),
            me: 0,
            persister: host.disk(),
            max_raft_state: None,
            tuning: raft::Tuning::default(),
        };
        let server = ShardServer::start(options).unwrap();
        host.serve(server.services());

        let end = &group.ends()[0];
        let install = InstallArgs { shard: shard(), chunk: Chunk::empty(), num: config(1) };
        while end.call::<InstallShard>(&install).unwrap().outcome.is_err() {
            labrt::sleep(Duration::from_millis(100));
        }
        let freeze = FreezeArgs { shard: shard(), num: config(2) };
        assert_eq!(end.call::<FreezeShard>(&freeze).unwrap().outcome, Ok(()));

        let copy = CopyArgs { shard: shard(), num: config(2), number: 0, after: None };
        assert_eq!(end.call::<CopyShard>(&copy).unwrap().outcome, Ok(Chunk::empty()));
        server.kill();
        assert_eq!(end.call::<CopyShard>(&copy).unwrap().outcome, Err(Error::WrongLeader));
    });
}
