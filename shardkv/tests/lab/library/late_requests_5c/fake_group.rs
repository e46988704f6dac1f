//! A stand-in for a shard group, which shows a test the requests that a controller sends.
//!
//! It runs the real state machine, so the controller gets the usual answers and completes its
//! change. Only the replication is left out.

use std::sync::Arc;

use kvapi::{Error, Get, GetReply};
use labrpc::{Method, Service};
use shardkv::group::Machine;
use shardkv::messages::{CopyReply, CopyShard, DeleteShard, FreezeShard, InstallShard, ShardReply};
use shardkv::{ConfigNum, Gid, Groups};
use tester::{ServerName, hosted};

use crate::harness::Fixture;

/// The name of an RPC, and the configuration number that it carried.
pub struct LoggedRequest {
    pub method: &'static str,
    pub num: ConfigNum,
}

/// The requests of controllers that any of the fake groups has received.
pub type RequestLog = Arc<labrt::Mutex<Vec<LoggedRequest>>>;

/// A group of one server without Raft, which logs each request of a controller and executes it.
#[derive(Clone, Default)]
pub struct FakeGroup {
    machine: Arc<labrt::Mutex<Machine>>,
    log: RequestLog,
}

impl FakeGroup {
    /// Starts the server of group `gid`, which appends to `log`.
    pub fn start(fixture: &Fixture, gid: u64, log: &RequestLog) {
        let group = FakeGroup { log: Arc::clone(log), ..FakeGroup::default() };
        fixture.cluster().make_group_start(gid, 1, move |_| vec![hosted([group.service()], || {})]);
    }

    /// The group's number and the name of its server, as a join needs them.
    pub fn entry(gid: u64) -> Groups {
        Groups::from([(Gid::new(gid), vec![ServerName::new(gid, 0).to_string()])])
    }

    /// The RPCs that a controller needs for a change that is not withdrawn.
    fn service(&self) -> Service {
        let service = Service::new(Get::SERVICE);
        let service = self.serve_step::<FreezeShard>(service, |args| args.num);
        let service = self.serve_step::<InstallShard>(service, |args| args.num);
        let service = self.serve_step::<DeleteShard>(service, |args| args.num);

        // A controller uses a Get to check that the group is up. Any final answer will do.
        let service = service.method::<Get>(|_| GetReply { outcome: Err(Error::WrongGroup) });

        let group = self.clone();
        service.method::<CopyShard>(move |args| {
            group.log.lock().push(LoggedRequest { method: CopyShard::METHOD, num: args.num });
            let chunk = group.machine.lock().chunk(&args);
            CopyReply { outcome: chunk.ok_or(Error::WrongLeader) }
        })
    }

    /// Adds the handler of the RPC `M`, whose configuration number `num_of` extracts.
    fn serve_step<M>(&self, service: Service, num_of: fn(&M::Args) -> ConfigNum) -> Service
    where
        M: Method<Reply = ShardReply>,
        M::Args: rsm::typed::Request<Machine, Reply = Result<(), Error>>,
    {
        let group = self.clone();
        service.method::<M>(move |args| {
            group.log.lock().push(LoggedRequest { method: M::METHOD, num: num_of(&args) });
            ShardReply { outcome: rsm::typed::Request::execute(args, &mut group.machine.lock()) }
        })
    }
}
