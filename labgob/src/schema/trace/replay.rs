//! *Replays* an encoded value: runs its type's `Deserialize` on the real bytes instead of on
//! made-up answers, so that the requests can be hashed into the value's [witness](super::witness).

use super::Walk;
use super::state::TraceState;
use super::walker::Walker;
use super::witness::WitnessBuilder;
use crate::LIMIT;
use crate::bytes::Source;
use crate::error::{Cause, Result};
use crate::schema::evolution::Version;

/// A replay in progress. The [`Walker`] reports each request to `witness`, and takes the answer
/// from `source`.
pub(super) struct Replay<'de> {
    pub(super) source: Source<'de>,
    pub(super) witness: WitnessBuilder,
    /// How many more elements that take no bytes, such as `()`, the value may contain. Without this
    /// budget, a corrupt length could keep us looping almost forever.
    empty_elements_left: u64,
}

/// How a replay has ended.
pub(super) struct Replayed {
    /// The requests up to the end of the value, or up to the error.
    pub(super) witness: WitnessBuilder,
    /// Whether the type has accepted the value.
    pub(super) result: Result<()>,
}

/// Replays the value in `source`, which is encoded with this `version` of the type.
pub(super) fn replay(
    walk: Walk,
    version: &Version,
    source: Source<'_>,
    witness: WitnessBuilder,
) -> Replayed {
    let mut state = TraceState::new(version.clone());
    state.replay = Some(Replay { source, witness, empty_elements_left: LIMIT as u64 });
    let result = walk(Walker::root(&mut state));
    Replayed { witness: state.replay.expect("a walk keeps its input").witness, result }
}

impl Replay<'_> {
    /// Reads the length of a sequence or a map, and charges it to the budget for empty elements.
    pub(super) fn take_length(&mut self) -> Result<u64> {
        let length: u64 = self.source.take_unsigned()?;

        // We cannot see the size of an element here, but a sequence that claims 10 elements with 3
        // bytes left must have at least 7 empty ones.
        let min_empty_elements = length.saturating_sub(self.source.remaining() as u64);
        self.empty_elements_left =
            self.empty_elements_left.checked_sub(min_empty_elements).ok_or(Cause::OverLimit)?;
        Ok(length)
    }
}
