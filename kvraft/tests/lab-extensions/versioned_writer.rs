//! A client for [restarts on the same disks](crate::same_disk), which shardkv's tests share.

use std::assert_matches;

use kvapi::{Clerk, Error, Version};

use crate::same_disk::Client;

/// The only writer of its key. So each of its Puts takes effect, even one that gets `ErrMaybe`, and
/// the next one gets `ErrVersion` only if the service has lost it.
pub fn new_writer(clerk: impl Clerk + Send + 'static, number: usize) -> Client {
    let key = format!("key {number}");
    let mut puts = 0;
    Box::new(move || {
        let result = clerk.put(&key, "value", Version::new(puts));
        assert_matches!(result, Ok(()) | Err(Error::Maybe), "Put {puts} of {key}");
        puts += 1;
    })
}
