//! Gives numbers to the owners of a lock.
//!
//! The lock models identify an owner by a number, whereas a file may use a name such as `"alice"`.
//! If the file has several locks and keeps its keys inside the values (`keys_inside`), the name is
//! the second half of a pair `[key owner]`.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::discriminant;

use anyhow::{Result, bail};
use porcupine::formats::{Outcome, Record, Value};
use porcupine::unused_clients;

use crate::detect::without_key;

/// The legend in the output lists the names of at most this many lock owners.
const MAX_LISTED_OWNERS: usize = 16;

/// Replaces each name with a number that no client or other owner uses. Returns a legend for the
/// output, with lines such as `owner 3 is "alice"`.
pub(crate) fn replace_names(records: &mut [Record], keys_inside: bool) -> Result<Vec<String>> {
    let numbers =
        records.iter().filter_map(|record| without_key(&record.value, keys_inside).as_int());
    let used: BTreeSet<i64> = numbers.chain(records.iter().map(|record| record.process)).collect();
    let mut free = unused_clients(&used);

    let mut number_of = BTreeMap::new();
    for record in records {
        let owner = without_key(&record.value, keys_inside).clone();
        if owner.as_name().is_none_or(str::is_empty) {
            continue;
        }
        let number = *number_of.entry(owner.clone()).or_insert_with(|| free.next().unwrap_or(0));
        replace_owner(record, &owner, number, keys_inside)?;
    }

    let lines = number_of.iter().map(|(owner, number)| format!("owner {number} is {owner}"));
    Ok(lines.take(MAX_LISTED_OWNERS).collect())
}

/// Replaces the name `owner` with `number` in a call and in its answer. Fails if the answer is a
/// separate event that names somebody else.
fn replace_owner(record: &mut Record, owner: &Value, number: i64, keys_inside: bool) -> Result<()> {
    let replace = |value: &mut Value| match value.as_pair() {
        Some((key, name)) if keys_inside && name == owner => {
            *value = Value::seq([key.clone(), Value::Int(number)]);
        }
        _ if value == owner => *value = Value::Int(number),
        _ => {}
    };
    replace(&mut record.value);
    let Outcome::Ok { value, line, .. } = &mut record.outcome else { return Ok(()) };
    replace(value);

    // The owner is a number by now, so a remaining name of the same type is that of somebody else.
    let answer = without_key(value, keys_inside);
    let is_other_name = discriminant(answer) == discriminant(owner) && answer.as_name() != Some("");
    if is_other_name && *line != record.line {
        // The answer's line is 0 if it shares the line of the call.
        let line = record.line.max(*line);
        bail!("line {line}: the owner of this answer is {answer}; its call has {owner}");
    }
    Ok(())
}
