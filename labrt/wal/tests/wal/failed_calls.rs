//! Runs a fixed workload many times, and makes each of its file system calls fail in turn.
//!
//! After the failure, the disk must reject all writes. A restart must find the *promised* data,
//! which is that of all writes that have succeeded, and may also find the write that failed.
//! `content_after` computes the expected effect of a write on a disk in memory.

use labrt::files::{CallFault, SimFolder};
use labrt::sim::{self, Config};
use labrt::{StoredSnapshot, Write};

use crate::{Content, content_after, content_of, open};

const ROUNDS: u8 = 3;
const WRITES_PER_ROUND: u8 = 10;

/// Write `number` of the workload, which appends an entry. The last two writes of each round also
/// save a snapshot, and then drop entries, as Raft's compaction does.
fn workload_write(number: u8) -> Write {
    let mut write = Write {
        header: Some(vec![number; 3]),
        append: vec![vec![number; 300].into()],
        ..Write::default()
    };

    let position = number % WRITES_PER_ROUND;
    if position == WRITES_PER_ROUND - 2 {
        write.snapshot =
            Some(StoredSnapshot { meta: vec![number], data: vec![number; 700].into() });
    } else if position == WRITES_PER_ROUND - 1 {
        write.drop_front = usize::from(position);
    }
    write
}

enum WorkloadEnd {
    HitFault,
    Completed,
}

/// The two contents that a restart may find.
#[derive(Default)]
struct Allowed {
    promised: Content,
    with_latest_write: Content,
}

/// Opens the directory and runs the whole workload, unless a call fails first.
fn run_workload(folder: &SimFolder, allowed: &mut Allowed) -> WorkloadEnd {
    let Ok(disk) = open(folder) else { return WorkloadEnd::HitFault };
    for write in (0..ROUNDS * WRITES_PER_ROUND).map(workload_write) {
        allowed.with_latest_write = content_after(&allowed.promised, &write);
        if disk.write(write).is_err() {
            assert!(disk.write(Write::default()).is_err(), "a failed disk must reject all writes");
            return WorkloadEnd::HitFault;
        }
        allowed.promised = allowed.with_latest_write.clone();
    }
    WorkloadEnd::Completed
}

/// Runs the workload with `fault` in its `nth` call, and checks both kinds of restart.
fn fail_call_and_restart(nth: u64, fault: CallFault) -> WorkloadEnd {
    let folder = SimFolder::new();
    folder.plan(nth, fault);
    let mut allowed = Allowed::default();
    let end = run_workload(&folder, &mut allowed);

    for folder in [folder.after_kill(), folder.after_power_cut()] {
        let found = content_of(&open(&folder).unwrap());
        assert!(
            found == allowed.promised || found == allowed.with_latest_write,
            "the data differs from what was promised"
        );
    }
    end
}

/// The same writes are repeated, first with an error in the first call, then in the second one, and
/// so on, until there are no more calls.
#[test]
fn a_failure_of_any_call_loses_nothing_promised() {
    for fault in [CallFault::Io, CallFault::NoSpace, CallFault::ShortWrite] {
        let mut nth = 1;
        loop {
            let run = sim::run(Config::new(7), move || fail_call_and_restart(nth, fault));
            match run.result {
                Ok(WorkloadEnd::HitFault) => nth += 1,
                Ok(WorkloadEnd::Completed) => break,
                Err(failure) => panic!("{fault:?} in call {nth}: {failure}"),
            }
        }

        // Guard against a workload that ends early and so tests little.
        assert!(nth > 80, "only {nth} calls");
    }
}
