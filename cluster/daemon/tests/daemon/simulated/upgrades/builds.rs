//! Builds of an account. Each follows the steps of docs/services/upgrade.md for its changes.
//!
//! ```text
//!   first ─┬─▶ more_requests
//!          ├─▶ longer_replies
//!          └─▶ with_fee ─┬─▶ with_higher_fee
//!                        └─▶ tidied
//! ```
//! A build takes seconds to compile, so some combine changes that do not affect each other. Their
//! types have the same names, because names are part of the stored data.

#[path = "../../../../../../labgob/json/src/lib.rs"]
#[allow(dead_code, reason = "only the attribute is used, and not the wrapper")]
mod labgob_json;

use std::ops::RangeInclusive;

use rsm::StateMachine;
use rsm::exactly_once::Service;
use rsm::queries::Queries;
use serde::{Deserialize, Serialize};

/// The name of the fixture's own service, under which it finds the metrics.
const NAME: &str = "Sum";

// A build uses these types unless it defines its own.

#[derive(Clone, Serialize, Deserialize)]
pub enum Request {
    Deposit {
        #[serde(with = "labgob_json")]
        payment: Payment,
    },
    Withdraw {
        amount: u64,
    },
}

#[derive(Clone, Serialize, Deserialize)]
#[serde(tag = "kind")]
pub enum Payment {
    Cash { amount: u64 },
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub struct Receipt {
    pub balance: u64,
}

impl Request {
    /// Changes the balance. Only a deposit costs the fee.
    fn execute(self, balance: &mut u64, fee: u64) -> Receipt {
        match self {
            Request::Deposit { payment: Payment::Cash { amount } } => *balance += amount - fee,
            Request::Withdraw { amount } => *balance -= amount,
        }
        Receipt { balance: *balance }
    }
}

/// Version 0 charges nothing.
pub mod first {
    use super::*;

    #[derive(Default, Serialize, Deserialize)]
    pub struct Account {
        pub balance: u64,
    }

    impl StateMachine for Account {
        type Request = Request;
        type Reply = Receipt;

        fn do_op(&mut self, request: Request) -> Receipt {
            request.execute(&mut self.balance, 0)
        }
    }

    impl Queries for Account {
        type Query = ();
        type Answer = Receipt;

        fn query(&self, (): &()) -> Option<Receipt> {
            Some(Receipt { balance: self.balance })
        }
    }

    impl Service for Account {
        const NAME: &'static str = NAME;
    }
}

/// Adds a request, a field of a request, a field of the state, and a grown JSON type.
pub mod more_requests {
    use super::*;

    #[derive(Clone, Serialize, Deserialize)]
    pub enum Request {
        Deposit {
            #[serde(with = "labgob_json")]
            payment: Payment,
        },
        Withdraw {
            amount: u64,
            #[serde(default)]
            tip: u64,
        },
        /// Exchanges the balance and the savings.
        Swap,
        DepositV2 {
            #[serde(with = "labgob_json")]
            payment: PaymentV2,
        },
    }

    #[derive(Clone, Serialize, Deserialize)]
    #[serde(tag = "kind")]
    pub enum PaymentV2 {
        Cash {
            amount: u64,
            #[serde(default)]
            change: u64,
        },
        Voucher,
    }

    #[derive(Default, Serialize, Deserialize)]
    pub struct Account {
        balance: u64,
        #[serde(default)]
        savings: u64,
    }

    impl StateMachine for Account {
        type Request = Request;
        type Reply = Receipt;

        fn do_op(&mut self, request: Request) -> Receipt {
            match request {
                Request::Deposit { payment: Payment::Cash { amount } } => self.balance += amount,
                Request::Withdraw { amount, tip } => self.balance -= amount + tip,
                Request::Swap => std::mem::swap(&mut self.balance, &mut self.savings),
                Request::DepositV2 { payment } => match payment {
                    PaymentV2::Cash { amount, change } => self.balance += amount - change,
                    PaymentV2::Voucher => self.balance += 5,
                },
            }
            Receipt { balance: self.balance }
        }
    }

    impl Service for Account {
        const NAME: &'static str = NAME;
    }
}

/// Adds a field to the reply and the answer, and renames a type, a variant and a field.
pub mod longer_replies {
    use super::*;

    #[derive(Clone, Serialize, Deserialize)]
    pub enum Request {
        Deposit {
            #[serde(with = "labgob_json")]
            payment: Payment,
        },
        #[serde(rename = "Withdraw")]
        Spend { amount: u64 },
    }

    #[derive(Clone, PartialEq, Serialize, Deserialize)]
    pub struct Receipt {
        balance: u64,
        #[serde(default)]
        cents: Option<u64>,
    }

    #[derive(Default, Serialize, Deserialize)]
    #[serde(rename = "Account")]
    pub struct Wallet {
        #[serde(rename = "balance")]
        funds: u64,
    }

