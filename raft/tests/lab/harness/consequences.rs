//! Playing on after a mistake, to find out whether it violates safety.
//!
//! Many mistakes have a harmless and a dangerous form with the same first symptom. For example, an
//! entry may be delivered with a wrong term because the `ApplyMsg` is filled in wrongly, or because
//! the log has that term. So a test that has seen such a symptom goes on to provoke the harm, and
//! reports a violation only if it sees that too. A correct Raft never gets this far.
//!
//! A step returns `None` if the servers take another course than planned.

use labrt::sim::{self, Pauses};
use tester::ServerName;
use tester::safety::{Finding, Findings};
use tester::timeline::run_time;

use super::{ELECTION_TIMEOUT, Fixture, holds_within, ms, secs, slow_link, wait_up_to};
use crate::causes::has_saved;
use crate::servers::{Cmd, SNAPSHOT_INTERVAL};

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
            // The report has the time at which the run ends, which is later than this.
            let scenario = format!(
                "after this mistake at {:.3} s, the test goes on to see whether it violates safety",
                run_time().as_secs_f64()
            );
            findings.record(mistake.clone().scenario(scenario));
            sim::set_pauses(Some(Pauses::NONE)); // so that the steps can be timed exactly
            let _ = provoke_harm(self);
        }
        findings.fail(mistake)
    }

    /// Ends all faults, brings all servers up to date, and returns their leader.
    pub fn try_recover(&self) -> Option<usize> {
        self.reset_clocks();
        self.group().connect_all();
        self.heal();
        labrt::sleep(2 * ELECTION_TIMEOUT);

        // These are enough for a new snapshot, even a late one, which repairs a stuck follower.
        let leader = self.leader_now()?;
        let index = self.propose_many(leader, 3 * SNAPSHOT_INTERVAL)?;
        wait_up_to(secs(2), || self.count_applied(index) == self.n)?;
        Some(leader)
    }

    /// Lets `voter`, whose log is shorter, elect `winner` and reject its first heartbeat. All links
    /// are then cut, so the winner knows what the voter lacks, but has not sent it yet. Returns the
    /// winner's term.
    pub fn elect_until_rejection(&self, winner: usize, voter: usize) -> Option<u64> {
        let latency = ms(40);
        let term_before = self.term_of(winner);
        self.isolate_all();
        self.set_link(winner, voter, slow_link(latency));
        wait_up_to(secs(5), || self.leads_after(winner, term_before))?;

        // The link is cut while the rejection is on its way back, which lets that one pass.
        labrt::sleep(latency * 3 / 2);
        self.block_requests(winner, voter);
        labrt::sleep(latency);
        self.led_term(winner)
    }

    /// Waits until the log on the disk of `server` contains `command`.
    pub fn wait_until_saved(&self, server: usize, command: &Cmd) -> Option<()> {
        wait_up_to(secs(1), || has_saved(&self.disk(server), &command.encode()))
    }

    /// Watches the disk of a server that has [saved](Fixture::wait_until_saved) `command` at
    /// `index`, and fails if it drops that entry although it is committed. No snapshot may cover
    /// the entry in this time.
    pub fn check_keeps_committed(&self, server: usize, index: u64, command: &Cmd, hint: &str) {
        let is_committed = || self.applied_command(index).as_ref() == Some(command);
        let is_saved = || has_saved(&self.disk(server), &command.encode());
        if holds_within(secs(1), || is_committed() && !is_saved()) {
            let observed = format!(
                "S{server} has accepted entry {index}, which is committed, and has then removed it \
                 from its disk"
            );
            let finding = Finding::new("a server keeps the committed entries in its log", observed)
                .nodes([ServerName::new(0, server)])
                .hint(hint);
            Findings::of_run().fail(finding);
        }
    }
}
