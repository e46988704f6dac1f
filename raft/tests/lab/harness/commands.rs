//! Proposing commands, and waiting until the servers have applied them.
//!
//! The `propose` methods hand commands to one server and return immediately, so these commands may
//! never be committed. The `commit` methods find the leader themselves, wait for the result, and
//! fail the test if there is no agreement.

use std::time::Duration;

use super::{Fixture, ms, secs};
use crate::causes::LateDeliveries;
use crate::servers::{Cmd, SNAPSHOT_INTERVAL, is_snapshot_index};

/// How long a commit may take in all, with elections and retries.
const AGREEMENT_TIMEOUT: Duration = secs(10);
/// How long a single leader gets to commit a command that it has accepted.
const PROPOSAL_TIMEOUT: Duration = secs(2);

/// The place in its log that a leader has given to a command.
#[derive(Clone, Copy)]
pub struct Proposal {
    pub index: u64,
    pub term: u64,
}

/// A random number, used as a command.
pub fn random_command() -> Cmd {
    Cmd::Int(labrt::random_u64())
}

// Proposing.
impl Fixture {
    /// Proposes a command at one server. Returns `None` if it is shut down or rejects the command.
    pub fn propose(&self, server: usize, command: &Cmd) -> Option<Proposal> {
        let proposed = self.peers.propose(server % self.n, command)?;
        Some(Proposal { index: proposed.index.get(), term: proposed.term.get() })
    }

    /// Proposes `count` random commands at a server, without waiting for them to commit. Returns
    /// the highest index that it has given to one, or `None` if it has rejected them all.
    pub fn propose_many(&self, server: usize, count: u64) -> Option<u64> {
        let mut last_index = None;
        for _ in 0..count {
            if let Some(Proposal { index, .. }) = self.propose(server, &random_command()) {
                last_index = last_index.max(Some(index));
            }
        }
        last_index
    }

    /// Like [`Fixture::propose_many`], but returns `None` at the first rejection.
    pub fn try_propose_many(&self, server: usize, count: u64) -> Option<()> {
        for _ in 0..count {
            self.propose(server, &random_command())?;
        }
        Some(())
    }

    /// Proposes commands until there are two after the end of the next snapshot. Returns the index
    /// and the bytes of the last one, or `None` if the server does not lead or skips that index.
    pub fn propose_past_a_snapshot(&self, leader: usize) -> Option<(u64, Vec<u8>)> {
        for _ in 0..SNAPSHOT_INTERVAL {
            let command = random_command();
            let Proposal { index, .. } = self.propose(leader, &command)?;
            if index % SNAPSHOT_INTERVAL == 1 {
                return Some((index, command.encode()));
            }
        }
        None
    }
}

// Committing.
impl Fixture {
    /// Commits `command`, waits until `min_servers` have applied it, and returns its index. If a
    /// leader fails, the command is proposed again, so it may end up in the log several times.
    pub fn commit(&self, command: &Cmd, min_servers: usize) -> u64 {
        self.one(command, min_servers, true)
    }

    /// Like [`Fixture::commit`], but the first leader that accepts the command must commit it.
    pub fn commit_without_retry(&self, command: &Cmd, min_servers: usize) -> u64 {
        self.one(command, min_servers, false)
    }

    /// Commits a random command, and returns its index once all servers have applied it.
    pub fn commit_on_all(&self) -> u64 {
        self.commit(&random_command(), self.n)
    }

    /// Commits a random command, and returns its index once a majority has applied it.
    pub fn commit_on_majority(&self) -> u64 {
        self.commit(&random_command(), self.n / 2 + 1)
    }

    /// Commits commands on a majority until one of them causes a snapshot, and returns its index.
    pub fn commit_until_snapshot(&self) -> u64 {
        loop {
            let index = self.commit_on_majority();
            if is_snapshot_index(index) {
                return index;
            }
        }
    }

    /// Commits commands on all servers until `remaining` further ones will cause a snapshot.
    pub fn approach_snapshot(&self, remaining: u64) {
        // A command that is proposed twice can skip the wanted index, so allow several intervals.
        for _ in 0..10 * SNAPSHOT_INTERVAL {
            let index = self.commit_on_all();
            if is_snapshot_index(index + remaining) {
                return;
            }
        }
    }

    /// The course's `one`: [`Fixture::commit`] with `retry`, and otherwise
    /// [`Fixture::commit_without_retry`].
    pub fn one(&self, command: &Cmd, expected: usize, retry: bool) -> u64 {
        match self.try_commit(command, expected, retry) {
            Ok(index) => index,
            Err(proposals) => self.fail_without_agreement(command, expected, &proposals),
        }
    }

