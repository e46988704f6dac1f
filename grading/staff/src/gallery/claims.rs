//! Compares what a report says about a Raft server with that server's real state.
//!
//! The check reads the text that the student reads, so it also covers the steps that tests write
//! themselves. Each phrase of [`PHRASES`] that occurs in a sentence is a *claim*. It holds if the
//! server had, at the phrase's moment, one state that agrees with all of its `$fields`.
//!
//! All other text is skipped, so rewording a sentence would switch off its check. The test in
//! `claims/wording.rs` prevents that: it fails if the code no longer writes one of the phrases.

#[cfg(test)]
mod wording;

use view::audit::{RealState, Sentence, Statements};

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
/// - [`Topic::agrees`] defines the fields. `$other` is a number that is not checked.
const PHRASES: &[(At, &str)] = &[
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

/// The length of [`At::Start`].
const START_NS: u64 = 10_000_000;

/// Checks all sentences. Returns the number of their claims, and a line for each false one.
pub fn check(run: &Statements) -> (usize, Vec<String>) {
    let mut count = 0;
    let mut false_claims = Vec::new();
    for sentence in &run.sentences {
        let words = split_words(&sentence.text);
        let mut topic = Topic { run, server: &sentence.node, entry_index: 0, entry_term: 0 };

        let mut rest = &words[..];
        while !rest.is_empty() {
            let found = PHRASES.iter().find_map(|&(at, phrase)| topic.read_claim(at, phrase, rest));
            let Some(claim) = found else {
                rest = &rest[1..];
                continue;
            };
            if let Some(holds) = topic.holds(sentence, &claim) {
                count += 1;
                if !holds {
                    let quote = rest[..claim.word_count].join(" ");
                    let Sentence { t, text, .. } = sentence;
                    false_claims.push(format!("\"{quote}\" at {t} ns in: {text}"));
                }
            }
            rest = &rest[claim.word_count..];
        }
    }
    (count, false_claims)
}

/// The words of a sentence, without punctuation.
fn split_words(text: &str) -> Vec<&str> {
    let is_gap = |letter: char| !letter.is_alphanumeric() && !matches!(letter, '-' | '.');
    let mut words = Vec::new();
    for clause in text.split(';') {
        let clause_words = clause.split(is_gap).filter(|word| !word.is_empty());
        words.extend(clause_words.map(|word| word.trim_end_matches('.')));
        // An empty word takes the place of the semicolon, so that no phrase spans one.
        words.push("");
    }
    words
}

/// A phrase that occurs in a sentence.
struct Claim<'a> {
    at: At,
    word_count: usize,
    /// The names of the phrase's fields, with their values in the sentence.
    fields: Vec<(&'static str, &'a str)>,
}

/// A period of the run, in nanoseconds. It includes both ends.
#[derive(Clone, Copy)]
struct Period {
    from: u64,
    to: u64,
}

impl At {
    /// The period that this means for a sentence, or `None` if that has no such RPC.
    fn period(self, sentence: &Sentence) -> Option<Period> {
        let Sentence { t: step, end, .. } = *sentence;
        let [sent, arrived, ended] = sentence.call.as_ref().map_or([None; 3], |(_, times)| *times);
        let instant = |time| Period { from: time, to: time };
        Some(match self {
            At::Step => instant(step),
            At::Start => Period { from: step, to: step + START_NS },
            At::Earlier => Period { from: 0, to: step },
            At::Later => Period { from: step, to: end },
            At::End => instant(end),
            At::Sent => instant(sent?),
            At::Arrived => instant(arrived.or(sent)?),
            At::Ended => instant(ended?),
        })
    }
}

/// What a sentence has been about so far.
struct Topic<'a> {
    run: &'a Statements,
    /// A node, or its name in reports.
    server: &'a str,
    /// The log entry that was mentioned last.
    entry_index: u64,
    entry_term: u64,
}

