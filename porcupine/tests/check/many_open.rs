//! Histories at the limits of the search: very many open operations, or very many in total.
//!
//! The search keeps its open operations in bit sets, and switches to wider ones beyond 64, 256 and
//! 1,024 of them. Beyond 4,096, it gives up.
//!
//! An operation is *open* from its call to its return, so one that never returns stays open. Some
//! models have a *decision procedure*, which gives the verdict without a search if all written
//! values differ.

use porcupine::details::{Limit, Method, check_operations_verbose};
use porcupine::models::register::{self, Register};
use porcupine::models::versioned_kv::{Input, Output, VersionedKv};
use porcupine::{Operation, Options, Report, Verdict, check_operations};

type RegisterOperation = Operation<register::Input, register::Output>;

/// Enough open operations to need the widest bit set.
const NEEDS_WIDEST: i64 = 1100;
/// More open operations than any bit set holds.
const TOO_MANY: i64 = 5000;

// The pending writes use clients and values from 0 upwards, so these are distinct from them.
const ACTIVE_CLIENT: i64 = -1;
const ACTIVE_VALUE: i64 = -1;
const UNWRITTEN_VALUE: i64 = -2;

/// A write that is called at time 0 and never returns.
fn pending_write(client: i64, value: i64) -> RegisterOperation {
    Operation::pending(client, 0, register::Input::Write(value))
}

/// A write of the active client, which takes one unit of time.
fn write_at(call: u64) -> RegisterOperation {
    let input = register::Input::Write(ACTIVE_VALUE);
    Operation::new(ACTIVE_CLIENT, call, input, call + 1, register::Output::Done)
}

/// A read of the active client, which takes one unit of time.
fn read_at(call: u64, value: i64) -> RegisterOperation {
    let output = register::Output::Value(Some(value));
    Operation::new(ACTIVE_CLIENT, call, register::Input::Read, call + 1, output)
}

/// Uses the verbose check, because that searches even if a decision procedure applies.
fn register_verdict(history: &[RegisterOperation]) -> Verdict {
    check_operations_verbose(&Register::new(), history, &Options::default()).unwrap().verdict()
}

fn check_store(history: &[Operation<Input, Output>]) -> Report {
    check_operations(&VersionedKv, history, &Options::default()).unwrap()
}

/// The verdicts are the same with every width of the bit sets.
#[test]
#[ignore = "endurance"]
fn calls_that_never_returned_do_not_change_the_verdict() {
    for open in [0, 1, 63, 64, 65, 130, 300, NEEDS_WIDEST] {
        // None of the pending writes has to take effect.
        let mut history: Vec<_> = (0..open).map(|client| pending_write(client, client)).collect();
        history.extend([write_at(1), read_at(3, ACTIVE_VALUE)]);
        assert_eq!(register_verdict(&history), Verdict::Ok, "{open}");

        // Even the last of them may take effect.
        if open > 0 {
            history.push(read_at(5, open - 1));
            assert_eq!(register_verdict(&history), Verdict::Ok, "{open}");
        }

        history.push(read_at(7, UNWRITTEN_VALUE));
        assert_eq!(register_verdict(&history), Verdict::Illegal, "{open}");
    }
}

#[test]
fn too_many_open_operations_are_unknown() {
    let history: Vec<_> = (0..TOO_MANY).map(|client| pending_write(client, client)).collect();
    let check = |method| {
        let options = Options { method, ..Options::default() };
        check_operations(&Register::new(), &history, &options).unwrap()
    };

    assert_eq!(check(Method::BreadthFirst).limit(), Some(Limit::TooManyOpen));
    assert_eq!(check(Method::DepthFirst).limit(), Some(Limit::TooManyOpen));

    // The values differ, so no search is needed.
    assert_eq!(check(Method::Auto).verdict(), Verdict::Ok);
}

/// A put that never returned is discarded once its version has passed. If it stayed open, this
/// history would exceed the limit several times over.
#[test]
fn pending_puts_of_past_versions_do_not_stay_open() {
    const VERSIONS: u64 = 20_000;
    let mut history = Vec::new();
    for version in 0..VERSIONS {
        let call = version * 10;
        let losing_client = version as i64 + 1;
        history.push(Operation::pending(losing_client, call, Input::put("k", "lost", version)));
        let winning_put = Input::put("k", "x", version);
        history.push(Operation::new(0, call, winning_put, call + 5, Output::Done));
    }
    assert_eq!(check_store(&history).verdict(), Verdict::Ok);

    // Client 0 has won every version, so nobody can read "lost".
    let call = VERSIONS * 15;
    let lost = Output::value("lost", VERSIONS);
    history.push(Operation::new(0, call, Input::get("k"), call + 1, lost));
    assert_eq!(check_store(&history).verdict(), Verdict::Illegal);
}

/// A million operations on one key. In each round, three puts compete and the other clients read.
#[test]
#[ignore = "endurance"]
fn a_long_history_is_no_problem() {
    const CLIENTS: usize = 10;
    const ROUNDS: u64 = 100_000;
    let mut history = Vec::new();
    for version in 0..ROUNDS {
        for client in 0..CLIENTS {
            let (input, output) = match client {
                0 => (Input::put("k", "x", version), Output::Done),
                1 => (Input::put("k", "y", version), Output::Maybe),
                2 => (Input::put("k", "z", version), Output::Version),
                _ => (Input::get("k"), Output::value("x", version + 1)),
            };

            // All operations of a round overlap, and end before the next round.
            let call = version * 100 + client as u64;
            history.push(Operation::new(client as i64, call, input, call + 80, output));
        }
    }
    assert_eq!(check_store(&history).verdict(), Verdict::Ok);

    // Let a get of the middle round see "y", although "x" was put at that version.
    let wrong_get = history.len() / 2 + CLIENTS / 2;
    history[wrong_get].returned.as_mut().unwrap().output = Output::value("y", ROUNDS / 2 + 1);

    let report = check_store(&history);
    assert_eq!(report.verdict(), Verdict::Illegal);
    let stuck = report.first_illegal().unwrap().stuck.unwrap();
    assert!(stuck.operation.abs_diff(wrong_get) < 2 * CLIENTS, "{stuck:?}");
}

/// Simulated tasks have small stacks. The checker does not recurse, however wide or long a history
/// is.
#[test]
fn a_small_stack_is_enough() {
    const STACK_BYTES: usize = 128 << 10;

    // The values repeat, so that only the search can decide.
    let mut history: Vec<_> =
        (0..NEEDS_WIDEST).map(|client| pending_write(client, client % 7)).collect();
    history.extend((0..20).map(|round| write_at(2 * round + 1)));
    history.push(read_at(5000, UNWRITTEN_VALUE));

    let builder = std::thread::Builder::new().stack_size(STACK_BYTES);
    let thread = builder.spawn(move || register_verdict(&history)).unwrap();
    assert_eq!(thread.join().unwrap(), Verdict::Illegal);
}
