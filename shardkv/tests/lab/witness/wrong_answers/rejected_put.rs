//! The report for a Put that has returned `ErrVersion`, but has taken effect.
//!
//! This usually means that one attempt was executed, its reply was lost or was `WrongLeader`, and
//! the clerk passed on the rejection of its own retry.

use shardkv::ShardId;
use tester::safety::Finding;

use crate::proxy::client_node;
use crate::witness::facts::Facts;
use crate::witness::keys::Observation;
use crate::witness::story::describe_key;

const RETRY_HINT: &str = "does the clerk remember each attempt that got no reply or \
    ErrWrongLeader, also at the next group?";

/// The report for a `put` that has returned `ErrVersion`, although `read` shows its value.
pub fn explain_rejected_put(
    facts: &Facts,
    key: &str,
    put: Observation,
    read: Observation,
) -> Finding {
    const RULE: &str = "a Put that returns ErrVersion has no effect";

    // A Put names the version before the one that it creates.
    let version = read.content.version;
    let call = format!("Put({}, version {})", describe_key(key), version - 1);
    let observed = format!("{call} returned ErrVersion, but version {version} has its value");

    // If the shard moved during the Put, one group has probably executed it, and the next one has
    // rejected its retry.
    let moves = facts.moves_during(ShardId::of_key(key), put.called_at, put.returned_at);
    let clerk = client_node(put.client);
    let finding = match moves.split_first() {
        // Naming a server here would hide the attempts that the clerk has sent to the others.
        None => facts.finding(RULE, observed, Some(RETRY_HINT)).nodes([&clerk]),
        Some((&first_move, later_moves)) => {
            let observed = format!("{observed}; {}", facts.describe_route(&moves));
            let finding = facts.finding(RULE, observed, Some(RETRY_HINT)).nodes(read.server);
            facts.with_route(facts.with_move_and_rpcs(finding, first_move), later_moves)
        }
    };

    // The story ends with the Put, its rejection, and the answer that shows its value.
    let mut rejection = "the Put returns ErrVersion".to_owned();
    if let Some(server) = put.server {
        rejection += &format!(" after a reply from G{}", facts.gid_of(server));
    }
    let finding = finding.step(put.called_at, [&clerk], format!("{clerk} calls {call}"));
    let finding = finding.step(put.returned_at, [&clerk], rejection);
    facts.with_answer(finding, key, read)
}
