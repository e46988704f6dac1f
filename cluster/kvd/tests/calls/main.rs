//! What clients get from real servers that pause, stop, or have little memory.

mod files;
mod followers;
mod http2;
mod manual;
#[cfg(target_os = "linux")]
mod memory;
mod once;
mod operating;
mod servers;
