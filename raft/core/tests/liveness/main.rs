//! The rules that go beyond the paper, each shown by a small test of the pure core. They keep a
//! group available while some of its servers are cut off, are slow, or have lost their disks.
//!
//! | module | subject |
//! |---|---|
//! | `pre_vote`, `check_quorum` | keeping a healthy leader, and replacing one that is cut off |
//! | `transfer` | handing the leadership to another server |
//! | `replication`, `sending` | slow links, slow disks, and followers that are far behind |
//! | `slow_disks` | elections in which saving a vote takes long |
//! | `recovery` | a server that has lost its disk |
//!
//! The tests use the `harness`, `notation` and `disk` of the tests of Figure 2, to which `helpers`
//! adds what only the extensions need.

#![forbid(unsafe_code)]
#![allow(unreachable_pub, reason = "the files of this test program share their helpers")]
#![allow(dead_code, reason = "some of the shared helpers serve only the tests of Figure 2")]
#![allow(unused_must_use, reason = "a test ignores effects in order to lose their messages")]

#[path = "../figure2/disk.rs"]
mod disk;
#[path = "../figure2/harness.rs"]
mod harness;
mod helpers;
#[path = "../figure2/notation.rs"]
mod notation;

mod check_quorum;
mod library;
mod pre_vote;
mod recovery;
mod replication;
mod sending;
mod slow_disks;
mod transfer;
