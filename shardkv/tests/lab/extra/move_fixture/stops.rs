//! A *stop* names one of the RPCs that a controller sends to the leaders of the groups and to the
//! *store*, which keeps the configuration. For example:
//!
//! ```text
//!   call   Get store   Put store   Freeze to G1   Install to G2   Delete to G1   Put store
//!   stop   Get 0       Put 0       Freeze 0       Install 0       Delete 0       Put 1
//! ```
//! Each solution makes different calls, so a test finds the stops in an undisturbed change, and
//! then uses each in a similar one. Each method is counted separately, so a stop still means the
//! same step if the controller reads the store more often in that change.

use kvapi::Get;
use labrpc::Method as _;
use tester::ServerName;

use super::sample;
use crate::proxy::{Call, Proxy};

/// A call of a controller, at which a test can stop it.
#[derive(Clone, Copy)]
pub struct Stop {
    is_to_store: bool,
    /// `None` stands for any method.
    method: Option<&'static str>,
    /// How many such calls come before this one.
    earlier_calls: usize,
}

impl Stop {
    /// The first call to any group. A controller must have recorded its change by then.
    pub const FIRST_AT_GROUPS: Stop = Stop { is_to_store: false, method: None, earlier_calls: 0 };

    /// The stops at the selected ones of these calls, or a sample of them if there are many.
    pub(super) fn list(calls: &[Call], is_selected: impl Fn(&Call) -> bool) -> Vec<Stop> {
        let mut stops = Vec::new();
        for (index, call) in calls.iter().enumerate().filter(|(_, call)| is_selected(call)) {
            let method = Some(call.request.method);
            let first = Stop { is_to_store: call.is_to_store(), method, earlier_calls: 0 };
            let earlier_calls = calls[..index].iter().filter(|call| first.counts(call)).count();
            stops.push(Stop { earlier_calls, ..first });
        }
        sample(stops)
    }

    pub fn is_at_store(self) -> bool {
        self.is_to_store
    }

    /// Whether the call only reads the store, so that it makes no difference if it is executed.
    pub fn only_reads(self) -> bool {
        self.is_to_store && self.method == Some(Get::METHOD)
    }

    /// Makes `proxy` count the calls to `servers`, and hold back this one and all later ones.
    pub(super) fn set(self, proxy: &Proxy, servers: Vec<ServerName>) {
        proxy.close_after_selected(self.earlier_calls, servers, move |call| self.counts(call));
    }

    fn counts(self, call: &Call) -> bool {
        call.is_to_store() == self.is_to_store
            && self.method.is_none_or(|method| method == call.request.method)
    }
}

/// Selects every call as a stop.
pub fn any_call(_call: &Call) -> bool {
    true
}
