//! Checks that what a failure report says about a Raft server is true, for `lab gallery --audit`.
//!
//! A report tells a *story*: the *steps* that led to the failure, each a sentence with a time. The
//! check reads the text that the student reads, so it also covers the steps that tests write
//! themselves. Each phrase of [`PHRASES`] that occurs in a sentence is a *claim*:
//!
//! ```text
//!   sentence   S0 becomes leader of T2, with the votes of …
//!   phrase     $server becomes $role of T$term
//!   claim      at the time of this step, S0 had the role `leader` and the term 2
//! ```
//!
//! [`parse`] finds the claims, and [`verify`] compares them with the servers' recorded states.
//!
//! All other text is skipped, so rewording a sentence would switch off its check. The test in
//! `claims/wording.rs` prevents that: it fails if the code no longer writes one of the phrases.

mod parse;
mod verify;
#[cfg(test)]
mod wording;

use view::audit::{Sentence, Statements};

use parse::{find_claims, split_words};
use verify::Verifier;

/// The moment that a phrase is about.
#[derive(Clone, Copy)]
enum At {
    /// The time of the sentence's step in the story.
    Step,
    /// Within 10 ms after the step, which a restarted server may need to show its state.
    Start,
    /// Some time up to the step.
    Earlier,
    /// Some time from the step to the end of the story.
    Later,
    /// The end of the story.
    End,
    /// The sending of the step's RPC. The phrase is about the sender.
    Sent,
    /// The arrival of that RPC, or its sending if it never arrived.
    Arrived,
    /// The end of that RPC. The phrase is about the sender.
    Ended,
}

/// The phrases, without punctuation.
///
/// - At each word of a sentence they are tried in this order, and the first match consumes its
///   words. So a phrase must come before any shorter one with the same beginning.
/// - A phrase is about the last `$server` that a phrase of the sentence has named, or else about
///   the step's node.
/// - `| field=value` adds a field that the words only imply.
/// - [`parse::Field`] says what each `$field` means.
const PHRASES: &[(At, &str)] = &[
    // The role and the term.
    (At::Later, "meanwhile $server becomes a $role in T$term"),
    (At::End, "at the end $server still acts as $role of T$term"),
    (At::Step, "$server becomes $role of T$term"),
    (At::Step, "$server becomes a $role in T$term"),
    (At::Step, "$server has been a $role in T$term"),
    (At::Step, "$server is a $role in T$term"),
    (At::Step, "$server is in T$term"),
    (At::Step, "$server stays in T$term"),
    (At::Step, "$server has gone from T$other to T$term"),
    (At::Step, "$server is elected in T$term | role=leader"),
    (At::Earlier, "$server was elected in T$term | role=leader"),
    (At::Step, "$server still leads term $term | role=leader"),
    (At::Earlier, "$server in T$term"),
    (At::Earlier, "$server led T$term | role=leader"),
    (At::Step, "to the leader $server | role=leader"),
    (At::Step, "$server leads in T$term | role=leader"),
    (At::Step, "$server leads T$term | role=leader"),
    (At::Step, "$server leads | role=leader"),
    (At::Step, "$server $role T$term"),
    (At::Step, "starts an election for T$term | role=candidate"),
    (At::Step, "no leader of its term T$term | role=follower"),
    (At::Step, "votes for S$other in T$term"),
    (At::Earlier, "stops leading T$term | role=leader"),
    (At::Step, "and is a $role in T$term"),
    (At::Arrived, "sends $server $role"),
    (At::Sent, "when its sender was in T$term"),
    (At::Earlier, "it was in T$term before"),
    (At::Start, "crash in T$term"),
    (At::Start, "shutdown in T$term"),
    // The log.
    (At::Step, "its log ends with entry $last of T$last_term"),
    (At::Arrived, "$server s log ends with entry $last of T$last_term"),
    (At::Step, "end with $last T$last_term and are committed up to $commit"),
    (At::Step, "with an empty log | last=0"),
    (At::Start, "with a log up to $last"),
    (At::Step, "has a log up to $last T$last_term with commit index $commit"),
    (At::Step, "has a log up to $last in memory"),
    (At::Earlier, "had a log up to $last"),
    (At::Step, "cuts it back to $last"),
    (At::Step, "appends entry $index of T$entry"),
    (At::Step, "appends a different entry $index of T$entry"),
    (At::Step, "has entry $index of T$entry"),
    (At::Earlier, "replaces entry $index of T$entry"),
    (At::Step, "with an entry of T$entry"),
    (At::Step, "restarts without entry $index of T$lacks"),
    (At::Step, "removes entry $index of T$lacks"),
    // The commit index.
    (At::Step, "commits entry $committed of T$entry as $role in T$term"),
    (At::Step, "commits index $committed as $role in T$term"),
    (At::Step, "when $copies of $other servers have it"),
    (At::Step, "has not committed its entries from $other to $last"),
    (At::End, "while it commits up to $commit"),
    (At::Step, "$server commits up to $commit"),
    (At::Start, "starts with the commit index $commit"),
    (At::Step, "has the commit index $commit"),
    // The snapshot.
    (At::Start, "and a snapshot up to $base"),
    (At::Step, "has a snapshot up to $base"),
    (At::Step, "installs a snapshot up to $base"),
    (At::Step, "its log still begins after index $base"),
    (At::Ended, "own snapshot ends at $base"),
    (At::Step, "has no snapshot on its disk | snapshot=0"),
    (At::Step, "$server has no snapshot | base=0"),
    (At::Earlier, "$server has saved a snapshot | snapshot=1"),
    (At::Earlier, "$server has received a snapshot | snapshot=1"),
    (At::Earlier, "$server has started with a snapshot | snapshot=1"),
];

