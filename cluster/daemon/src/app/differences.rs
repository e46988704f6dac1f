//! What an operator sees of a server whose replies differ from a leader's, and the option with
//! which it serves anyway. rsm finds the difference, and [withdraws](rsm::Rsm::has_withdrawn) it.

use rsm::{Rsm, StateMachine};

use crate::monitoring::health::{Page, Readiness};
use crate::process::Process;

/// Stands for the option, where the command line is hard to change, as in a systemd unit.
const VARIABLE: &str = "RSM_SERVE_DESPITE_DIFFERENCES";

const WITHDRAWN: &str = "this server has withdrawn, because its replies differ: see the log";

/// What a server does when it finds that its replies differ.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum OnDifference {
    Withdraw,
    KeepServing,
}

/// The option of `serve`. A configuration file cannot set it, because it is only for one repair.
#[derive(clap::Args)]
pub(super) struct Switch {
    /// Keep serving if this server's replies differ from a leader's, although its state may
    /// contradict what clients were told. Only for the repair in docs/servers/repair.md
    /// [env: RSM_SERVE_DESPITE_DIFFERENCES=1]
    #[arg(long)]
    serve_despite_differences: bool,
}

impl Switch {
    /// What the operator has chosen. A simulated process has no environment.
    pub(super) fn choice(&self, process: &Process) -> OnDifference {
        let has_variable =
            process.is_real() && std::env::var_os(VARIABLE).is_some_and(|value| value == "1");
        if self.serve_despite_differences || has_variable {
            OnDifference::KeepServing
        } else {
            OnDifference::Withdraw
        }
    }
}

/// Makes a check of readiness fail if the server has withdrawn. That is decided at the end of the
/// check, because the server may find the difference while it catches up.
pub(super) fn fail_if_withdrawn<M: StateMachine>(rsm: &Rsm<M>, on_result: Readiness) -> Readiness {
    let rsm = rsm.clone();
    Box::new(move |result| on_result(if rsm.has_withdrawn() { Err(WITHDRAWN) } else { result }))
}

/// Adds the metric `replies_differ`, after the service's `prefix`.
pub(super) fn add_metric<M: StateMachine>(page: &mut Page, prefix: &str, rsm: &Rsm<M>) {
    let help = "1 if this server's replies have differed from a leader's since it started.";
    page.number(&format!("{prefix}_replies_differ"), "gauge", help, rsm.has_differed().into());
}
