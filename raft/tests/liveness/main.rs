//! The rules that go beyond the paper, each shown by a small test of the pure core. They keep a
//! group available while some of its servers are cut off, are slow, or have lost their disks.
//!
//! | module | subject |
//! |---|---|
//! | `pre_vote`, `check_quorum` | keeping a healthy leader, and replacing one that is cut off |
//! | `transfer` | handing the leadership to another server |
//! | `pipelining`, `large_requests` | replication over slow links |
//! | `own_disk`, `follower_disks` | replication with slow or full disks |
//! | `retention`, `catching_up` | followers that are behind the leader's snapshot |
//! | `overload` | limits on uncommitted entries |
//! | `slow_disks` | elections in which saving a vote takes long |
//! | `empty_disks`, `recovery`, `recovery_leader` | a server that has lost its disk |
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

mod catching_up;
mod check_quorum;
mod empty_disks;
mod follower_disks;
mod large_requests;
mod library;
mod overload;
mod own_disk;
mod pipelining;
mod pre_vote;
mod recovery;
mod recovery_leader;
mod retention;
mod slow_disks;
mod transfer;
