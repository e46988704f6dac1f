//! A quick test that refutes many illegal histories of a counter without a search.
//!
//! An operation certainly sees the adds that returned before its call, and possibly those that were
//! called before its return. The sum that it observes is least if it sees all possible negative
//! adds and only the certain positive ones, and greatest in the opposite case. Moreover, a counter
//! without negative adds cannot fall below a sum that an earlier answer has shown.
//!
//! Times are *positions* in the sorted list of all calls and returns. The `updates` of a history
//! are the operations that returned, and its `reserve` has the adds that did not.

use super::CounterHistory;

/// The sums of the positive and of the negative amounts among some adds.
#[derive(Clone, Copy, Default)]
struct Totals {
    positive: i128,
    negative: i128,
}

impl Totals {
    fn of_one_add(amount: i128) -> Totals {
        Totals { positive: amount.max(0), negative: amount.min(0) }
    }

    fn plus(self, other: Totals) -> Totals {
        Totals {
            positive: self.positive + other.positive,
            negative: self.negative + other.negative,
        }
    }
}

/// Whether every observed sum lies between the least and the greatest possible one.
pub(super) fn hold(history: &CounterHistory, positions: usize) -> bool {
    // Note what is called, returned or shown at each position.
    let mut called = vec![Totals::default(); positions];
    let mut returned = called.clone();
    let mut max_shown = vec![i128::MIN; positions];
    for (update, span) in history.updates.iter().zip(&history.spans) {
        called[span.call as usize] = Totals::of_one_add(update.amount);
        returned[span.end as usize] = Totals::of_one_add(update.amount);
        if let Some(observed) = update.observed {
            max_shown[span.end as usize] = observed + update.amount;
        }
    }
    for adds in &history.reserve {
        for span in &adds.spans {
            called[span.call as usize] = Totals::of_one_add(adds.amount);
        }
    }

    // Accumulate, so that each element covers everything up to its position.
    for position in 1..positions {
        called[position] = called[position].plus(called[position - 1]);
        returned[position] = returned[position].plus(returned[position - 1]);
        max_shown[position] = max_shown[position].max(max_shown[position - 1]);
    }

    history.updates.iter().zip(&history.spans).all(|(update, span)| {
        let Some(observed) = update.observed else { return true };
        let certain = returned[span.call as usize];
        let possible = called[span.end as usize];
        let least = history.initial + certain.positive + possible.negative;
        let greatest = history.initial + possible.positive + certain.negative;
        let goes_back = history.only_grows && observed < max_shown[span.call as usize];
        (least..=greatest).contains(&observed) && !goes_back
    })
}
