//! The stored types of one service in three successive releases. Each release only appends
//! variants, or fields with defaults, so it must be able to read what the earlier ones wrote.
//!
//! Fingerprints ignore modules, so labgob takes `first::State` and `second::State` for two
//! definitions of the same type.

/// A service in its first release.
pub mod first {
    use std::collections::BTreeMap;

    use serde::{Deserialize, Serialize};

    #[derive(PartialEq, Debug, Serialize, Deserialize)]
    pub enum Request {
        Add { name: String, amount: u64 },
        Read(String),
    }

    #[derive(PartialEq, Debug, Serialize, Deserialize)]
    pub struct Operation<R> {
        pub id: u64,
        pub request: R,
    }

    #[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
    pub struct Count {
        pub amount: u64,
    }

    #[derive(PartialEq, Debug, Serialize, Deserialize)]
    pub struct State {
        pub counts: BTreeMap<String, Count>,
    }

    pub fn state() -> State {
        let counts = (0..3).map(|n| (n.to_string(), Count { amount: n })).collect();
        State { counts }
    }
}

/// The second release adds a variant, a field of a variant, and fields at the top and in a map.
pub mod second {
    use std::collections::BTreeMap;

    use serde::{Deserialize, Serialize};

    pub use super::first::Operation;

    #[derive(PartialEq, Debug, Serialize, Deserialize)]
    pub enum Request {
        Add {
            name: String,
            amount: u64,
            #[serde(default)]
            urgent: bool,
        },
        Read(String),
        Take(String, u64),
    }

    #[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
    pub struct Count {
        pub amount: u64,
        #[serde(default = "one")]
        pub changes: u64,
    }

    fn one() -> u64 {
        1
    }

    #[derive(PartialEq, Debug, Serialize, Deserialize)]
    pub struct State {
        pub counts: BTreeMap<String, Count>,
        #[serde(default)]
        pub taken: Vec<Request>,
    }
}

/// The third release adds one more variant, and one more field everywhere.
pub mod third {
    use std::collections::BTreeMap;

    use serde::{Deserialize, Serialize};

    pub use super::first::Operation;

    #[derive(PartialEq, Debug, Serialize, Deserialize)]
    pub enum Request {
        Add {
            name: String,
            amount: u64,
            #[serde(default)]
            urgent: bool,
            #[serde(default)]
            by: Option<String>,
        },
        Read(String),
        Take(String, u64),
        Reset,
    }

    #[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
    pub struct Count {
        pub amount: u64,
        #[serde(default)]
        pub changes: u64,
        #[serde(default)]
        pub note: Option<Box<Count>>,
    }

    #[derive(PartialEq, Debug, Serialize, Deserialize)]
    pub struct State {
        pub counts: BTreeMap<String, Count>,
        #[serde(default)]
        pub taken: Vec<Request>,
        #[serde(default)]
        pub resets: u64,
    }
}
