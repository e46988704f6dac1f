//! Turns Ctrl-C into a message for the loop that drives the workers, so that an interrupted command
//! can stop them and still report its results.

use std::sync::Arc;

use anyhow::Result;
use labrt::Mutex;
use labrt::channel::Sender;

use super::worker::Message;

/// Delivers Ctrl-C and requests to terminate to the running plan.
#[derive(Clone, Default)]
pub struct Interrupts {
    shared: Arc<Mutex<SignalState>>,
}

#[derive(Default)]
struct SignalState {
    /// Stays set, so that a signal between two plans stops the next one.
    has_arrived: bool,
    /// The channel of the latest plan.
    sender: Option<Sender<Message>>,
}

impl Interrupts {
    /// Handles these signals from now on.
    pub fn catch() -> Result<Interrupts> {
        let interrupts = Interrupts::default();
        let shared = interrupts.shared.clone();
        ctrlc::set_handler(move || {
            let mut state = shared.lock();
            state.has_arrived = true;
            if let Some(sender) = &state.sender {
                // This fails between two plans, and the next one then sees the flag.
                let _ = sender.send(Message::Interrupt);
            }
        })?;
        Ok(interrupts)
    }

    /// Directs signals to `sender`, including one that has already arrived.
    pub(super) fn send_to(&self, sender: &Sender<Message>) {
        let mut state = self.shared.lock();
        if state.has_arrived {
            let _ = sender.send(Message::Interrupt);
        }
        state.sender = Some(sender.clone());
    }
}
