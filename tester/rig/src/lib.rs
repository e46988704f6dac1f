//! What the tests with real processes share: programs, ports, folders, servers, links and a
//! browser.
//!
//! Start with `Servers`, which combines the other parts. Every process is killed when its value is
//! dropped, and every wait has a timeout. A function that cannot do its job panics, and the failing
//! test then keeps its folder and prints the end of each log in it.

#![doc(hidden)]
#![expect(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "processes cannot be simulated, and the tests of pages should not have to build labrt"
)]

pub mod browser;
#[path = "../../runner/src/cargo_paths.rs"]
mod cargo_paths;
mod devtools;
mod folder;
mod http;
mod open_files;
mod ports;
mod process;
mod proxy;
mod servers;
#[cfg(test)]
mod tests;
mod wait;

pub use cargo_paths::{build_folder, package_folder, program, target_folder, temporary_folder};
pub use folder::Folder;
pub use http::{get, wait_until_ready};
pub use open_files::{in_own_process, raise_file_limit};
pub use ports::Ports;
pub use process::{Process, is_installed, kill, succeeds, text, this_test};
pub use proxy::{Conditions, Proxy};
pub use servers::{Servers, init};
pub use wait::{wait_for, wait_for_ok, wait_until};
