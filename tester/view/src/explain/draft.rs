//! Collects candidates for the *story* of a failure, the few numbered steps in its report, and
//! selects those that fit.
//!
//! The other files of this module add methods to [`Draft`] that propose steps, in any order and
//! without regard to length. [`Draft::finish`] drops the lightest, and sorts the rest by time. With
//! room for three steps:
//!
//! ```text
//! Essential   4.0 s  S1 restarts              1. 2.0 s  S0 commits entry 1
//! Background  1.0 s  S0 becomes leader   ──▶  2. 4.0 s  S1 restarts
//! Helpful     2.0 s  S0 commits entry 1       3. 5.0 s  the test fails
//! ```

use super::messages::LATE_MESSAGE;
use super::{Evidence, Step, Story};
use crate::Run;
use crate::text::one_line;
use crate::time::Nanos;
use crate::timeline::{Call, Lane, MAX_TIME_SHIFT, Timeline};

/// The maximum number of steps in a story, including the failure.
const MAX_STEPS: usize = 6;
/// The same for a story that follows data from one group to another.
pub(super) const MAX_STEPS_WITH_MOVES: usize = 10;
/// The longest text of a step. Requests may contain long values.
const MAX_STEP_CHARS: usize = 320;

/// How much a story needs a step, in ascending order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Weight {
    /// The step only fills a story that would otherwise be short.
    Background,
    /// The step gives context, but the story makes sense without it.
    Helpful,
    /// The reader needs the step to understand the failure.
    Essential,
    /// The step suggests a mistake of its first node, but a correct solution may do the same.
    Suspect,
    /// No correct solution does this. Of several such steps, the earliest is the story's cause.
    Cause,
}

/// A step that the story may get.
#[derive(Clone)]
pub(crate) struct Proposal {
    pub(crate) weight: Weight,
    pub(crate) step: Step,
    /// `None` unless a client acts in the step.
    pub(super) action: Option<ClientAction>,
}

/// What a client does in a step. It can do all of these without any time passing, in this order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ClientAction {
    /// Its operation returns.
    Return,
    /// It begins its next operation.
    Invoke,
    /// It sends the RPC with this number. Later RPCs have higher ones.
    Send(u64),
}

/// A story while its steps are collected.
pub(crate) struct Draft<'a> {
    pub(super) timeline: &'a Timeline,
    pub(super) run: &'a Run,
    pub(super) evidence: &'a Evidence,
    /// The time of the failure. Later events are of no interest.
    pub(super) end: Nanos,

    /// In the order in which they were made, which is kept among steps of the same time, except
    /// for those with an [action](ClientAction).
    pub(crate) proposals: Vec<Proposal>,
    /// The last step, which is never dropped.
    pub(super) failure: Step,
    /// The number of steps that the story may have.
    pub(super) max_steps: usize,
    /// Whether the steps come from the evidence of a check, or are merely the latest events.
    pub(super) has_evidence: bool,
    /// The servers and times of the restarts that a step already mentions.
    pub(super) shown_restarts: Vec<(Lane, Nanos)>,

    /// The group whose logs are drawn below the story, if any.
    pub(super) log_group: Option<u64>,
    /// The index on which that picture is centred.
    pub(super) log_index: Option<u64>,
}

