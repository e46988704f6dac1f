//! The handlers.

use kvapi::{Error, Get, GetReply, Put, PutReply};
use labrpc::{Method, Service};

use super::machine::{Machine, Reply, Request};
use crate::replica::Replica;

pub use rsm::Options;

pub type KvServer = Replica<Machine>;

impl Replica<Machine> {
    pub fn start(options: Options) -> Result<KvServer, rsm::Error> {
        Replica::launch(options, Machine::default())
    }

    pub fn services(&self) -> [Service; 2] {
        let reader = self.clone();
        let writer = self.clone();
        let service = Service::new(Get::SERVICE)
            .method::<Get>(move |args| GetReply { outcome: reader.run(Request::Get(args.key)) })
            .method::<Put>(move |args| PutReply {
                outcome: writer.run(Request::Put(args)).map(drop),
            });
        self.rsm().services(service)
    }

    fn run(&self, request: Request) -> Reply {
        self.rsm().submit(request).unwrap_or(Err(Error::WrongLeader))
    }
}
