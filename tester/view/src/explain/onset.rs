//! Tells the *story* of a stuck run, the numbered steps of its report, from a trace that ends soon
//! after the run has stopped making progress.
//!
//! Such a trace proves nothing about the time after its end. So the story is told as if the run had
//! failed there, and a step marks that point. Only the check's own steps can follow it:
//!
//! ```text
//! trace   0.8 s  controller sends G2.S0 (leader) DeleteShard {shard: 3}; the reply is Ok
//! check   1.0 s  clerk 0 calls Get(k)
//!         3.0 s  the log ends here, and the steps above cover only this part of the run
//! check  61.0 s  Get(k) has still not returned
//! ```

use super::draft::printable;
use super::{Draft, Evidence, Explanation, Remark, Step, Weight, step_lines};
use crate::Run;
use crate::time::format_time;
use crate::timeline::Timeline;

const TITLE: &str = "how the run got stuck";
const END_OF_TRACE: &str = "the log ends here, and the steps above cover only this part of the run";

impl Timeline {
    /// Like [`explain`](Timeline::explain), for a trace that ends long before the failure. The
    /// story ends with the trace, but the lines for the terminal have the check's later steps too.
    #[doc(hidden)] // for the runner
    pub fn explain_onset(&self, run: &Run, evidence: &Evidence) -> Explanation {
        let (earlier_steps, mut later_steps): (Vec<Step>, Vec<Step>) =
            evidence.steps.iter().cloned().partition(|step| step.t < self.end);
        later_steps.sort_by_key(|step| step.t);

        let run = Run { focus: Some(self.end), failure: None, ..run.clone() };
        let observed = END_OF_TRACE.to_owned();
        let evidence =
            Evidence { observed, steps: earlier_steps, ends_early: true, ..evidence.clone() };
        let mut draft = self.draft(&run, &evidence);
        if evidence.steps.is_empty() {
            draft.add_first_attempt();
        }
        let Some(mut story) = draft.finish() else { return Explanation::default() };
        story.title = TITLE.to_owned();

        let mut steps = story.steps.clone();
        steps.extend(later_steps.iter().map(|step| printable(&step.with_short_names(self))));
        let mut lines = step_lines(TITLE, &steps);
        let label = format!("faults in force at {}", format_time(self.end));
        lines.extend(self.situation_lines(&story, &label));
        Explanation { clue: None, story: Some(story), lines }
    }
}

impl Draft<'_> {
    /// Adds the first attempt of the operation that is stuck, with a count in place of its retries.
    /// An attempt that has reached a leader is preferred.
    fn add_first_attempt(&mut self) {
        let Some(operation) = self.operation_at_failure() else { return };
        if self.goes_in_circles(operation) {
            return; // the first attempts at each group are steps already
        }

        let attempts = self.timeline.calls_of(operation);
        let to_leader = attempts.iter().find(|attempt| self.timeline.has_reached_leader(attempt));
        if let Some(first) = to_leader.or(attempts.first())
            && !self.is_shown(first)
        {
            self.add_call_with(Weight::Essential, first, Remark::Repeats);
        }
    }
}

#[cfg(test)]
mod tests {
    use events::{Cluster, Operation};

    use super::*;
    use crate::synthetic::{CLIENT, S0, S1, SECOND, Trace};

    fn explain(trace: Trace, run: &Run, evidence: &Evidence) -> String {
        Timeline::read(trace.records).explain_onset(run, evidence).lines.join("\n")
    }

    #[test]
    fn retries_at_several_servers_are_folded_into_the_first_attempt() {
        let mut trace = Trace::with_clerk();
        trace.add(SECOND, Operation::Called { clerk: 0, request: "get(k)".to_owned() });
        for (second, server) in (1..).zip([S0, S1, S0, S1]) {
            trace.send(second * SECOND, CLIENT, server, "Get {k}").reply("no");
        }

        let timeout = Evidence { is_over_time: true, ..Evidence::default() };
        let report = explain(trace, &Run::default(), &timeout);
        assert!(report.contains("the reply is no; it sends this 3 more times"), "{report}");
    }

    #[test]
    fn a_server_is_not_said_to_stay_down_beyond_the_trace() {
        let mut trace = Trace::with_servers(3);
        let server = trace.name(S0);
        trace.add(2 * SECOND, Cluster::Crashed { node: server.clone() });

        let run = Run { nodes: vec![server], ..Run::default() };
        let steps = vec![Step::new(SECOND, Vec::new(), "a call begins".to_owned())];
        let report = explain(trace, &run, &Evidence { steps, ..Evidence::default() });
        assert!(report.contains("S0 crashes\n"), "{report}");
    }
}
