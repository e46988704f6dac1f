//! RPC over a simulated network that loses, delays and reorders messages.
//!
//! A [`Network`] is a LAN inside one process. A [`ClientEnd`] is a caller's handle to exactly one
//! [`Server`]. A server offers [`Service`]s, and a service has typed [`Method`]s. Tests can change
//! connections, enabled ends and faults at any time.
//!
//! # Guarantees of `call`
//!
//! 1. [`ClientEnd::call`] blocks until the call has ended. It needs no timeout, with one exception:
//!    a handler that never returns, while its server stays registered and the end stays enabled.
//! 2. `Ok(reply)`: the handler ran, and this is its reply. It ran once, or twice if
//!    [`LinkFaults::duplicate`] is set.
//! 3. `Err(CallError::NoReply)`: no reply came. The handler may have run, may still run, or may
//!    never run.
//! 4. If a server is deleted, replaced, crashed or cut off while the handler runs, the call ends
//!    with `NoReply` within 100 ms of that moment, whatever the handler does. One kind of reply
//!    still arrives: one that [long reordering](Network::set_long_reordering) holds back, because
//!    it has already left the server.
//! 5. Any number of calls may be in flight on one end. They reach the server in any order.
//! 6. Arguments and replies travel as bytes: caller and handler never share memory.
//! 7. Every other error is a mistake in the program. Its text names the known services or methods.
//! 8. After [`Network::cleanup`], and after the last [`Network`] handle is dropped, calls in flight
//!    end and new calls return at once.
//!
//! # The path of one call
//!
//! ```text
//!   caller's task                      the network                          server's node
//!   ─────────────                      ───────────                          ─────────────
//!   encode ───────────▶ accept: count it, sample end, server, flags
//!                         │
//!                         ├─ end off, not connected, no server ─▶ wait 0..99 ms ──▶ NoReply
//!                         │                          (0..6999 ms with long delays)
//!                         ▼
//!                       latency; unreliable: 0..26 ms more
//!                         ├─ unreliable, 1 in 10: request lost ─▶ NoReply
//!                         └─────────────────────────────────────▶ a task of its own:
//!                                                                 decode, handler, encode
//!                       latency ◀───────────────────────────────────┘
//!                         │
//!                         ├─ server dead by now ────────────────▶ NoReply
//!                         ├─ unreliable, 1 in 10: reply lost ───▶ NoReply
//!                         ├─ long reordering, 2 in 3: 200..2199 ms later
//!   decode ◀──────────────┘
//! ```
//!
//! A call considers its server dead if the end is disabled or deleted, or if another object is
//! registered under the server's name. The call then ends, even if its handler still runs.
//!
//! The latency is 0.1 to 0.5 ms in a simulation and zero on threads ([`Network::set_latency`]).
//! Without latency, virtual time would stand still while callers repeat their calls. A reliable
//! network adds no other delay. [`LinkFaults`] has faults that the course's network does not have.
//!
//! Requests that need no wait can be handled without a task ([`Service::quick_method`]).
//!
//! # Example
//! ```
//! use labrpc::{Method, Network, Server, Service};
//!
//! struct Shout;
//! impl Method for Shout {
//!     const SERVICE: &'static str = "Echo";
//!     const METHOD: &'static str = "Shout";
//!     type Args = String;
//!     type Reply = String;
//! }
//!
//! # fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let network = Network::new();
//! let echo = Service::new("Echo").method::<Shout>(|word| word.to_uppercase());
//! network.add_server("server", Server::new().add(echo));
//!
//! let end = network.make_end("client")?;
//! network.connect("client", "server")?;
//! network.enable("client", true)?;
//! assert_eq!(end.call::<Shout>(&"hello".to_owned())?, "HELLO");
//! # Ok(())
//! # }
//! ```
#![forbid(unsafe_code)]

mod caller;
mod calls;
mod client_end;
mod early_builds;
mod error;
mod fault;
mod frame;
mod in_flight;
mod name;
mod network;
pub mod observer;
mod server;
pub mod servers;
mod service;
mod text;
mod transport;

/// The largest size of encoded arguments and of an encoded reply: 1 GiB.
///
/// Messages contain many values, such as log entries, snapshots and shards. The limit is therefore
/// larger than [`labgob::LIMIT`], which applies to single values.
pub const MESSAGE_LIMIT: usize = 1 << 30;

pub use caller::Caller;
pub use client_end::{ClientEnd, Encoded};
pub use error::{CallError, Failure, NetworkError};
pub use fault::LinkFaults;
pub use name::Name;
pub use network::{Network, Traffic};
pub use server::Server;
pub use servers::{Answered, NEVER, NoServers, Servers, Unanswered};
pub use service::{Method, Responder, Service, Unhandled};
pub use transport::{Answer, Request, Transport};