impl<'a> Draft<'a> {
    /// A draft that has only its last step: what the check has observed about these `subjects`.
    pub(super) fn new(
        timeline: &'a Timeline,
        run: &'a Run,
        evidence: &'a Evidence,
        subjects: &[Lane],
    ) -> Draft<'a> {
        let end = run.time_of_interest().unwrap_or(timeline.end);
        let failure = timeline.step(end, subjects, evidence.failure_text());
        Draft {
            timeline,
            run,
            evidence,
            end,
            proposals: Vec::new(),
            failure: failure.with_short_names(timeline),
            max_steps: MAX_STEPS,
            has_evidence: true,
            shown_restarts: Vec::new(),
            log_group: None,
            log_index: None,
        }
    }

    /// Proposes a step. If it was proposed before, it keeps the greater of the two weights.
    pub(super) fn propose(&mut self, weight: Weight, step: Step) {
        self.propose_action(weight, step, None);
    }

    /// Like [`propose`](Draft::propose), for a step in which a client may act.
    pub(super) fn propose_action(
        &mut self,
        weight: Weight,
        step: Step,
        action: Option<ClientAction>,
    ) {
        match self.proposals.iter_mut().find(|earlier| earlier.step == step) {
            Some(earlier) => earlier.weight = earlier.weight.max(weight),
            None => self.proposals.push(Proposal { weight, step, action }),
        }
    }

    /// Proposes a step of one node. `action` continues a sentence that begins with the node's name.
    pub(super) fn add_action(&mut self, weight: Weight, time: Nanos, lane: Lane, action: &str) {
        let text = format!("{} {action}", self.timeline.name(lane));
        self.propose(weight, self.timeline.step(time, &[lane], text));
    }

    /// Takes back the steps about a call.
    pub(super) fn withdraw(&mut self, call: &Call) {
        self.proposals.retain(|proposal| proposal.step.call != Some(call.number));
    }

    /// Chooses the group of `server` for the picture of the logs, unless one is chosen already.
    pub(super) fn show_logs_of(&mut self, server: Lane) {
        self.log_group = self.log_group.or(self.timeline.group_of(server));
    }

    /// The steps that have been proposed so far.
    pub(crate) fn steps(&self) -> impl Iterator<Item = &Step> {
        self.proposals.iter().map(|proposal| &proposal.step)
    }

    /// Whether a step is about this call.
    pub(super) fn is_shown(&self, call: &Call) -> bool {
        self.steps().any(|step| step.call == Some(call.number))
    }

    /// The time of the earliest step so far.
    pub(super) fn start(&self) -> Nanos {
        self.steps().map(|step| step.t).min().unwrap_or(self.end)
    }

    /// Whether the run tests Raft alone, without a service.
    pub(crate) fn tests_raft_alone(&self) -> bool {
        !self.evidence.has_service
            && !self.timeline.members.has_clients()
            && self.timeline.operations.is_empty()
    }

    /// The calls that the trace has, up to the failure.
    pub(super) fn calls(&self) -> std::slice::Iter<'a, Call> {
        self.timeline.calls_until(self.end).iter()
    }

    /// The calls from one node to another, up to the failure.
    pub(super) fn calls_between(
        &self,
        from: Lane,
        to: Lane,
    ) -> impl DoubleEndedIterator<Item = &'a Call> + use<'a> {
        self.calls().filter(move |call| call.from == Some(from) && call.to == Some(to))
    }

    /// When a server was last started before the failure; 0 if the trace does not have that.
    pub(super) fn last_start(&self, server: Lane) -> Nanos {
        self.timeline.last_start(server, self.end).unwrap_or(0)
    }

    /// Selects the steps of the story. `None` if it would only repeat the check's message.
    pub(super) fn finish(mut self) -> Option<Story> {
        self.proposals.retain(|proposal| proposal.step.t <= self.failure.t);
        if self.proposals.is_empty() && !self.has_evidence {
            return None;
        }

        self.drop_prompt_arrivals();
        self.drop_lightest();
        self.proposals.sort_by_key(|proposal| proposal.step.t);
        self.order_simultaneous_actions();

        let steps: Vec<Step> = self.steps().chain([&self.failure]).map(printable).collect();
        let title = if self.has_evidence {
            "how it happened"
        } else {
            "the last events before the failure"
        };
        Some(Story {
            title: title.to_owned(),
            cause: self.positions_weighing_at_least(Weight::Cause).next(),
            suspects: self.positions_weighing_at_least(Weight::Suspect).collect(),
            faults: self.faults_in_force(&steps),
            steps,
            group: self.log_group,
            index: self.log_index,
        })
    }

    /// Drops the arrival of a message if another step tells of its sending, which already says that
    /// it arrives. A late arrival is worth a step of its own.
    fn drop_prompt_arrivals(&mut self) {
        let about_calls: Vec<Step> =
            self.steps().filter(|step| step.call.is_some()).cloned().collect();
        self.proposals.retain(|Proposal { step, .. }| {
            !about_calls.iter().any(|sending| is_prompt_arrival(step, sending))
        });
    }

    /// Drops the lightest steps, earliest first, until the rest leave room for the failure.
    fn drop_lightest(&mut self) {
        loop {
            let proposals = self.proposals.iter().enumerate();
            let lightest = proposals.min_by_key(|(_, proposal)| (proposal.weight, proposal.step.t));
            let Some((position, lightest)) = lightest else { return };

            // A story that may be longer than usual does not spend the extra room on background.
            let is_background = lightest.weight == Weight::Background;
            let limit = if is_background { MAX_STEPS } else { self.max_steps };
            if self.proposals.len() < limit {
                return;
            }
            self.proposals.remove(position);
        }
    }

    /// Puts the actions of clients at one instant into their true order, within the places that
    /// they have among the sorted proposals. Their times cannot tell that order, because they are
    /// equal or have been shifted by a history.
    fn order_simultaneous_actions(&mut self) {
        let is_same_instant =
            |one: &Proposal, next: &Proposal| next.step.t - one.step.t <= MAX_TIME_SHIFT;
        for instant in self.proposals.chunk_by_mut(is_same_instant) {
            let mut actions = instant.to_vec();
            actions.retain(|proposal| proposal.action.is_some());
            actions.sort_by_key(|proposal| proposal.action);

            let places = instant.iter_mut().filter(|proposal| proposal.action.is_some());
            for (place, mut action) in places.zip(actions) {
                action.step.t = place.step.t; // the times of a story never decrease
                *place = action;
            }
        }
    }

    /// The positions of the proposals that have at least this weight.
    fn positions_weighing_at_least(&self, weight: Weight) -> impl Iterator<Item = usize> {
        (0..self.proposals.len()).filter(move |&position| self.proposals[position].weight >= weight)
    }

    /// The faults at the time of the failure, without those of clients that have no part in the
    /// story.
    fn faults_in_force(&self, steps: &[Step]) -> Vec<String> {
        let faults = self.timeline.all_faults(self.run, |client| self.takes_part(client, steps));
        let in_force = faults.iter().filter(|fault| fault.is_in_force_at(self.failure.t));
        in_force.map(|fault| one_line(&fault.text)).collect()
    }

    /// Whether one of the `steps` names a client. A client with a label, such as a controller, also
    /// takes part if it makes any call during the story.
    fn takes_part(&self, client: Lane, steps: &[Step]) -> bool {
        let timeline = self.timeline;
        if steps.iter().flat_map(|step| &step.nodes).any(|node| *node == timeline.lanes[client]) {
            return true;
        }

        let span = steps[0].t..=self.failure.t;
        let mut calls = timeline.calls.iter().filter(|call| span.contains(&call.sent));
        timeline.has_label(client) && calls.any(|call| call.from == Some(client))
    }
}

