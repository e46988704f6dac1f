//! Hides a library's no-op entries from the service.
//!
//! Most libraries add a no-op entry after an election (§8), but the labs' services expect commands
//! at all indexes. So the data of each entry, and of each snapshot, begins with its *number*: its
//! index in a log without no-ops. The service sees only numbers.

/// A command with its number, or a snapshot with the number of its last command.
#[derive(Clone, Copy)]
pub(super) struct Numbered<'a> {
    pub(super) number: u64,
    pub(super) bytes: &'a [u8],
}

impl<'a> Numbered<'a> {
    /// The data that the library gets.
    pub(super) fn encode(self) -> Vec<u8> {
        [&self.number.to_le_bytes()[..], self.bytes].concat()
    }

    /// Returns `None` for a no-op, which has no data.
    pub(super) fn decode(data: &'a [u8]) -> Option<Numbered<'a>> {
        let (number, bytes) = data.split_first_chunk()?;
        Some(Numbered { number: u64::from_le_bytes(*number), bytes })
    }
}
