//! Finds a field that is written but never read, although its type seems to survive a round trip.
//!
//! Suppose that `pin: u8` has `skip_serializing`, and `total: u8` has `skip_deserializing`. Their
//! struct writes one byte and reads one byte, so decoding succeeds, but puts the total into `pin`.
//!
//! The clue is a name that `Serialize` uses and `Deserialize` does not know. A field that was
//! merely renamed has such a name too, but its value varies with the input, whereas a field that is
//! never read has the same value in all *samples*: the made-up values that `check_type` tests.

use std::collections::{BTreeMap, BTreeSet};
use std::iter::zip;

use super::Flaw;
use super::transcript::{Location, StructRecord, Transcript, pair_structs};

/// The evidence from all samples of one type so far.
#[derive(Default)]
pub(super) struct UnreadFields {
    suspects: BTreeMap<Location, Suspect>,
}

/// A field whose name only `Serialize` knows.
#[derive(Default)]
struct Suspect {
    /// The hashes of the values that were read at the field's position.
    inputs: BTreeSet<u64>,
    /// The hashes of the values that the field has written.
    outputs: BTreeSet<u64>,
    /// Whether its struct writes more fields than it reads.
    is_surplus: bool,
}

impl Suspect {
    /// Whether the field always writes the same value, although it has varying input or none.
    fn is_unread(&self) -> bool {
        self.outputs.len() == 1 && (self.is_surplus || self.inputs.len() > 1)
    }
}

impl UnreadFields {
    /// Collects the evidence from a value that seemed to survive its round trip.
    pub(super) fn add_sample(&mut self, read: &Transcript, written: &Transcript) {
        for (read_struct, written_struct) in pair_structs(read, written) {
            self.add_struct(read_struct, written_struct);
        }
    }

    /// Records the input and the output of each field whose name only `Serialize` knows.
    fn add_struct(&mut self, read: &StructRecord, written: &StructRecord) {
        let is_surplus = writes_more_than_it_reads(read, written);
        for (index, name) in written.names.iter().enumerate() {
            if read.names.contains(name) {
                continue;
            }
            let suspect = self.suspects.entry(written.owner.field(name)).or_default();
            if let Some(&Some(input)) = read.value_hashes.get(index) {
                suspect.inputs.insert(input);
            }
            if let Some(output) = written.value_hashes[index] {
                suspect.outputs.insert(output);
            }
            suspect.is_surplus |= is_surplus;
        }
    }

    /// Returns the flaw of the first field that the samples have shown to be unread.
    pub(super) fn find_flaw(&self) -> Option<Flaw> {
        let (&location, _) = self.suspects.iter().find(|(_, suspect)| suspect.is_unread())?;
        Some(Flaw::never_read(location))
    }
}

/// Whether a struct has written more fields than it has read. An unknown field that takes no bytes,
/// such as a `PhantomData`, does no harm and is not counted.
fn writes_more_than_it_reads(read: &StructRecord, written: &StructRecord) -> bool {
    let fields_written = zip(&written.names, &written.value_hashes)
        .filter(|(name, value)| value.is_some() || read.names.contains(name))
        .count();
    fields_written > read.value_hashes.len()
}
