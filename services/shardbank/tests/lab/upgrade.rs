//! The servers of one group get a new build one after the other, under faults, while old and new
//! clients make deposits.

use std::borrow::Cow;
use std::collections::BTreeMap;

use labrt::random_range;
use porcupine::{Model, Step};
use rsm::StateMachine as _;
use service_tester::Upgrade;
use shardbank::machine::{Bank, Deposit, Install, Reply, Request, SHARDS};
use tester::lab_test;

fn bank_with_all_shards() -> Bank {
    let mut bank = Bank::default();
    for shard in 0..SHARDS {
        bank.do_op(Request::Install(Install { shard, epoch: 1, balances: BTreeMap::new() }));
    }
    bank
}

fn random_deposit() -> Request {
    Request::Deposit(Deposit { account: random_range(0..SHARDS), amount: random_range(1..100) })
}

/// The balance of one account, in a group that serves it and gets only deposits.
struct Deposits;

impl Model for Deposits {
    type State = u64;
    type Input = Request;
    type Output = Reply;

    fn init(&self) -> u64 {
        0
    }

    fn step(&self, balance: &u64, request: &Request, reply: Option<&Reply>) -> Step<u64> {
        let Request::Deposit(deposit) = request else { return Step::Illegal };
        let after = balance + deposit.amount;
        let is_correct = reply.is_none_or(|reply| *reply == Reply::Deposit(Some(after)));
        if is_correct { Step::To(after) } else { Step::Illegal }
    }

    fn partition<'a>(&self, request: &'a Request) -> Cow<'a, str> {
        let Request::Deposit(deposit) = request else { return "".into() };
        deposit.account.to_string().into()
    }
}

#[test]
fn servers_are_upgraded_under_faults() {
    lab_test!(|| Upgrade::plain(bank_with_all_shards, Deposits, random_deposit).complete());
}

#[test]
fn an_upgrade_is_undone_under_faults() {
    lab_test!(|| Upgrade::plain(bank_with_all_shards, Deposits, random_deposit).undo());
}
