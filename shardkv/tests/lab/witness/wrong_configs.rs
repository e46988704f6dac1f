//! The rules for configurations, and their reports: numbers never fall, a number has one
//! configuration, `Done` means that a configuration is or has been current, and `Superseded` needs
//! a competitor.
//!
//! Each `find_` function compares a new observation with the [`Facts`], which list what `query` has
//! returned so far (the *publications*). It returns a finding if its rule is broken.

use std::time::Duration;

use shardkv::{ConfigNum, ShardConfig};
use tester::safety::Finding;
use tester::timeline::run_time;

use super::facts::{Facts, FinishedCall, Function};
use crate::proxy::{STORE_SERVER, client_node};

const OVERWRITE_HINT: &str = "a configuration was overwritten: does the Put that publishes a \
    change name the version from the Get on which the change was based, or one read later?";
const RIVAL_HINT: &str = "two changes wanted this number: does a controller go on, or return Done, \
    only if the store has its whole configuration, also after ErrMaybe? Can the record of the \
    winner be overwritten or cleared, or an outdated change get a new number?";
const UNPUBLISHED_HINT: &str = "the change was not published: can the controller give up on a \
    call, take a rejected step for the end of the change, or overlook that its last Put failed?";

/// Checks the number that a query has just returned against `num_before`, the highest one that was
/// known when the query began.
pub fn find_fallen_number(
    facts: &Facts,
    num_before: Option<ConfigNum>,
    num: ConfigNum,
) -> Option<Finding> {
    let higher = num_before.filter(|&num_before| num_before > num)?;

    let observed = format!("query returned configuration {higher}, and now returns {num}");
    let finding = facts.finding("configuration numbers never fall", observed, Some(OVERWRITE_HINT));
    let finding = facts
        .with_change(finding, higher.get())
        .step(run_time(), [STORE_SERVER], format!("query returns configuration {num}"))
        .race_at(STORE_SERVER)
        .nodes([STORE_SERVER]);
    Some(finding)
}

/// Checks the configuration that a query has just returned against an earlier one with its number.
pub fn find_reused_number(facts: &Facts, config: &ShardConfig) -> Option<Finding> {
    let num = config.num().get();
    let earlier = facts.publications.get(&num).filter(|earlier| earlier.config != *config)?;

    let observed = format!(
        "query returned configuration {num}, and now another one with this number: {}",
        describe_difference(&earlier.config, config)
    );
    let finding = facts.finding("a number has one configuration", observed, Some(RIVAL_HINT));
    let finding = facts
        .with_change(finding, num)
        .step(run_time(), [STORE_SERVER], format!("query returns another configuration {num}"))
        .race_at(STORE_SERVER)
        .caused_at(earlier.published_at)
        .nodes([STORE_SERVER]);
    Some(finding)
}

/// Checks a change to `requested` that the node `controller` began at `called_at`, and that has
/// returned `Done`. `current_num` is the result of a query after that.
pub fn find_false_done(
    facts: &Facts,
    requested: &ShardConfig,
    current_num: ConfigNum,
    controller: &str,
    called_at: Duration,
) -> Option<Finding> {
    let num = requested.num().get();

    // `Done` is wrong if another configuration has got the number, or if none has got it yet.
    let rival = facts.publications.get(&num).filter(|published| published.config != *requested);
    if rival.is_none() && current_num.get() >= num {
        return None;
    }

    let (evidence, publication) = match rival {
        Some(rival) => {
            let difference = describe_difference(requested, &rival.config);
            let evidence = format!("another configuration {num} became current: {difference}");
            (evidence, format!("another configuration {num} becomes current"))
        }
        None => {
            let evidence = format!("query returns configuration {current_num}");
            (evidence, format!("configuration {num} becomes current"))
        }
    };

    let observed =
        format!("change_config_to returned Done for configuration {num}, but {evidence}");
    let call = format!("{controller} calls {}", Function::ChangeConfigTo { num });
    let finding = facts.finding("Done means current", observed, None).nodes([controller]);
    let mut finding = finding.step(called_at, [controller], call);
    if rival.is_some() {
        finding = with_winner(facts, finding, num).race_at(STORE_SERVER).hint(RIVAL_HINT);
    } else {
        finding = finding.hint(UNPUBLISHED_HINT);
    }
    Some(facts.with_publication(finding, num, publication).nodes([STORE_SERVER]))
}

