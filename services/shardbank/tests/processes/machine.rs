//! Checks of the bank's state machine that need no server.

use labgob::Fingerprint;
use rsm::StateMachine as _;
use rsm::typed::Request as _;
use shardbank::machine::{Bank, Delete, Deposit, Found, Freeze, Install, Reply, Request};

/// A group that serves shard 0 in epoch 3.
fn bank_in_epoch_3() -> Bank {
    let mut bank = Bank::default();
    Install { shard: 0, epoch: 3, balances: [(0, 100)].into() }.execute(&mut bank);
    bank
}

fn is_serving(bank: &mut Bank) -> bool {
    Deposit { account: 0, amount: 0 }.execute(bank).is_some()
}

/// The shard has left in epoch 2, has come back in epoch 3, and is leaving again.
#[test]
fn late_steps_of_a_move_change_nothing() {
    let mut bank = bank_in_epoch_3();
    let late_freeze = Freeze { shard: 0, to: Some(2), epoch: 1 };
    assert_eq!(late_freeze.execute(&mut bank), Found::InLaterEpoch(3));
    assert!(is_serving(&mut bank));

    let frozen = Freeze { shard: 0, to: Some(1), epoch: 3 }.execute(&mut bank);
    assert!(!is_serving(&mut bank));
    Install { shard: 0, epoch: 3, balances: [(0, 40)].into() }.execute(&mut bank);
    Delete { shard: 0, epoch: 2 }.execute(&mut bank);
    assert_eq!(Freeze { shard: 0, to: Some(2), epoch: 3 }.execute(&mut bank), frozen);
}

#[test]
fn a_mover_that_keeps_a_shard_voids_the_freeze_of_one_that_has_given_up() {
    let mut bank = bank_in_epoch_3();
    assert_eq!(Freeze { shard: 0, to: None, epoch: 3 }.execute(&mut bank), Found::Staying);

    let late_freeze = Freeze { shard: 0, to: Some(1), epoch: 3 };
    assert_eq!(late_freeze.execute(&mut bank), Found::InLaterEpoch(4));
    assert!(is_serving(&mut bank));
}

/// The requests and replies as existing data directories have them.
mod stored {
    use serde::{Deserialize, Serialize};
    use shardbank::machine::{Delete, Deposit, Install};

    #[derive(Serialize, Deserialize)]
    pub enum Request {
        Deposit(Deposit),
        Freeze(Freeze),
        Install(Install),
        Delete(Delete),
    }

    #[derive(Serialize, Deserialize)]
    pub struct Freeze {
        pub shard: u64,
        pub to: Option<usize>,
    }

    #[derive(Serialize, Deserialize)]
    pub enum Reply {
        Deposit(Option<u64>),
        Freeze(Found),
        Install(()),
        Delete(()),
    }

    #[derive(Serialize, Deserialize)]
    pub enum Found {
        Absent,
        Staying,
        Leaving(usize, Install),
    }
}

#[test]
fn stored_requests_and_replies_are_readable() {
    let requests = Fingerprint::of::<stored::Request>();
    let replies = Fingerprint::of::<stored::Reply>();
    assert_eq!([requests.to_string(), replies.to_string()], ["4e967b2e", "88c4e8c3"]);
    assert!(requests.is_readable_as::<Request>());
    assert!(replies.is_readable_as::<Reply>());
}

#[test]
fn a_stored_freeze_without_an_epoch_has_the_same_effect_as_ever() {
    let mut bank = bank_in_epoch_3();
    let mut replay = |to| {
        let stored = labgob::encode(&stored::Request::Freeze(stored::Freeze { shard: 0, to }));
        let Reply::Freeze(found) = bank.do_op(labgob::decode(&stored.unwrap()).unwrap()) else {
            panic!("the reply is of another kind than the request");
        };
        found
    };

    assert_eq!(replay(None), Found::Staying);
    let install = Install { shard: 0, epoch: 4, balances: [(0, 100)].into() };
    assert_eq!(replay(Some(1)), Found::Leaving(1, install));
}