impl<'a> Topic<'a> {
    /// The claim that `words` make, if they begin with `phrase`.
    fn read_claim(&self, at: At, phrase: &'static str, words: &[&'a str]) -> Option<Claim<'a>> {
        let (phrase, implied) = phrase.split_once(" | ").unwrap_or((phrase, ""));
        let mut fields = Vec::from_iter(implied.split_once('='));

        let mut rest = words.iter();
        for part in phrase.split(' ') {
            let (prefix, field) = part.split_once('$').unwrap_or((part, ""));
            let value = rest.next()?.strip_prefix(prefix)?;
            let fits = match field {
                "" => value.is_empty(),
                "server" => self.server_named(value).is_some(),
                "role" => ROLES.contains(&value),
                _ => value.parse::<u64>().is_ok(),
            };
            if !fits {
                return None;
            }
            fields.push((field, value));
        }
        Some(Claim { at, word_count: words.len() - rest.len(), fields })
    }

    /// The group and the node of a server.
    fn server_named(&self, name: &str) -> Option<&'a (u64, String)> {
        let servers = &self.run.servers;
        servers.get(name).or_else(|| servers.values().find(|(_, node)| node == name))
    }

    /// The states that a node had during a period, including the one in which it began.
    fn states(&self, node: &str, period: Period) -> impl Iterator<Item = &'a RealState> {
        let all = self.run.states.get(node).map_or(&[][..], Vec::as_slice);
        let first = all.partition_point(|(time, _)| *time < period.from).saturating_sub(1);
        all[first..].iter().take_while(move |(time, _)| *time <= period.to).map(|(_, state)| state)
    }

    /// Whether a claim holds. `None` if it is about no server whose states were recorded.
    /// Whatever the claim mentions becomes the topic.
    fn holds(&mut self, sentence: &'a Sentence, claim: &Claim<'a>) -> Option<bool> {
        for &(field, value) in &claim.fields {
            match field {
                "server" => self.server = value,
                "index" | "committed" => self.entry_index = value.parse().ok()?,
                "entry" | "lacks" => self.entry_term = value.parse().ok()?,
                _ => {}
            }
        }

        let period = claim.at.period(sentence)?;
        let server = match (claim.at, &sentence.call) {
            (At::Sent | At::Ended, Some((sender, _))) => sender,
            _ => self.server,
        };
        let (group, node) = self.server_named(server)?;
        if !self.run.states.contains_key(node) {
            return None;
        }

        Some(self.states(node, period).any(|state| {
            claim
                .fields
                .iter()
                .all(|&(field, value)| self.agrees(state, field, value, *group, period))
        }))
    }

    /// Whether a state of a server in `group` has the value that is claimed for a field.
    fn agrees(
        &self,
        state: &RealState,
        field: &str,
        value: &str,
        group: u64,
        period: Period,
    ) -> bool {
        let number: u64 = value.parse().unwrap_or_default();
        let base = state.log.first().copied().unwrap_or_default();
        let last = state.log.last().copied().unwrap_or_default();
        match field {
            "role" => state.role == value,
            "term" => state.term == number,
            "last" => last.index == number,
            "last_term" => last.term == number,
            "commit" => state.commit == number,
            "committed" => state.commit >= number,
            "base" => base.index == number,
            "snapshot" => u64::from(state.has_snapshot) == number,
            "entry" => self.has_entry(state),
            "lacks" => !self.has_entry(state),
            "copies" => self.may_have_copies(number as usize, group, period),
            // Plain words and `$other` claim nothing. `$server` and `$index` only set the topic.
            _ => true,
        }
    }

    /// Whether a log has the topic's entry. `state.log` lists the snapshot's last entry, and then
    /// the last entry of each term.
    fn has_entry(&self, state: &RealState) -> bool {
        match state.log.iter().position(|last| self.entry_index <= last.index) {
            // The index is beyond the log, or within the snapshot.
            None | Some(0) => false,
            Some(position) => state.log[position].term == self.entry_term,
        }
    }

    /// Whether `count` servers of a group have the topic's entry. A server that gets the entry at
    /// this very instant may count or not.
    fn may_have_copies(&self, count: usize, group: u64, period: Period) -> bool {
        let has_entry = |state| self.has_entry(state);
        let servers = self.run.servers.values().filter(|(own_group, _)| *own_group == group);
        let possible = servers.filter(|(_, node)| self.states(node, period).any(has_entry));
        let certain = possible.clone().filter(|(_, node)| self.states(node, period).all(has_entry));
        (certain.count()..=possible.count()).contains(&count)
    }
}

#[cfg(test)]
mod tests {
    use labrt::events::raft::Position;

    use super::*;

    #[test]
    fn a_claim_must_agree_with_the_state_at_its_moment() {
        // From time 5 on, S0 leads with entries 1 and 2. S1 has a snapshot of them, and 3 and 4.
        let mut run = Statements::default();
        for (name, role, base, terms) in [("S0", "leader", 0, [1, 2]), ("S1", "stopped", 2, [2, 2])]
        {
            let mut state =
                RealState { term: 2, role: role.into(), commit: 2, ..Default::default() };
            state.set_log(Position { index: base, term: base }, terms.into_iter());
            run.servers.insert(name.into(), (0, name.into()));
            run.states.insert(name.into(), vec![(0, RealState::default()), (5, state)]);
        }

        let commit = "S0 commits entry 2 of T2 as leader in T2";
        for (t, text, claims, false_claims) in [
            (9, "S0 becomes leader of T2; its log ends with entry 2 of T2", 2, 0),
            (9, "S0 becomes leader of T2 with an empty log", 2, 1),
            (9, "it has got nothing from S0; in T3 it has not asked S1", 0, 0),
            (4, commit, 1, 1),
            (9, &format!("{commit}, when 1 of 2 servers have it (S0)"), 2, 0),
            (9, &format!("{commit}, when 2 of 2 servers have it (S0, S1)"), 2, 1),
            (9, "S1 follower T2, has entry 3 of T2, has entry 2 of T2", 3, 2),
            (9, "it panics; S0 has saved a snapshot", 1, 1),
        ] {
            let sentence =
                Sentence { t, text: text.into(), node: "S0".into(), ..Default::default() };
            run.sentences = [sentence].into();
            let (count, lines) = check(&run);
            assert_eq!((count, lines.len()), (claims, false_claims), "{text}: {lines:?}");
        }
    }
}
