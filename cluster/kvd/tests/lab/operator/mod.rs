//! Tests complete servers in the simulator, with a simulated operator who maintains the cluster and
//! makes mistakes.
//!
//! ```text
//!   seed ─▶ Plan ─▶ operator ─▶ command lines ─▶ kvd, tally, jobs, or a test service
//!                      ▲                              │ simulated directories and connections
//!                      └────── advice, exit codes, /readyz ┘
//! ```
//! The operator follows the procedures of docs/servers, makes the usual mistakes, undoes
//! them, and follows the servers' advice. It uses its knowledge of which directory is correct only
//! when the advice is `Choose`. After each step, all members must become ready again.
//!
//! The operator is not careful. In half of the steps, called *rough*, it crashes servers instead of
//! stopping them and mounts volumes under running ones, and any step may end with a power cut. Some
//! clients are never told about new members.
//!
//! | name in the report | rule |
//! |---|---|
//! | those of raftcheck; not linearizable; exactly once | each cluster is a correct Raft and a correct store; a restore begins a new one |
//! | one cluster | all members always have the same founders (the servers that bootstrapped the cluster), and different numbers in Raft |
//! | healthy servers keep running | a member with its correct data directory leaks no tasks, and does not exit unless most members belong to another cluster |
//! | a majority serves | a healthy majority answers during a mistake on other servers, and during a rolling upgrade |
//! | harmless advice | no server advises discarding a member's correct data directory, or restoring a cluster that has lost nothing |
//! | problems are reported | a server with a wrong data directory or a full disk is not ready; a wrong directory also leads to advice in a log, or to an exit |
//! | a displaced server exits | a server whose data directory is mounted over, unmounted or deleted exits within 3 s, leaves the new directory alone, and is not restarted on an empty one |
//! | ready means voting | a server that was added but not promoted is not ready |
//! | outdated lists work | a client is served as long as its list has one current member |
//! | procedures work | without faults, the manual's commands succeed; a removed server exits; a restored cluster has all writes of its backup |
//! | liveness | once the mistakes are undone and the advice is followed, all members become ready |
//!
//! In the cases that the manual lists under "Failures that servers cannot detect", a second cluster
//! may answer. The test works out from the plan whether that is possible, and never trusts a server
//! on this. Clients then ignore all answers until the mistake is undone.
//!
//! # Left out
//! TLS, host names, kvd's client protocols, signals, file ownership, and earlier releases. The
//! tests in `tests/cluster` cover them with real processes.

mod backups;
mod clients;
mod directories;
mod inspector;
mod machines;
mod mistakes;
mod plan;
mod probes;
mod procedures;
mod program;
mod protocols;
mod repairs;
mod report;
mod scenarios;
mod settle;
mod world;

use std::time::Duration;

use tester::{Cluster, ClusterOptions, TestOptions, lab_test};

use inspector::Inspector;
use plan::{Action, Outage, Plan, Step};
use program::Program;
use world::World;

/// The limit for a run, in virtual time. Each wait has a shorter limit of its own.
const TIME_LIMIT: Duration = Duration::from_hours(1);

#[test]
fn kvd_survives_its_operator() {
    lab_test!(options(), || run(Program::Kvd, Plan::generate));
}

#[test]
fn a_service_survives_its_operator() {
    lab_test!(options(), || run(Program::Service, Plan::generate));
}

#[test]
fn tally_survives_its_operator() {
    lab_test!(options(), || run(Program::Tally, Plan::generate));
}

#[test]
fn jobs_survives_its_operator() {
    lab_test!(options(), || run(Program::Jobs, Plan::generate));
}

fn options() -> TestOptions {
    TestOptions::default().time_limit(TIME_LIMIT)
}

/// Runs one plan against `program`. `generate` creates the plan from the seed.
fn run(program: Program, generate: fn(u64) -> Plan) {
    if !labrt::is_simulated() {
        tester::verdicts::inconclusive("the operator's machines exist only in the simulation");
    }
    let plan = report::choose_plan(generate);

    // Create the inspector first: it must assign each Raft to a cluster before the checks of
    // `Cluster` see that Raft.
    let inspector = Inspector::of_run();
    let cluster = Cluster::new(ClusterOptions::new(0).time_limit(TIME_LIMIT), |_| Vec::new());
    cluster.begin(&format!("Test: {} with an operator", program.name()));

    let mut world = World::new(cluster.clone(), inspector, program, &plan);
    world.bootstrap(plan.servers, plan.at_first);
    for step in &plan.steps {
        run_step(&mut world, step);
    }
    world.end();
    cluster.end();
}

/// Executes one step with its power cut, if it has one, and checks that the cluster recovers.
fn run_step(world: &mut World, step: &Step) {
    world.begin(step);
    match step.action {
        Action::Nothing => {}
        Action::RollOut => world.roll_out(),
        Action::PowerCut => world.power_cut(),
        Action::ReplaceDisk => world.replace_disk(step),
        Action::ReplaceMachine { is_dead } => world.replace_machine(step, is_dead),
        Action::ReplaceInPlace { count } => world.replace_in_place(step, count),
        Action::Add { edits_options } => world.add(edits_options),
        Action::Remove => world.remove(step),
        Action::Move { to_other_host } => world.change_address(step, to_other_host),
        Action::MoveAll => world.change_all_addresses(),
        Action::Restore { from_file, lost } => world.restore(step, from_file, lost),
        Action::Mistake { mistake, lasts_ms, obeys } => {
            world.make_mistake(mistake, step, Duration::from_millis(lasts_ms), obeys);
        }
    }

    if step.outage == Some(Outage::Immediate) {
        world.power_cut();
    }
    world.settle();
    if step.outage == Some(Outage::WhenReady) {
        world.power_cut_with_straggler(step);
        world.settle();
    }
    world.must_serve_outdated_client();
}
