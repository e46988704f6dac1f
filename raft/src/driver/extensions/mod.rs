//! What real servers need beyond the labs. You can skip all of it when you read the driver.
//!
//! | module | what it adds |
//! |---|---|
//! | `members`, `directory` | membership changes (§6) |
//! | `reads` | linearizable reads without a log entry (§8) |
//! | `transfer` | leadership transfer and graceful shutdown (dissertation §3.10) |
//! | `parts` | large snapshots in chunks (Figure 13) |
//! | `real_disks` | the state of a disk that is slow or full |
//! | `contradiction` | a stop instead of a panic if a leader contradicts a committed entry |
//! | `offline` | changes to the disk of a stopped server |

pub(super) mod contradiction;
pub(super) mod directory;
pub(super) mod members;
pub(super) mod offline;
pub(super) mod parts;
pub(super) mod reads;
mod real_disks;
pub(super) mod transfer;
