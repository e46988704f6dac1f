//! Seeds under which a test once failed. They repeat those runs only with this repository's code.

use tester::{TestOptions, lab_test};

use super::{make_logs_diverge, small_command};

/// The coverage point at which a leader keeps its progress in spite of a late rejection.
const LATE_REJECTION: &str = "raft: refusal of an earlier request not heeded";

/// Runs `figure8_unreliable_3c`. If the run has this `seed`, also checks that the leader gets late
/// rejections during the last agreement.
fn agree_despite_late_rejections(seed: u64) {
    let fixture = make_logs_diverge();
    let before = labrt::mark::counts()[LATE_REJECTION];
    fixture.commit(&small_command(), fixture.n);
    assert!(
        labrt::mark::counts()[LATE_REJECTION] > before || !runner::current().is_pinned_to(seed),
        "no rejection is late in the last agreement any more, so choose another seed"
    );
    fixture.finish();
}

/// In runs like those of this seed and the next one, a follower once did not catch up within the
/// 10 s of the last agreement. Heartbeats overtook the entries, so the follower rejected them with
/// the same hint about where to back up to as in its first rejection. The leader then discarded the
/// progress that it had made since that first hint.
#[test]
fn figure8_unreliable_seed_326_3c() {
    lab_test!(TestOptions::default().seed(326), || agree_despite_late_rejections(326));
}

/// A second run with the late rejections that are described for seed 326.
#[test]
fn figure8_unreliable_seed_487_3c() {
    lab_test!(TestOptions::default().seed(487), || agree_despite_late_rejections(487));
}
