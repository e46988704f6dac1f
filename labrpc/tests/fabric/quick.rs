//! Handlers that need no task unless a request has to wait.
//!
//! Such a method has two handlers. A simulated network first calls the *quick path* from a timer
//! callback, and starts a task for the ordinary handler only if that hands the request back.

use std::ops::Range;
use std::time::Duration;

use labrpc::transport::Unhandled;
use labrpc::{Method, Network, Responder, Server, Service};

use crate::{enabled_end, in_simulator, ms, on_both_backends};

/// The second part of a reply, which says where it was computed.
const IN_TASK: bool = true;
const ON_QUICK_PATH: bool = false;

struct Half;

impl Method for Half {
    const SERVICE: &'static str = "Numbers";
    const METHOD: &'static str = "Half";
    type Args = u32;
    /// The half, and whether a task has answered.
    type Reply = (u32, bool);
}

/// The quick path, which answers for even numbers and hands odd ones back.
fn halve_if_even(number: u32, responder: Responder<Half>) -> Result<(), Unhandled<Half>> {
    assert!(labrt::sim::is_in_callback(), "{number}: called on a task");
    if number % 2 == 1 {
        return Err((number, responder));
    }
    responder.respond(&(number / 2, ON_QUICK_PATH));
    Ok(())
}

/// The ordinary handler. It sleeps, which only a task may do.
fn halve_slowly(number: u32, responder: Responder<Half>) {
    labrt::sleep(ms(1));
    responder.respond(&(number / 2, IN_TASK));
}

/// Starts the service on `network`, and returns its replies for these numbers.
fn halve_all(network: &Network, numbers: Range<u32>) -> Vec<(u32, bool)> {
    let service = Service::new("Numbers").quick_method::<Half>(halve_if_even, halve_slowly);
    network.add_server("numbers", Server::new().add(service));
    let end = enabled_end(network, "end", "numbers");
    numbers.map(|number| end.call::<Half>(&number).unwrap()).collect()
}

#[test]
fn only_requests_that_wait_need_a_task() {
    on_both_backends(|| {
        let answers = halve_all(&Network::new(), 0..4);

        // Only a simulated network uses the quick path.
        let even = if labrt::is_simulated() { ON_QUICK_PATH } else { IN_TASK };
        assert_eq!(answers, [(0, even), (0, IN_TASK), (1, even), (1, IN_TASK)]);
    });
}

/// Without latency, a request arrives on the task of its caller, which may hold locks.
#[test]
fn a_quick_handler_never_runs_on_the_task_of_its_caller() {
    in_simulator(|| {
        let network = Network::new();
        network.set_latency(Duration::ZERO..=Duration::ZERO);
        assert_eq!(halve_all(&network, 2..4), [(1, IN_TASK), (1, IN_TASK)]);
    });
}
