//! The commands and snapshots of the minimal service that runs on an explored Raft.

use raft_core::types::Command;

use crate::members;
use crate::server::Entry;

/// The command that clients propose at an index. It contains the index, so that an entry in the
/// wrong position is noticed.
pub(crate) fn command(index: u64) -> Command {
    Command::from(index.to_string().as_str())
}

/// The number that stands for a command in a [`View`](crate::View). A client's command has only a
/// few bytes, which are read as one number.
pub(super) fn command_number(command: &[u8]) -> u32 {
    members::number(command)
        .unwrap_or_else(|| command.iter().fold(0, |number, &byte| (number << 8) | u32::from(byte)))
}

/// A snapshot of the explored service, whose state is all applied entries. Each takes two `u32`.
pub(super) fn encode_snapshot(log: &[Entry]) -> Vec<u8> {
    let numbers = log.iter().flat_map(|entry| [entry.term, entry.command]);
    numbers.flat_map(u32::to_le_bytes).collect()
}

pub(super) fn decode_snapshot(data: &[u8]) -> Vec<Entry> {
    let number = |offset: usize| {
        u32::from_le_bytes(
            data[offset..offset + 4].try_into().expect("a snapshot has whole entries"),
        )
    };
    (0..data.len())
        .step_by(8)
        .map(|offset| Entry { term: number(offset), command: number(offset + 4) })
        .collect()
}
