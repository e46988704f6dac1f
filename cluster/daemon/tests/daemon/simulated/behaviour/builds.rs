//! Successive builds of an account whose fee for a deposit changes. The manual quotes them.
//!
//! A request is the amount to deposit, and the reply is the balance. The builds' types have the
//! same name, because names are part of the stored data.

use rsm::StateMachine;
use rsm::exactly_once::Service;
use serde::{Deserialize, Serialize};

/// Version 0 charges nothing.
pub mod free {
    use super::*;

    #[derive(Default, Serialize, Deserialize)]
    pub struct Account {
        balance: u64,
    }

    impl StateMachine for Account {
        type Request = u64;
        type Reply = u64;

        fn do_op(&mut self, deposit: u64) -> u64 {
            self.balance = self.balance.saturating_add(deposit);
            self.balance
        }
    }

    impl Service for Account {
        const NAME: &'static str = "Account";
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
        type Request = u64;
        type Reply = u64;

        const VERSION: u32 = 1;

        fn upgraded(&mut self, version: u32) {
            self.has_fee = version >= 1;
        }

        fn do_op(&mut self, deposit: u64) -> u64 {
            let fee = if self.has_fee { 1 } else { 0 };
            self.balance = self.balance.saturating_add(deposit.saturating_sub(fee));
            self.balance
        }
    }

    impl Service for Account {
        const NAME: &'static str = "Account";
    }
}

/// Version 2 charges 10.
pub mod with_higher_fee {
    use super::*;

    #[derive(Default, Serialize, Deserialize)]
    pub struct Account {
        balance: u64,
        #[serde(default)]
        has_fee: bool,
        #[serde(default)]
        has_higher_fee: bool,
    }

    impl StateMachine for Account {
        type Request = u64;
        type Reply = u64;

        const VERSION: u32 = 2;

        fn upgraded(&mut self, version: u32) {
            self.has_fee = version >= 1;
            self.has_higher_fee = version >= 2;
        }

        fn do_op(&mut self, deposit: u64) -> u64 {
            let earlier_fee = if self.has_fee { 1 } else { 0 };
            let fee = if self.has_higher_fee { 10 } else { earlier_fee };
            self.balance = self.balance.saturating_add(deposit.saturating_sub(fee));
            self.balance
        }
    }

    impl Service for Account {
        const NAME: &'static str = "Account";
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
        type Request = u64;
        type Reply = u64;

        const VERSION: u32 = 1;

        fn upgraded(&mut self, version: u32) {
            self.has_fee = version >= 1;
        }

        fn do_op(&mut self, deposit: u64) -> u64 {
            assert!(self.has_fee, "this log needs a build that still has version 0's behaviour");
            let fee = 1;
            self.balance = self.balance.saturating_add(deposit.saturating_sub(fee));
            self.balance
        }
    }

    impl Service for Account {
        const NAME: &'static str = "Account";
    }
}
