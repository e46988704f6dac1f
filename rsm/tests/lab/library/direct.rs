//! Access to a server from the test's node. Handouts lack this file, so a test that students get
//! cannot call their code on the wrong node.

use rsm::Rsm;

use crate::counter::Counter;
use crate::harness::Fixture;

impl Fixture {
    /// The rsm of a server. Calls run on the caller's node.
    pub fn server(&self, index: usize) -> Rsm<Counter> {
        self.rsm(index).call(Rsm::clone)
    }
}
