//! A run as one self-contained page.
//!
//! Servers and clerks are lanes over virtual time. Lanes show roles and terms, saves, snapshots and
//! crashes. Arrows between lanes are messages, from sending to arrival or loss. Bars are operations
//! of clerks; operations that contradict each other are marked. Strips show the owner of each
//! shard. The page opens at the failure, with the groups that are involved in it. It needs no
//! network and no server; the key `?` lists its commands.
//!
//! ```text
//!   trace.jsonl ──▶ data.rs: calls, samples of states, marks, lines ──▶ JSON in page.html
//!   annotations, histories, the failure ─────┘        (bounded: what lies around the failure)
//! ```

mod data;

pub use data::clues::{in_vain, last_message, longest_wait};
use events::Record;

use crate::Run;

const PAGE: &str = include_str!("page.html");
/// The text in the page that the data replaces.
const PLACE: &str = "/*DATA*/null";

/// The approximate limit for the data of a page, in bytes.
pub const LIMIT: usize = 6_000_000;

/// The data of a page, as JSON: see [`page`].
pub fn data(run: &Run, records: impl Iterator<Item = Record>, cut: u64, limit: usize) -> String {
    data::json(run, records, cut, limit)
}

/// Renders a run from its events, of which the first `cut` are missing.
///
/// If the run is long, the page shows the part around its focus (or its end) that fits into about
/// `limit` bytes, and states what is left out.
pub fn page(run: &Run, records: impl Iterator<Item = Record>, cut: u64, limit: usize) -> String {
    let data = data::json(run, records, cut, limit);
    let (before, after) = PAGE.split_once(PLACE).expect("the page has a place for its data");
    [before, &data, after].concat()
}

const PLAY: &str = include_str!("play.js");

/// The page of `lab play`: that of a run with this [`data`], and tools that change its faults.
/// `start` is the JSON that the tools need: see `play.js`.
pub fn playground(data: &str, start: &str) -> String {
    let start = start.replace('<', "\\u003c");
    let script = format!("<script>\nconst START = {start};\n{PLAY}</script>\n</body>");
    PAGE.replace(PLACE, data).replace("</body>", &script)
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_page_has_one_place_for_its_data() {
        assert_eq!(super::PAGE.matches(super::PLACE).count(), 1);
    }
}
