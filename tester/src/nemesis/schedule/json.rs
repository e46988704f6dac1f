//! Reads and writes schedule files, from which a failed run can be replayed.
//!
//! ```json
//! { "format": 1, "seed": 7, "servers": 3, "clients": 1, "operations": 10, "duration_ms": 2000,
//!   "faults": [{ "at_ms": 500, "lasts_ms": 300, "kind": "crash", "who": "leader" }] }
//! ```
//!
//! Besides the fields of [`Schedule`], a file may have the version of its `format`. Any other field
//! is an error at the top level, and a warning within a fault.

use labrt::events::Format;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::{Fault, RuleSet, Schedule, ScheduleError};

impl Schedule {
    /// Reads a schedule from JSON.
    ///
    /// # Errors
    /// [`ScheduleError`], also if no run could follow the schedule.
    pub fn from_json(text: &str) -> Result<Schedule, ScheduleError> {
        let mut fields: Map<String, Value> = serde_json::from_str(text)?;
        if let Some(format) = fields.remove("format") {
            Format::<1>::deserialize(format)?;
        }

        let schedule = Schedule::deserialize(Value::from(fields))?;
        schedule.validate()?;
        Ok(schedule)
    }

    /// The schedule as multi-line JSON.
    pub fn to_json(&self) -> String {
        #[derive(Serialize)]
        struct File<'a> {
            format: Format,
            #[serde(flatten)]
            schedule: &'a Schedule,
        }
        // Serializing plain data cannot fail.
        let file = File { format: Format, schedule: self };
        let mut text = serde_json::to_string_pretty(&file).unwrap_or_default();
        text.push('\n');
        text
    }
}

/// Whether the current run follows a schedule that asks for the rules of the paper.
pub(crate) fn asks_for_paper_rules() -> bool {
    let Some(text) = runner::current().input() else { return false };
    Schedule::from_json(&text).is_ok_and(|schedule| schedule.rules == Some(RuleSet::Paper))
}

/// Returns a warning for each field of a fault in the schedule file `text` that has no effect,
/// usually because it is misspelt. It is not an error, because saved files may have such fields.
pub(crate) fn unknown_field_warnings(text: &str) -> Vec<String> {
    #[derive(Deserialize)]
    struct File {
        faults: Vec<Map<String, Value>>,
    }
    let Ok(file) = serde_json::from_str::<File>(text) else { return Vec::new() };

    let mut warnings = Vec::new();
    for (number, fault) in file.faults.iter().enumerate() {
        for field in fault.keys().filter(|field| is_ignored(fault, field)) {
            warnings.push(format!(
                "warning: fault {number} of the schedule has the unknown field {field:?}, which \
                 is ignored; check its spelling"
            ));
        }
    }
    warnings
}

/// Whether parsing `fault` ignores `field`. Serde does not report the unknown fields of a flattened
/// type, so we try whether the fault still parses with a value that no real field accepts.
fn is_ignored(fault: &Map<String, Value>, field: &str) -> bool {
    let mut altered = fault.clone();
    altered.insert(field.to_owned(), Value::from(["not a valid value"]));
    Fault::deserialize(Value::Object(altered)).is_ok()
}
