//! The commands that begin a cluster: [`init`](mod@init) with the service's initial state, and
//! [`restore`](mod@restore) with a backup.
//!
//! Each fills the data directory of one server, unless it finds a [`running_cluster`]. The servers
//! bootstrap later, when they meet, by the rules of [`identity`](crate::identity).

mod init;
mod restore;
mod running_cluster;

pub use init::InitialState;
pub(crate) use init::init;
pub use restore::restore;