    impl Wallet {
        fn receipt(&self) -> Receipt {
            Receipt { balance: self.funds, cents: Some(100 * self.funds) }
        }
    }

    impl StateMachine for Wallet {
        type Request = Request;
        type Reply = Receipt;

        fn do_op(&mut self, request: Request) -> Receipt {
            match request {
                Request::Deposit { payment: Payment::Cash { amount } } => self.funds += amount,
                Request::Spend { amount } => self.funds -= amount,
            }
            self.receipt()
        }
    }

    impl Queries for Wallet {
        type Query = ();
        type Answer = Receipt;

        fn query(&self, (): &()) -> Option<Receipt> {
            Some(self.receipt())
        }
    }

    impl Service for Wallet {
        const NAME: &'static str = NAME;
    }
}

/// Version 1 charges 1.
pub mod with_fee {
    use super::*;

    #[derive(Default, Serialize, Deserialize)]
    pub struct Account {
        balance: u64,
        #[serde(default)]
        has_fee: bool,
    }

    impl StateMachine for Account {
        type Request = Request;
        type Reply = Receipt;

        const VERSION: u32 = 1;

        fn upgraded(&mut self, versions: RangeInclusive<u32>) {
            if versions.contains(&1) {
                self.has_fee = true;
            }
        }

        fn do_op(&mut self, request: Request) -> Receipt {
            let fee = if self.has_fee { 1 } else { 0 };
            request.execute(&mut self.balance, fee)
        }
    }

    impl Service for Account {
        const NAME: &'static str = NAME;
    }
}

/// Version 2 charges 10, and adds a request.
pub mod with_higher_fee {
    use super::*;

    #[derive(Clone, Serialize, Deserialize)]
    pub enum Request {
        Deposit {
            #[serde(with = "labgob_json")]
            payment: Payment,
        },
        Withdraw {
            amount: u64,
        },
        Read,
    }

    #[derive(Default, Serialize, Deserialize)]
    pub struct Account {
        balance: u64,
        #[serde(default)]
        has_fee: bool,
        #[serde(default)]
        has_higher_fee: bool,
    }

    impl StateMachine for Account {
        type Request = Request;
        type Reply = Receipt;

        const VERSION: u32 = 2;

        fn upgraded(&mut self, versions: RangeInclusive<u32>) {
            if versions.contains(&1) {
                self.has_fee = true;
            }
            if versions.contains(&2) {
                self.has_higher_fee = true;
            }
        }

        fn do_op(&mut self, request: Request) -> Receipt {
            let earlier_fee = if self.has_fee { 1 } else { 0 };
            let fee = if self.has_higher_fee { 10 } else { earlier_fee };
            match request {
                Request::Deposit { payment: Payment::Cash { amount } } => {
                    self.balance += amount - fee;
                }
                Request::Withdraw { amount } => self.balance -= amount,
                Request::Read => {}
            }
            Receipt { balance: self.balance }
        }
    }

    impl Service for Account {
        const NAME: &'static str = NAME;
    }
}

/// Version 1 again, without the behaviour of version 0.
pub mod tidied {
    use super::*;

    #[derive(Default, Serialize, Deserialize)]
    pub struct Account {
        balance: u64,
        #[serde(default)]
        has_fee: bool,
    }

    impl StateMachine for Account {
        type Request = Request;
        type Reply = Receipt;

        const VERSION: u32 = 1;

        fn upgraded(&mut self, versions: RangeInclusive<u32>) {
            if versions.contains(&1) {
                self.has_fee = true;
            }
        }

        fn do_op(&mut self, request: Request) -> Receipt {
            assert!(self.has_fee, "this log needs a build that still has version 0's behaviour");
            request.execute(&mut self.balance, 1)
        }
    }

    impl Service for Account {
        const NAME: &'static str = NAME;
    }
}

/// Version 1 moves the balance to a wider field. Later versions change nothing more.
pub mod widened {
    use super::*;

    #[derive(Default, Serialize, Deserialize)]
    pub struct Account<const VERSION: u32> {
        balance: u64,
        #[serde(default)]
        wide_balance: Option<u128>,
    }

    impl<const VERSION: u32> StateMachine for Account<VERSION> {
        type Request = Request;
        type Reply = Receipt;

        const VERSION: u32 = VERSION;

        /// A second copy would undo every request since the first.
        fn upgraded(&mut self, versions: RangeInclusive<u32>) {
            if versions.contains(&1) {
                self.wide_balance = Some(self.balance.into());
            }
        }

        fn do_op(&mut self, request: Request) -> Receipt {
            let Some(wide_balance) = &mut self.wide_balance else {
                return request.execute(&mut self.balance, 0);
            };

            // The fee shows that the step was taken.
            let mut balance = u64::try_from(*wide_balance).unwrap();
            let receipt = request.execute(&mut balance, 1);
            *wide_balance = balance.into();
            receipt
        }
    }

    impl<const VERSION: u32> Service for Account<VERSION> {
        const NAME: &'static str = NAME;
    }
}
