//! Playing on after a mistake, to find out whether it violates safety.
//!
//! Many mistakes have a harmless and a dangerous form with the same first symptom. For example, an
//! entry may be delivered with a wrong term because the `ApplyMsg` is filled in wrongly, or because
//! the log has that term. So a test that has seen such a symptom goes on to provoke the harm, and
//! reports a violation only if it sees that too. A correct Raft never gets this far.
//!
//! A step returns `None` if the servers take another course than planned.

use labrt::sim::{self, Pauses};
use tester::{Finding, Findings};

use super::Fixture;

impl Fixture {
    /// Fails the test because of `mistake`, which is no violation of safety in itself. In the
    /// simulator, `provoke_harm` runs first, and may fail the test with a violation instead.
    #[track_caller]
    pub fn fail_after_playing_on(
        &self,
        mistake: Finding,
        provoke_harm: impl FnOnce(&Fixture) -> Option<()>,
    ) -> ! {
        let findings = Findings::of_run();
        if labrt::is_simulated() {
            findings.record(mistake.clone());
            sim::set_pauses(Some(Pauses::NONE)); // so that the steps can be timed exactly
            let _ = provoke_harm(self);
        }
        findings.fail(mistake)
    }
}