impl Timeline {
    /// A step in which the nodes of these lanes take part.
    pub(super) fn step(&self, time: Nanos, lanes: &[Lane], text: String) -> Step {
        Step::new(time, lanes.iter().map(|&lane| self.lanes[lane].to_owned()).collect(), text)
    }

    /// A step of `actor` that is about an RPC. The page highlights its arrows.
    pub(super) fn call_step(&self, time: Nanos, actor: Lane, call: &Call, text: String) -> Step {
        let peer = if call.from == Some(actor) { call.to } else { call.from };
        let lanes: Vec<Lane> = [actor].into_iter().chain(peer).collect();
        Step { call: Some(call.number), ..self.step(time, &lanes, text) }
    }
}

/// Whether `step` shows the same call as `sending`, from its other end and only a little later.
fn is_prompt_arrival(step: &Step, sending: &Step) -> bool {
    let is_other_end = step.call == sending.call && step.nodes != sending.nodes;
    is_other_end && sending.t < step.t && step.t < sending.t + LATE_MESSAGE
}

/// The step with a text of one line and of limited length.
pub(super) fn printable(step: &Step) -> Step {
    let mut text = one_line(&step.text);
    if let Some((excess, _)) = text.char_indices().nth(MAX_STEP_CHARS) {
        text.replace_range(excess.., "…");
    }
    Step { text, ..step.clone() }
}
