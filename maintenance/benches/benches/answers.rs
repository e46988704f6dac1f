//! Measures how often porcupine, the linearizability checker, reaches a verdict on generated
//! histories before it runs out of time or memory, and whether that verdict is right.
//!
//! ```text
//! cargo bench -p benches --bench answers            the table
//! cargo bench -p benches --bench answers -- queue   the rows of one family, with every miss
//! ```
//!
//! A family is a data type with a mix of operations. Each row of the table has one family, a number
//! of clients and a share of crashed calls. Half of its histories have a planted violation, and
//! `SEEDS` sets the size of each half. Times are of the check alone, on one thread.

#![expect(clippy::disallowed_methods, reason = "it measures real time")]

#[path = "../../../porcupine/tests/check/families.rs"]
mod families;

use std::time::{Duration, Instant};

use families::{Sets, Shape, Writes};
use porcupine::models::{AppendKv, Queue, Register, Set};
use porcupine::{Budget, Model, Operation, Options, Verdict, check_operations};

const TIME_LIMIT: Duration = Duration::from_secs(1);
const MEMORY_LIMIT: usize = 256 << 20;

/// The length of each history.
const OPERATIONS: usize = 2000;

// Each family gets a row for every combination of these two.
const CLIENT_COUNTS: [usize; 3] = [5, 20, 100];
const CRASHED_SHARES: [f64; 3] = [0.0, 0.05, 0.2];

/// A data type, with the variant of its workload.
#[derive(Clone, Copy)]
enum Family {
    Queue,
    Set(Sets),
    Register(Writes),
    Append { many_gets: bool },
}

const FAMILIES: [(&str, Family); 9] = [
    ("queue", Family::Queue),
    ("set", Family::Set(Sets::Values)),
    ("set, members", Family::Set(Sets::Growing)),
    ("set, removes, members", Family::Set(Sets::Changing)),
    ("register", Family::Register(Writes::Distinct)),
    ("register, cas", Family::Register(Writes::Chained)),
    ("register, few values", Family::Register(Writes::Few)),
    ("append", Family::Append { many_gets: true }),
    ("append, few gets", Family::Append { many_gets: false }),
];

/// The results of one row of the table.
struct Row {
    family: Family,
    /// The number of histories that were decided within the limits.
    answered: usize,
    /// How many of those verdicts were wrong.
    wrong: usize,
    /// The duration of each check, whether it came to an answer or not. `measure` sorts them.
    times: Vec<Duration>,
}

impl Row {
    fn measure(family: Family, clients: usize, crashed: f64, seeds: u64) -> Row {
        let mut row = Row { family, answered: 0, wrong: 0, times: Vec::new() };
        for violated in [false, true] {
            for seed in 0..seeds {
                let shape = Shape { clients, operations: OPERATIONS, crashed, violated, seed };
                row.add_history(&shape);
            }
        }
        row.times.sort();
        row
    }

    fn add_history(&mut self, shape: &Shape) {
        match self.family {
            Family::Queue => self.check(shape, &Queue::new(), families::queue(shape)),
            Family::Set(sets) => self.check(shape, &Set::new(), families::set(shape, sets)),
            Family::Register(writes) => {
                self.check(shape, &Register::new(), families::register(shape, writes))
            }
            Family::Append { many_gets } => {
                self.check(shape, &AppendKv::new(), families::append(shape, many_gets))
            }
        }
    }

    /// Checks a history and counts the result, unless none of this shape could be generated.
    fn check<M: Model>(
        &mut self,
        shape: &Shape,
        model: &M,
        history: Option<Vec<Operation<M::Input, M::Output>>>,
    ) {
        let Some(history) = history else { return };

        let start = Instant::now();
        let stop = || start.elapsed() >= TIME_LIMIT;
        let budget = Budget { memory: Some(MEMORY_LIMIT), stop: Some(&stop), ..Budget::default() };
        let options = Options { budget, ..Options::default() };
        let report = check_operations(model, &history, &options).expect("a history");
        let verdict = report.verdict();
        self.times.push(start.elapsed());
        self.count(shape, verdict);

        let shows_misses = requested_families().len() == 1;
        if shows_misses && verdict != expected_verdict(shape) {
            println!("  {verdict:?}: {shape:?} {:?}", report.limit());
        }
    }

    fn count(&mut self, shape: &Shape, verdict: Verdict) {
        if verdict == Verdict::Unknown {
            return;
        }
        self.answered += 1;

        // If values repeat, some other write may happen to explain the planted violation.
        let is_uncertain = shape.violated && matches!(self.family, Family::Register(Writes::Few));
        if verdict != expected_verdict(shape) && !is_uncertain {
            self.wrong += 1;
        }
    }

    fn print(&self, label: &str) {
        let Row { answered, wrong, times, .. } = self;
        let histories = times.len();
        let millis = |time: Option<&Duration>| time.map_or(0.0, |time| time.as_secs_f64() * 1e3);
        let median = millis(times.get(histories / 2));
        let worst = millis(times.last());
        print!("{label:<34} {answered:>3} of {histories:<3} ");
        println!("{median:>8.1} ms {worst:>8.1} ms {wrong:>4}");
    }
}

fn expected_verdict(shape: &Shape) -> Verdict {
    if shape.violated { Verdict::Illegal } else { Verdict::Ok }
}

/// The arguments, without options such as the `--bench` that cargo adds.
fn requested_families() -> Vec<String> {
    std::env::args().skip(1).filter(|arg| !arg.starts_with('-')).collect()
}

fn main() {
    let requested = requested_families();
    let seeds: u64 = std::env::var("SEEDS").ok().and_then(|text| text.parse().ok()).unwrap_or(5);

    println!("{:<34} answered   median      worst   wrong", "family");
    let mut histories = 0;
    let mut answered = 0;
    for (name, family) in FAMILIES {
        if !requested.is_empty() && !requested.iter().any(|wanted| name == wanted) {
            continue;
        }
        for clients in CLIENT_COUNTS {
            for crashed in CRASHED_SHARES {
                let row = Row::measure(family, clients, crashed, seeds);
                row.print(&format!("{name}, {clients} clients, {:.0}%", crashed * 100.0));
                histories += row.times.len();
                answered += row.answered;
            }
        }
    }
    println!("answered {answered} of {histories}");
}
