//! Turns the stored annotations of a run into typed [`Note`]s.
//!
//! The files of all releases keep the row of an annotation and the victim of a fault as display
//! text. This is the only module that parses that text:
//!
//! ```text
//! tag "$ Failure 2"                              ──▶  Row::GroupFaults(Some(2))
//! text "mute the leader of G1", details "[2]"    ──▶  "mute G1.S2 (leader when this began)"
//! ```

use crate::annotation::{Annotation, Kind, NEMESIS_ROW};
use crate::time::Nanos;

/// The tags of the tester's own rows begin with this.
const TESTER_PREFIX: &str = "$ ";
/// The tag of the row with the faults of group 0. Other groups add a space and their number.
const GROUP_FAULTS_TAG: &str = "$ Failure";

/// A fault, a check or a remark of the test, which the page shows in a row above the lanes.
pub(crate) struct Note {
    pub(crate) row: Row,
    pub(crate) kind: Kind,
    pub(crate) start: Nanos,
    /// `None` for a point in time, and for a fault that lasts until the end of the run.
    pub(crate) end: Option<Nanos>,
    pub(crate) text: String,
    pub(crate) details: String,
}

/// The row of a [`Note`], which also tells where it comes from.
#[derive(PartialEq)]
pub(crate) enum Row {
    /// The faults of a fault schedule.
    Nemesis,
    /// The partitions and crashes of a group, with its number unless that is 0.
    GroupFaults(Option<u64>),
    /// Conditions of the network and its links.
    Network,
    /// Broken rules that checks have recorded.
    Findings,
    /// Any other row of the tester or of a user, with its tag.
    Other(String),
}

impl Note {
    /// A note without details and without an end.
    pub(crate) fn new(row: Row, kind: Kind, start: Nanos, text: String) -> Note {
        Note { row, kind, start, end: None, text, details: String::new() }
    }

    /// Interprets a stored annotation.
    pub(crate) fn parse(annotation: &Annotation) -> Note {
        let row = Row::parse(&annotation.tag);
        let text = match row {
            Row::Nemesis => name_victim(&annotation.text, &annotation.details),
            _ => annotation.text.clone(),
        };
        Note {
            end: annotation.end,
            details: annotation.details.clone(),
            ..Note::new(row, annotation.kind, annotation.start, text)
        }
    }

    /// Whether a fault has begun by `time`, and has not ended.
    pub(crate) fn is_in_force_at(&self, time: Nanos) -> bool {
        self.start <= time && self.end.is_none_or(|end| time < end)
    }
}

impl Row {
    fn parse(tag: &str) -> Row {
        if let Some((GROUP_FAULTS_TAG, number)) = tag.rsplit_once(' ')
            && let Ok(group) = number.parse()
        {
            return Row::GroupFaults(Some(group));
        }
        match tag {
            NEMESIS_ROW => Row::Nemesis,
            GROUP_FAULTS_TAG => Row::GroupFaults(None),
            _ => Row::Other(tag.to_owned()),
        }
    }

    /// What the page calls the row. It says "Faults" where the tag says "Failure", because on the
    /// page a failure is the event that ended the run.
    pub(crate) fn heading(&self) -> String {
        match self {
            Row::Nemesis => "Nemesis".to_owned(),
            Row::GroupFaults(None) => "Faults".to_owned(),
            Row::GroupFaults(Some(group)) => format!("Faults G{group}"),
            Row::Network => "Network".to_owned(),
            Row::Findings => "Broken rule".to_owned(),
            Row::Other(tag) => tag.trim_start_matches(TESTER_PREFIX).to_owned(),
        }
    }
}

/// Names the server that a fault of a schedule has hit. The schedule may call it "the leader", but
/// a leader that is muted or cut off does not stay the leader. `targets` is a list such as `[2]`.
pub(super) fn name_victim(fault: &str, targets: &str) -> String {
    let Some((prefix, suffix)) = fault.split_once("the leader") else { return fault.to_owned() };

    let server = targets.trim_matches(['[', ']']);
    if server.is_empty() {
        return format!("{fault} (no effect, because nobody led)");
    }

    match split_group(suffix) {
        Some((group, rest)) => format!("{prefix}G{group}.S{server} (leader when this began){rest}"),
        None => format!("{prefix}S{server} (leader when this began){suffix}"),
    }
}

/// Splits `" of G12 by 5 ms"` into the group `"12"` and the rest, `" by 5 ms"`. `None` if the text
/// does not begin with a group.
fn split_group(text: &str) -> Option<(&str, &str)> {
    let rest = text.strip_prefix(" of G")?;
    let digits = rest.bytes().take_while(u8::is_ascii_digit).count();
    Some(rest.split_at(digits))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_testers_rows_of_faults_are_renamed() {
        assert_eq!(Row::parse("$ Failure").heading(), "Faults");
        assert_eq!(Row::parse("$ Failure 2").heading(), "Faults G2");
        assert_eq!(Row::parse("$ Checker").heading(), "Checker");
        assert_eq!(Row::parse("Failure detector").heading(), "Failure detector");
    }
}