const ROLES: [&str; 4] = ["follower", "pre-candidate", "candidate", "leader"];

/// The result of checking one report.
#[derive(Default)]
pub struct CheckedClaims {
    /// How many claims could be checked.
    pub count: usize,
    /// A line for the user about each claim that is false.
    pub false_claims: Vec<String>,
}

/// Checks the claims in all sentences of a run's report.
pub fn check(run: &Statements) -> CheckedClaims {
    let mut checked = CheckedClaims::default();
    for sentence in &run.sentences {
        let Sentence { t: time, text, .. } = sentence;
        let words = split_words(text);
        let mut verifier = Verifier::new(run, sentence);

        for claim in find_claims(&words, run) {
            verifier.follow_topic(&claim);
            let Some(holds) = verifier.holds(&claim) else { continue };
            checked.count += 1;
            if !holds {
                let quote = claim.words.join(" ");
                checked.false_claims.push(format!("\"{quote}\" at {time} ns in: {text}"));
            }
        }
    }
    checked
}

/// A Raft server of the run.
struct Server<'a> {
    group: u64,
    /// The name of its simulated machine, such as `server-0-1`.
    node: &'a str,
}

/// Finds a server by its name in reports, such as `S1`, or by that of its node.
fn find_server<'a>(run: &'a Statements, name: &str) -> Option<Server<'a>> {
    let by_node = || run.servers.values().find(|(_, node)| node == name);
    let (group, node) = run.servers.get(name).or_else(by_node)?;
    Some(Server { group: *group, node })
}

#[cfg(test)]
mod tests {
    use labrt::events::raft::Position;
    use view::audit::RealState;

    use super::*;

    /// From this time on, S0 leads with the entries 1 and 2. S1 has stopped, with a snapshot of
    /// these and the entries 3 and 4.
    const ELECTED_AT: u64 = 5;
    const LATER: u64 = 9;

    const COMMIT: &str = "S0 commits entry 2 of T2 as leader in T2";

    /// Checks a report with one step of S0, and says how many of its claims are false.
    fn check_step(time: u64, text: &str) -> String {
        let mut run = Statements::default();
        for (name, role, base, terms) in [("S0", "leader", 0, [1, 2]), ("S1", "stopped", 2, [2, 2])]
        {
            let mut state =
                RealState { term: 2, role: role.into(), commit: 2, ..Default::default() };
            state.set_log(Position { index: base, term: base }, terms.into_iter());
            run.servers.insert(name.into(), (0, name.into()));
            run.states.insert(name.into(), vec![(0, RealState::default()), (ELECTED_AT, state)]);
        }

        let step = Sentence { t: time, text: text.into(), node: "S0".into(), ..Default::default() };
        run.sentences = [step].into();
        let CheckedClaims { count, false_claims } = check(&run);
        format!("{} of {count} false", false_claims.len())
    }

    #[test]
    fn a_claim_must_agree_with_the_state_at_its_moment() {
        for (text, expected) in [
            ("S0 becomes leader of T2; its log ends with entry 2 of T2", "0 of 2 false"),
            ("S0 becomes leader of T2 with an empty log", "1 of 2 false"),
            ("S1 follower T2, has entry 3 of T2, has entry 2 of T2", "2 of 3 false"),
            ("it panics; S0 has saved a snapshot", "1 of 1 false"),
        ] {
            assert_eq!(check_step(LATER, text), expected, "{text}");
        }
        assert_eq!(check_step(ELECTED_AT - 1, COMMIT), "1 of 1 false");
    }

    #[test]
    fn no_phrase_spans_a_semicolon() {
        let text = "it has got nothing from S0; in T3 it has not asked S1";
        assert_eq!(check_step(LATER, text), "0 of 0 false");
    }

    #[test]
    fn an_entry_in_a_snapshot_is_not_counted_as_a_copy() {
        let commit_when = |copies: &str| check_step(LATER, &format!("{COMMIT}, when {copies}"));
        assert_eq!(commit_when("1 of 2 servers have it (S0)"), "0 of 2 false");
        assert_eq!(commit_when("2 of 2 servers have it (S0, S1)"), "1 of 2 false");
    }

    /// Counts the false claims in steps of S0, when two servers have the entries 1 and 2 of T2.
    fn count_false_with_equal_terms(steps: &[&str]) -> usize {
        let mut run = Statements::default();
        for (name, role) in [("S0", "leader"), ("S1", "follower")] {
            let mut state =
                RealState { term: 2, role: role.into(), commit: 2, ..Default::default() };
            state.set_log(Position { index: 0, term: 0 }, [2, 2].into_iter());
            run.servers.insert(name.into(), (0, name.into()));
            run.states.insert(name.into(), vec![(0, state)]);
        }

        let blank = || Sentence { t: LATER, node: "S0".into(), ..Default::default() };
        run.sentences =
            steps.iter().map(|&text| Sentence { text: text.into(), ..blank() }).collect();
        check(&run).false_claims.len()
    }

    #[test]
    fn an_entry_with_another_command_need_not_count_as_a_copy() {
        let one_copy = format!("{COMMIT}, when 1 of 2 servers have it");
        let three_copies = format!("{COMMIT}, when 3 of 2 servers have it");
        let rival = "S0 appends a different entry 2 of T2: 7";
        let rival_elsewhere = "S0 appends a different entry 1 of T2: 7";

        assert_eq!(count_false_with_equal_terms(&[rival, &one_copy]), 0);
        assert_eq!(count_false_with_equal_terms(&[rival, &three_copies]), 1);
        assert_eq!(count_false_with_equal_terms(&[rival_elsewhere, &one_copy]), 1);
    }
}
