//! What clients get from servers: the protocols and their limits, and answers from real servers
//! that pause, stop, or have little memory.

#[path = "../redis/mod.rs"]
mod redis;

mod backups;
mod durability;
mod files;
mod first_start;
mod followers;
mod front;
mod http2;
mod links;
mod manual;
#[cfg(target_os = "linux")]
mod memory;
mod once;
mod operating;
mod reference;
mod roles;
mod servers;
mod strace;
mod tls;
