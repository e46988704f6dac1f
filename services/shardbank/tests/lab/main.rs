//! Clients make deposits while shards move, movers crash, and both groups have faults.

use std::borrow::Cow;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use labrt::random_range;
use porcupine::{Model, Step};
use rsm::Request as _;
use rsm::exactly_once::Server;
use service_tester::{Harness, Setup};
use shardbank::client::{deposit, move_shard};
use shardbank::machine::{Bank, Delete, Deposit, Install, SHARDS};
use tester::nemesis::{self, Limits};
use tester::{History, lab_test};

/// The balance of one account. The model knows nothing about shards or groups.
struct Account;

impl Model for Account {
    type State = u64;
    type Input = Deposit;
    type Output = u64;

    fn init(&self) -> u64 {
        0
    }

    fn step(&self, balance: &u64, deposit: &Deposit, reply: Option<&u64>) -> Step<u64> {
        let after = balance + deposit.amount;
        if reply.is_none_or(|reply| *reply == after) { Step::To(after) } else { Step::Illegal }
    }

    fn partition<'a>(&self, deposit: &'a Deposit) -> Cow<'a, str> {
        deposit.account.to_string().into()
    }
}

/// Runs a new mover, which may crash at any point. Returns whether it has finished.
fn run_mover(harness: &Harness<Server<Bank>>, shard: u64) -> bool {
    let (groups, node) = (harness.clerks(), labrt::Node::new("mover"));
    if random_range(0..2) == 0 {
        let _ = node.crash_at_switch_point(random_range(1..25)); // only the simulator can do this
    }
    let mover = move || move_shard(&groups, shard, random_range(0..groups.len())).unwrap();
    node.enter(|| tester::spawn(mover)).join().is_ok()
}

#[test]
fn deposits_are_linearizable_while_shards_move() {
    lab_test!(|| {
        let mut limits = Limits::default().client_duplicates(true);
        (limits.servers, limits.crowds) = (vec![3], false); // to keep the runs short
        let schedule = nemesis::schedule(&limits);
        let harness = Harness::plain(Setup::from(&schedule).groups(2), |_group| Bank::default());
        harness.cluster().begin_under_faults("Test: deposits while shards move");
        let done = Arc::new(AtomicBool::new(false));
        let (shared, stop) = (harness.clone(), Arc::clone(&done));
        let operator = tester::spawn(move || {
            for shard in (0..SHARDS).cycle().take_while(|_| !stop.load(Ordering::SeqCst)) {
                while !run_mover(&shared, shard) {}
                labrt::sleep(Duration::from_millis(200));
            }
        });
        let history = History::new(harness.cluster(), Account);
        let new_client = || {
            let (history, me, groups) = (history.clone(), history.new_client(), harness.clerks());
            move |account, amount| {
                let call = |request| deposit(&groups, request);
                history.record(me, Deposit { account, amount }, call).expect("a deposit fails");
            }
        };
        harness.run(&schedule, || {
            let client = new_client();
            move || client(random_range(0..2 * SHARDS), random_range(1..100))
        });
        // Read every account, so that a lost deposit shows.
        let client = new_client();
        (0..2 * SHARDS).for_each(|account| client(account, 0));
        done.store(true, Ordering::SeqCst);
        operator.join().unwrap();
        history.check();
        harness.end();
    });
}

/// The shard has left in epoch 2, and has come back in epoch 3.
#[test]
fn late_steps_of_a_move_change_nothing() {
    let mut bank = Bank::default();
    Install { shard: 0, epoch: 3, balances: [(0, 100)].into() }.execute(&mut bank);
    Install { shard: 0, epoch: 2, balances: [(0, 40)].into() }.execute(&mut bank);
    Delete { shard: 0, epoch: 2 }.execute(&mut bank);
    assert_eq!(Deposit { account: 0, amount: 5 }.execute(&mut bank), Some(105));
}
