//! Converts the times and clients of a file to the whole numbers that the checker needs.
//!
//! A file may have times with fractions, and any value as the name of a client. Each new client
//! number goes into the [`Notes`], so that a report can show the name that the file uses.

use std::collections::{BTreeMap, BTreeSet};

use porcupine_core::{Operation, unused_clients};

use super::notes::Notes;
use super::value::{BILLION, Value};

/// Why [`unused_clients`] never runs out.
const ENOUGH_NUMBERS: &str = "a history has fewer than 2^63 clients";

/// Turns the times of a file, which are in billionths of an unknown unit, into whole numbers.
///
/// If all times are whole numbers, they stay as they are. If any has a fraction, all of them are
/// scaled up, because a program may write 13 after 12.5. Seconds thus become nanoseconds.
pub(super) struct Scale {
    divisor: i128,
}

impl Scale {
    /// Chooses the scale for a file that has these times.
    pub(super) fn for_times(mut times: impl Iterator<Item = i128> + Clone) -> Scale {
        let latest = times.clone().max().unwrap_or(0);
        if times.all(|time| time % BILLION == 0) {
            return Scale { divisor: BILLION };
        }

        // Keep nine, six or three decimal places: as many as fit into 64 bits, or else none.
        let fits = |divisor: &i128| u64::try_from(latest / divisor).is_ok();
        Scale { divisor: [1, 1_000, 1_000_000].into_iter().find(fits).unwrap_or(BILLION) }
    }

    /// Converts a time, or returns `None` if it is negative or too large.
    pub(super) fn convert(&self, time: i128) -> Option<u64> {
        u64::try_from(time.div_euclid(self.divisor)).ok()
    }
}

/// Assigns a number to each client. A client whose name is an integer keeps it, and all others get
/// unused numbers.
pub(super) fn client_numbers(clients: &[Value], notes: &mut Notes) -> Vec<i64> {
    let used: BTreeSet<i64> = clients.iter().filter_map(Value::as_int).collect();
    let mut unused = unused_clients(&used);
    let mut assigned: BTreeMap<&Value, i64> = BTreeMap::new();

    let mut numbers = Vec::with_capacity(clients.len());
    for client in clients {
        if let Some(number) = client.as_int().or_else(|| assigned.get(client).copied()) {
            numbers.push(number);
        } else {
            let number = unused.next().expect(ENOUGH_NUMBERS);
            assigned.insert(client, number);
            notes.add_client_name(number, client.to_string());
            numbers.push(number);
        }
    }
    numbers
}

/// Gives a client a new number after each of its calls with an unknown outcome, as Jepsen does. The
/// call with the unknown outcome keeps the old number, so it stays ordered after the client's
/// earlier calls.
pub(super) fn renumber_after_timeouts<I, O>(operations: &mut [Operation<I, O>], notes: &mut Notes) {
    if operations.iter().all(|operation| operation.returned.is_some()) {
        return;
    }
    let used: BTreeSet<i64> = operations.iter().map(|operation| operation.client).collect();
    let mut unused = unused_clients(&used);

    let mut by_client: Vec<&mut Operation<I, O>> = operations.iter_mut().collect();
    by_client.sort_by_key(|operation| {
        (operation.client, operation.call, operation.return_time().unwrap_or(operation.call))
    });
    for client_operations in by_client.chunk_by_mut(|one, other| one.client == other.client) {
        let client = client_operations[0].client;
        // A session ends with an unknown outcome. The first one keeps the number.
        let sessions =
            client_operations.split_inclusive_mut(|operation| operation.returned.is_none());
        for session in sessions.skip(1) {
            let successor = unused.next().expect(ENOUGH_NUMBERS);
            notes.add_successor(successor, client);
            for operation in session {
                operation.client = successor;
            }
        }
    }
}
