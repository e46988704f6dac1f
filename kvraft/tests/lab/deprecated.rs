//! The names that the harness had in earlier releases, so that tests from then still compile.
//! Each forwards to its successor. Our tests use none of them, so you need not read this file.
#![allow(deprecated, dead_code, unused_imports, reason = "only other people's tests use these")]

use kvraft::versioned::KvServer;
use rsm::StateMachine;
use tester::kv::KvHarness;
use tester::{Finding, Findings};

use super::call_record::Penalty;
use super::{Found, Running, Servers, Versioned};

impl Servers {
    #[deprecated = "use `start_versioned`"]
    pub fn set_up_versioned(self, title: &str, random_keys: bool) -> (KvHarness, Versioned) {
        self.start_versioned_with(title, random_keys, |server| server)
    }

    #[deprecated = "use `start_versioned_with`"]
    pub fn set_up_versioned_with(
        self,
        title: &str,
        random_keys: bool,
        configure: impl Fn(KvServer) -> KvServer + Send + Sync + 'static,
    ) -> (KvHarness, Versioned) {
        self.start_versioned_with(title, random_keys, configure)
    }
}

impl<M: StateMachine> Running<M> {
    #[deprecated = "use `divergent_server`, or read a machine through `replica`"]
    pub fn states(&self) -> Vec<Vec<u8>> {
        self.encoded_states()
    }

    #[deprecated = "use `divergent_server`"]
    pub fn differing(&self) -> Option<usize> {
        self.divergent_server()
    }
}

impl Penalty {
    #[deprecated = "use `Findings::record_violation`"]
    pub fn fail_unless_tolerated(finding: Finding) {
        Findings::of_run().record_violation(finding);
    }
}

#[deprecated = "every test enforces this rule"]
pub const RETRY_RULE: &str = "a clerk retries until its deadline";
#[deprecated = "every test enforces this rule"]
pub const MAYBE_RULE: &str = "ErrMaybe means that a retry was rejected";

#[deprecated = "use `readings::read_at`"]
pub fn read_at(harness: &KvHarness, server: usize, keys: &[String]) -> Vec<Found> {
    let readings = crate::readings::read_at(harness, server, keys);
    readings.into_iter().map(|reading| reading.found).collect()
}

#[deprecated = "use `readings::describe_found`"]
pub fn in_words(found: &Found) -> String {
    crate::readings::describe_found(found)
}
