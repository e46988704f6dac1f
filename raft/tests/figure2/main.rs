//! Every rule of the paper's Figure 2 and of Sections 6 to 8, each shown by a small test of the
//! pure core.
//!
//! A test puts one server (or several, for Figure 8) into a state, sends it an event, and checks
//! the resulting effects. Begin with `elections`, which has one test for each basic rule.
//! `maintenance/figure-2.md` lists the tests of each rule, and `table` checks that list.
//!
//! Three modules have no tests: `harness` runs the server under test, `notation` builds logs and
//! messages, and `disk` executes saves.

#![forbid(unsafe_code)]
#![allow(unreachable_pub, reason = "the files of this test program share their helpers")]
#![allow(unused_must_use, reason = "a test ignores effects in order to lose their messages")]

mod all_servers;
mod append_entries;
mod candidates;
mod disk;
mod elections;
mod figure_8;
mod followers;
mod harness;
mod install_snapshot;
mod leaders;
mod marks;
mod members;
mod notation;
mod reads;
mod replies;
mod request_vote;
mod restart;
mod table;
