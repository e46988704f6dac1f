//! The clerk for applications. It sends each request to the group that owns the key's shard.

use kvapi::{Error, Version};
use labrt::Instant;

use crate::Connect;
use crate::controller::ShardController;

/// A clerk of the whole service. Several tasks may share it.
pub struct ShardClerk {
    controller: ShardController,
    connect: Connect,
}

impl ShardClerk {
    /// A clerk that looks configurations up on the server named `store` and reaches all servers
    /// through `connect`.
    pub fn new(connect: Connect, store: &str) -> ShardClerk {
        let controller = ShardController::new(connect.clone(), store);
        ShardClerk { controller, connect }
    }
}

impl kvapi::Clerk for ShardClerk {
    fn get_until(&self, deadline: Instant, key: &str) -> Result<(String, Version), Error> {
        todo!("5A: ask the group that owns ShardId::of_key({key:?}), until one gives an answer")
    }

    fn put_until(
        &self,
        deadline: Instant,
        key: &str,
        value: &str,
        version: Version,
    ) -> Result<(), Error> {
        todo!("5A: as in part 4B; the shard may move between two requests")
    }
}
