//! Makes altered copies of a disk, and finds out why a server refuses to start from them.

use std::sync::Arc;

use labrt::{Persister, Record, Write};
use raft::Error;
use raft::offline::CorruptState;

use crate::support::{ANY_SEED, simulate, start_alone};

/// The reason why a server does not start from this disk. The attempt must not change the disk.
pub fn start_error(persister: &Persister) -> CorruptState {
    let before = (persister.read_raft_state(), persister.stored_snapshot());
    let copy = persister.copy();
    let (error, disk) = simulate(ANY_SEED, move || match start_alone(&copy) {
        Err(Error::Corrupt(error)) => (error, copy),
        other => panic!("the server started: {other:?}"),
    });
    assert_eq!((disk.read_raft_state(), disk.stored_snapshot()), before, "the disk was changed");
    error
}

/// The same disk with other log records.
pub fn with_records(disk: &Persister, records: Vec<Arc<[u8]>>) -> Persister {
    let copy = disk.copy();
    let append = records.into_iter().map(Record::from).collect();
    copy.write(Write { keep_records: Some(0), append, ..Write::default() }).unwrap();
    copy
}

/// The same disk with another header.
pub fn with_header(disk: &Persister, header: Vec<u8>) -> Persister {
    let copy = disk.copy();
    copy.write(Write { header: Some(header), ..Write::default() }).unwrap();
    copy
}

/// A copy of `bytes` in which one `bit` of the byte at `offset` is wrong.
pub fn with_flipped_bit(bytes: &[u8], offset: usize, bit: usize) -> Arc<[u8]> {
    let mut bytes = bytes.to_vec();
    bytes[offset] ^= 1 << bit;
    bytes.into()
}
