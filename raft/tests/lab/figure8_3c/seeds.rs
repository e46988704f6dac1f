//! Seeds under which a test once failed. They repeat those runs only with this repository's code.

use tester::{TestOptions, lab_test};

use super::figure8_unreliable;

/// Under this seed and the next one, a follower did not catch up within the 10 s of the last
/// agreement. Heartbeats that overtook the entries were rejected with the first hint again. The
/// leader then discarded the progress that it had made since that hint.
#[test]
fn figure8_unreliable_seed_297_3c() {
    lab_test!(TestOptions::default().seed(297), figure8_unreliable);
}

/// See above.
#[test]
fn figure8_unreliable_seed_487_3c() {
    lab_test!(TestOptions::default().seed(487), figure8_unreliable);
}
