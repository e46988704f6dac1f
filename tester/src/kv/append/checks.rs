//! Checks of values to which clients have appended elements.
//!
//! Each client numbers its [elements](element) from 0, so the final value shows whether an Append
//! was lost, executed twice, or executed out of order.

use crate::safety::violation;

/// The text that client `client` appends as element `number`: `x 3 17 y`.
pub fn element(client: usize, number: usize) -> String {
    format!("x {client} {number} y")
}

/// Fails the test unless the value has the first `count` elements of the client, each once, in
/// order. Further elements are ignored.
#[track_caller]
pub fn check_appends(client: usize, value: &str, count: usize) {
    // The value is read only once. Searching each element from the start would take quadratic time.
    let mut expected = 0;
    for number in elements_of(client, value) {
        if number >= count {
            continue;
        }
        if number < expected {
            violation!(
                "not linearizable: duplicate element {:?} in Append result",
                element(client, number)
            );
        }
        if number > expected {
            let comes_later = elements_of(client, value).any(|later| later == expected);
            violation!(
                "not linearizable: {} element {:?} in Append result",
                if comes_later { "misplaced" } else { "missing" },
                element(client, expected)
            );
        }
        expected += 1;
    }

    if expected < count {
        violation!(
            "not linearizable: missing element {:?} in Append result",
            element(client, expected)
        );
    }
}

/// Detects the loss of the Put with which a client empties its key at the start of a round. `value`
/// is then the old value `before`, followed by the `count` new elements. Call this before
/// [`check_appends`], which would report a duplicate although nothing was executed twice.
#[track_caller]
pub(super) fn check_emptied(client: usize, before: &str, value: &str, count: usize) {
    if before.is_empty() {
        return;
    }
    let Some(rest) = value.strip_prefix(before) else { return };

    if rest == (0..count).map(|number| element(client, number)).collect::<String>() {
        violation!(
            "not linearizable: Put({client}, \"\") has returned, but its write is lost: a later \
             Get still begins with the {} bytes of the old value\n\
             hint: the value was empty, and it was the first write of a new clerk",
            before.len()
        );
    }
}

/// Like [`check_appends`], for several clients that append to one value. `counts[i]` is the number
/// of elements of client `i`.
#[track_caller]
pub fn check_concurrent_appends(value: &str, counts: &[usize]) {
    for (client, &count) in counts.iter().enumerate() {
        check_appends(client, value, count);
    }
}

/// The numbers of the client's elements, in the order of the value.
fn elements_of(client: usize, value: &str) -> impl Iterator<Item = usize> + '_ {
    let start = format!("x {client} ");
    value.split('y').filter_map(move |element| element.strip_prefix(&start)?.trim().parse().ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether `value` is accepted as having the first `count` elements of client 1.
    fn passes(value: &str, count: usize) -> bool {
        std::panic::catch_unwind(|| check_appends(1, value, count)).is_ok()
    }

    #[test]
    fn a_lost_put_is_not_called_a_duplicate() {
        let message = |before: &'static str, value: &'static str, count| {
            let thrown = std::panic::catch_unwind(|| check_emptied(1, before, value, count));
            thrown.err().map(|payload| *payload.downcast::<String>().unwrap())
        };

        let old = "x 1 0 yx 1 1 y";
        let lost = message(old, "x 1 0 yx 1 1 yx 1 0 y", 1).unwrap();
        assert!(lost.starts_with("not linearizable: Put(1, \"\") has returned, but"), "{lost}");
        assert_eq!(message(old, "x 1 0 yx 1 1 yx 1 2 y", 3), None, "the round has got further");
        assert_eq!(message(old, "x 1 0 yx 1 1 yx 1 1 y", 2), None, "a real duplicate");
        assert_eq!(message("", "x 1 0 y", 1), None);
    }

    #[test]
    fn elements_must_be_there_once_and_in_order() {
        assert!(passes("", 0));
        assert!(passes("x 0 0 yx 1 0 yx 11 1 yx 1 1 y", 2));
        assert!(passes("x 1 0 yx 1 1 yx 1 2 yx 1 2 y", 2), "beyond the count nothing is checked");
        assert!(!passes("x 1 0 y", 2));
        assert!(!passes("x 1 0 yx 1 1 yx 1 1 y", 2));
        assert!(!passes("x 1 1 yx 1 0 y", 2));
        assert!(!passes("x 1 1 y", 2));
    }
}
