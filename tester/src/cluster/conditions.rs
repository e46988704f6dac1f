//! Emits the network faults that a test injects by itself, so that the report and the HTML page of
//! a failed run show every fault in force. A fault schedule emits its own events.

use labrpc::LinkFaults;
use labrt::events::{self, Fault};

/// Emits an event saying that the whole network, or its replies, are in this state from now on.
/// `None` is the normal state.
pub(crate) fn emit_network(name: &str, state: Option<&str>) {
    let state = || state.map(str::to_owned);
    events::emit(|| Fault::Condition { name: name.to_owned(), nodes: Vec::new(), state: state() });
}

/// Emits an event saying that calls from one server to another have these faults from now on.
pub(crate) fn emit_link(from: &str, to: &str, faults: &LinkFaults) {
    events::emit(|| Fault::Condition {
        name: "link".to_owned(),
        nodes: vec![from.to_owned(), to.to_owned()],
        state: describe(faults),
    });
}

/// Lists the effects of `faults` in words, or returns `None` for a healthy link.
fn describe(faults: &LinkFaults) -> Option<String> {
    let possible_effects = [
        (faults.cut_requests, "requests are dropped"),
        (faults.cut_replies, "replies are dropped"),
        (!faults.latency.is_zero() || faults.long_delay > 0.0, "messages are delayed"),
        (faults.loss > 0.0 || faults.corrupt > 0.0, "some messages are lost"),
        (faults.duplicate > 0.0, "some requests are duplicated"),
        (faults.patience.is_some(), "slow calls time out"),
    ];
    let effects: Vec<&str> = possible_effects
        .into_iter()
        .filter(|(applies, _)| *applies)
        .map(|(_, text)| text)
        .collect();
    if effects.is_empty() { None } else { Some(effects.join(", ")) }
}