/// The report for the change that has just returned `Superseded`, although nobody competes with it.
pub fn explain_superseded(facts: &Facts) -> Finding {
    const RULE: &str = "a change succeeds unless another one competes with it";
    const OBSERVED: &str =
        "change_config_to returned Superseded, although no other controller is running";
    const TAKEOVER_HINT: &str = "did init_controller leave a recorded change unfinished, perhaps \
        because the change moves no shard, or because the store rejected a Put?";
    const MAYBE_HINT: &str = "the store has rejected a Put during this call: was that the retry of \
        a Put that had succeeded? After ErrMaybe, does the controller read the key again?";

    let FinishedCall { call, .. } = facts.last_finished_call.as_ref().expect("it has returned");
    let finding = if let Function::ChangeConfigTo { num } = call.function
        && let Some(takeover) = find_takeover_without_effect(facts, num)
    {
        // This call may be right to give way to a change that is still recorded.
        let observed = format!(
            "init_controller has returned without completing an earlier change to configuration \
             {num}, and then {OBSERVED}"
        );
        let successor = client_node(takeover.call.client);
        let text = format!("{successor} returns from init_controller");
        let finding = facts.finding(RULE, observed, Some(TAKEOVER_HINT));
        finding.step(takeover.returned_at, [&successor], text)
    } else {
        let was_rejected = facts.last_rejected_put_at.is_some_and(|time| time >= call.called_at);
        facts.finding(RULE, OBSERVED.to_owned(), was_rejected.then_some(MAYBE_HINT))
    };
    facts.with_finished_call(finding).race_at(STORE_SERVER).not_safety()
}

/// The last takeover, if a change to configuration `num` may have been recorded before it, and was
/// still not complete after it.
fn find_takeover_without_effect(facts: &Facts, num: u64) -> Option<&FinishedCall> {
    let takeover = facts.last_takeover.as_ref()?;
    let first_put_at = facts.proposals.get(&num)?.first()?.first_put_at?;
    let may_be_recorded = first_put_at <= takeover.call.called_at;
    let was_complete = facts.published_at(num).is_some_and(|time| time <= takeover.returned_at);
    (may_be_recorded && !was_complete).then_some(takeover)
}

/// Adds the beginning of the change that has got the number `num`.
fn with_winner(facts: &Facts, finding: Finding, num: u64) -> Finding {
    let Some(proposal) = facts.winning_proposal(num) else { return finding };
    let winner = client_node(proposal.client);
    let text = format!("{winner} begins a different change to configuration {num}");
    finding.step(proposal.proposed_at, [&winner], text)
}

/// The first way in which `actual` differs from `expected`, such as `it gives shard 1 to G3 instead
/// of G2`.
fn describe_difference(expected: &ShardConfig, actual: &ShardConfig) -> String {
    let owners = expected.shards().iter().zip(actual.shards());
    for (shard, (expected_owner, actual_owner)) in owners.enumerate() {
        if actual_owner != expected_owner {
            return format!(
                "it gives shard {shard} to G{actual_owner} instead of G{expected_owner}"
            );
        }
    }

    if actual.groups().keys().eq(expected.groups().keys()) {
        return "it lists other servers for a group".to_owned();
    }
    format!("it has the groups {} instead of {}", list_groups(actual), list_groups(expected))
}

/// For example, `{G1, G2}`.
fn list_groups(config: &ShardConfig) -> String {
    let names: Vec<String> = config.groups().keys().map(|gid| format!("G{gid}")).collect();
    format!("{{{}}}", names.join(", "))
}
