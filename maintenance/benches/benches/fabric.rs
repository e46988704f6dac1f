//! Measures the overhead of one RPC on labrpc's in-process network, both in the simulator and on OS
//! threads: `cargo bench -p benches --bench fabric`.
//!
//! A call carries a small value in each direction. Simulated calls are measured within one run, so
//! that the cost of starting a simulation is spread over many calls.

use criterion::{BenchmarkId, Criterion, Throughput, criterion_group, criterion_main};
use labrpc::{ClientEnd, Method, Network, Server, Service};
use labrt::sim;

/// An RPC whose handler does next to no work.
struct Double;

impl Method for Double {
    const SERVICE: &'static str = "Numbers";
    const METHOD: &'static str = "Double";
    type Args = u64;
    type Reply = u64;
}

/// A network with one server, and an enabled client end that leads to it.
fn connect() -> (Network, ClientEnd) {
    let network = Network::new();
    let service = Service::new("Numbers").method::<Double>(|number| number * 2);
    network.add_server("server", Server::new().add(service));
    let end = network.make_end("client").unwrap();
    network.connect("client", "server").unwrap();
    network.enable("client", true).unwrap();
    (network, end)
}

/// Runs a simulation in which `callers` tasks make `calls` calls in all.
fn simulate(calls: u64, callers: u64) {
    let run = sim::run(sim::Config::new(1), move || {
        let (_network, end) = connect();
        let spawn_caller = |_| {
            let end = end.clone();
            labrt::spawn(move || {
                for number in 0..calls / callers {
                    assert_eq!(end.call::<Double>(&number), Ok(number * 2));
                }
            })
        };

        let tasks: Vec<_> = (0..callers).map(spawn_caller).collect();
        for task in tasks {
            task.join().unwrap();
        }
    });
    run.result.unwrap();
}

fn fabric(criterion: &mut Criterion) {
    const CALLS: u64 = 100_000;
    let mut group = criterion.benchmark_group("call");
    group.throughput(Throughput::Elements(CALLS)).sample_size(10);
    for callers in [1, 10, 100] {
        group.bench_with_input(
            BenchmarkId::new("simulated", callers),
            &callers,
            |bencher, &callers| {
                bencher.iter(|| simulate(CALLS, callers));
            },
        );
    }

    group.throughput(Throughput::Elements(1));
    let (_network, end) = connect();
    group.bench_function("threads", |bencher| bencher.iter(|| end.call::<Double>(&1)));
    group.finish();
}

criterion_group!(benches, fabric);
criterion_main!(benches);
