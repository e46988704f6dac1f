//! Clerks whose keys, values and requests come from the whole range that the labs allow.
//!
//! The course's tests write numbers under keys such as `k0`, so their seeds vary only the timing.
//! Here the seed also chooses the workload. The test adds the faults that its lab allows, and the
//! harness checks the history.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use kvapi::{Error, Version};
use labrt::JoinHandle;

use super::append::{AppendHarness, Unversioned};
use super::clerk::TestClerk;
use super::harness::{Api, Harness, KvHarness, Versioned};
use crate::fatal;
use crate::randstring::any_text;
use crate::timeline::run_time;

/// The average time between two turns of all clerks together, in ms.
const PACE_MS: u64 = 60;

/// Clerks that keep working until [`finish`](AnyWorkload::finish). A call fails the test after
/// 60 s, so all faults together must last much less than that.
#[derive(Debug)]
pub struct AnyWorkload {
    clerks: Vec<JoinHandle<()>>,
    is_over: Arc<AtomicBool>,
}

/// What a clerk does with a key in one turn. It gets a value that it may write.
type Turn<A> = fn(&Harness<A>, &ClerkOf<A>, &str, &str);

/// A clerk of the service `A`.
type ClerkOf<A> = TestClerk<<A as Api>::Clerk>;

impl AnyWorkload {
    /// Starts this number of clerks of the versioned service.
    pub fn versioned(harness: &KvHarness, clerks: usize) -> AnyWorkload {
        AnyWorkload::start(harness, clerks, versioned_turn)
    }

    /// Starts this number of clerks of the service with Put, Append and Get.
    pub fn append(harness: &AppendHarness, clerks: usize) -> AnyWorkload {
        AnyWorkload::start(harness, clerks, append_turn)
    }

    /// Starts `clerks` tasks, each of which takes turns on random keys, with random pauses.
    fn start<A: Api>(harness: &Harness<A>, clerks: usize, take_turn: Turn<A>) -> AnyWorkload {
        let keys = keys();
        let is_over = Arc::new(AtomicBool::new(false));
        let longest_pause_ms = 2 * PACE_MS * clerks as u64;

        let clerks = harness.spawn_clients(clerks, {
            let harness = harness.clone();
            let is_over = Arc::clone(&is_over);
            move |me, clerk| {
                for turn in 0.. {
                    // The last turn begins after the faults have ended.
                    let is_last = is_over.load(Ordering::SeqCst);
                    let key = &keys[labrt::random_range(0..keys.len())];
                    take_turn(&harness, clerk, key, &value(me, turn));
                    if is_last {
                        return;
                    }
                    labrt::sleep(Duration::from_millis(labrt::random_range(0..longest_pause_ms)));
                }
            }
        });
        AnyWorkload { clerks, is_over }
    }

    /// Lets each clerk take one more turn, and waits for them.
    #[track_caller]
    pub fn finish(self) {
        self.is_over.store(true, Ordering::SeqCst);
        for clerk in self.clerks {
            KvHarness::join(clerk);
        }
    }
}

/// Reads the version of `key`, and then tries to put `value`, sometimes with a wrong version.
fn versioned_turn(harness: &KvHarness, clerk: &ClerkOf<Versioned>, key: &str, value: &str) {
    let called_at = run_time();
    let version = match harness.get(clerk, key) {
        Ok((_, version)) => version,
        Err(Error::NoKey) => Version::ZERO,
        Err(error) => fail_for_giving_up(&format!("Get({key:?})"), error, called_at),
    };

    // Lab 5 tells the Puts of one version apart by their values. The empty value is not
    // unique, so it always gets the right version.
    let perhaps_wrong = sometimes_wrong(version);
    let version = if value.is_empty() { version } else { perhaps_wrong };

    let called_at = run_time();
    match harness.put(clerk, key, value, version) {
        Ok(()) | Err(Error::Version | Error::NoKey | Error::Maybe) => {}
        Err(error) => fail_for_giving_up(&format!("Put({key:?})"), error, called_at),
    }
}

/// Puts or appends `value`, and then reads the key.
fn append_turn(harness: &AppendHarness, clerk: &ClerkOf<Unversioned>, key: &str, value: &str) {
    if labrt::random_bool(0.5) {
        harness.put(clerk, key, value);
    } else {
        harness.append(clerk, key, value);
    }
    harness.get(clerk, key);
}

/// Returns `version`, or in one case of four a version that the key can never have again. If it
/// could, a late copy of a rejected Put might still take effect.
fn sometimes_wrong(version: Version) -> Version {
    match labrt::random_range(0..8) {
        0 => Version::new(version.get().saturating_sub(1)),
        1 => Version::new(version.get() + (1 << 32)),
        _ => version,
    }
}

/// The empty key, keys that differ only in case or in white space, and a few random ones.
fn keys() -> Vec<String> {
    let similar = ["", "k", "K", "k "].map(str::to_owned);
    let max_lengths = [4, 8, 8, 40];
    similar.into_iter().chain(max_lengths.map(any_text)).collect()
}

/// A value for this turn of this clerk. Only clerk 0 writes empty ones, and all others are unique.
fn value(clerk: usize, turn: usize) -> String {
    if clerk == 0 && labrt::random_bool(0.3) {
        return String::new();
    }
    let max_prefix_chars = if labrt::random_bool(0.05) { 200 } else { 4 };
    format!("{}<{clerk}.{turn}>{}", any_text(max_prefix_chars), any_text(4))
}

/// Fails the test because a clerk has returned `error` instead of retrying.
fn fail_for_giving_up(call: &str, error: Error, called_at: Duration) -> ! {
    fatal!(
        "{call} returns {error} after {:.1} s, before its deadline\n\
         hint: does the clerk limit its attempts, have a timeout of its own, or pass on that of \
         a server?",
        (run_time() - called_at).as_secs_f64()
    )
}