    /// Like [`Fixture::one`], but returns the proposals of `command` when the time for retries has
    /// run out. The caller must then fail the test.
    pub fn try_commit(
        &self,
        command: &Cmd,
        expected: usize,
        retry: bool,
    ) -> Result<u64, Vec<Proposal>> {
        let started_at = labrt::now();
        let mut last_asked = 0;
        let mut proposals = Vec::new();
        LateDeliveries::maybe_explain_time_limit();
        while started_at.elapsed() < AGREEMENT_TIMEOUT {
            let Some(proposal) = self.propose_in_turn(&mut last_asked, command) else {
                labrt::sleep(ms(50));
                continue;
            };
            proposals.push(proposal);

            let index = proposal.index;
            if self.is_applied_in_time(index, command, expected) {
                return Ok(index);
            }
            LateDeliveries::count();
            assert!(
                retry,
                "no agreement: {expected} servers have not applied index {index} within 2 s; {}",
                self.why_not_applied(command, &proposals)
            );
        }
        Err(proposals)
    }

    /// Fails the test because none of these proposals was applied by `expected` servers.
    pub fn fail_without_agreement(
        &self,
        command: &Cmd,
        expected: usize,
        proposals: &[Proposal],
    ) -> ! {
        let cause = self.why_not_applied(command, proposals);
        panic!("no agreement of {expected} servers within 10 s: {cause}");
    }

    /// Offers `command` to each connected peer after `server`, and leaves `server` at the last one
    /// tried. Returns the index and the term from the first peer that accepts it.
    fn propose_in_turn(&self, server: &mut usize, command: &Cmd) -> Option<Proposal> {
        for _ in 0..self.n {
            *server = (*server + 1) % self.n;
            if self.is_connected(*server)
                && let Some(accepted) = self.propose(*server, command)
            {
                return Some(accepted);
            }
        }
        None
    }

    /// Waits up to [`PROPOSAL_TIMEOUT`] for `min_servers` to apply `command` at `index`. If the
    /// index came from a deposed leader, they may apply another command there.
    fn is_applied_in_time(&self, index: u64, command: &Cmd, min_servers: usize) -> bool {
        let proposed_at = labrt::now();
        while proposed_at.elapsed() < PROPOSAL_TIMEOUT {
            let (count, applied) = self.peers.committed(index);
            if count >= min_servers && applied.as_ref() == Some(command) {
                return true;
            }
            labrt::sleep(ms(20));
        }
        false
    }
}

// Checking what is applied.
impl Fixture {
    /// The number of servers that have applied the entry at `index`.
    pub fn count_applied(&self, index: u64) -> usize {
        let (count, _command) = self.peers.committed(index);
        count
    }

    /// The command at `index`, if any server has applied it.
    pub fn applied_command(&self, index: u64) -> Option<Cmd> {
        let (_count, command) = self.peers.committed(index);
        command
    }

    /// Nobody may have applied `index`.
    pub fn no_agreement(&self, index: u64) {
        let (count, _) = self.peers.committed(index);
        if count > 0 {
            tester::safety::violation!(
                "{count} servers committed index {index}, though the test has let only {} commands \
                 reach a majority",
                index - 1
            );
        }
    }

    /// Waits until `min_servers` have applied `index`, and fails the test if they do not.
    pub fn wait_until_applied(&self, index: u64, min_servers: usize) {
        self.wait_unless(index, min_servers, || false);
    }

    /// Like [`Fixture::wait_until_applied`], and returns the command. Gives up with `None` if a
    /// server enters a later term than `term`, because an election may discard the entry.
    pub fn wait_until_applied_in_term(
        &self,
        index: u64,
        min_servers: usize,
        term: u64,
    ) -> Option<Cmd> {
        self.wait_unless(index, min_servers, || self.any_in_later_term(term))
    }

    fn wait_unless(
        &self,
        index: u64,
        min_servers: usize,
        should_give_up: impl Fn() -> bool,
    ) -> Option<Cmd> {
        self.poll_until_applied(index, min_servers, should_give_up)?;
        self.check_applied(index, min_servers)
    }

    /// Waits as long as [`Fixture::wait_until_applied`] does, but leaves the check to the caller.
    /// Returns `None` only if `should_give_up` says so.
    pub fn poll_until_applied(
        &self,
        index: u64,
        min_servers: usize,
        should_give_up: impl Fn() -> bool,
    ) -> Option<()> {
        // Poll with exponential backoff, for about half a minute in all.
        let mut pause = ms(10);
        for _ in 0..30 {
            if self.count_applied(index) >= min_servers {
                break;
            }
            labrt::sleep(pause);
            if pause < secs(1) {
                pause *= 2;
            }
            if should_give_up() {
                return None;
            }
        }
        Some(())
    }

    /// Checks that `min_servers` have applied `index`, and returns its command.
    pub fn check_applied(&self, index: u64, min_servers: usize) -> Option<Cmd> {
        let (count, command) = self.peers.committed(index);
        assert!(
            count >= min_servers,
            "only {count} servers have applied index {index}, not {min_servers}: {}",
            self.describe_progress(index, command.as_ref().map(Cmd::encode).as_deref())
        );
        command
    }
}
