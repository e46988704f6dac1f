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
    Step,
    /// Within 10 ms after the step, which a restarted server may need to show its state.
    Start,
    /// At some time up to the step, or from the step to the end of the story.
    Earlier,
    Later,
    End,
    /// The sending, the arrival or the end of the step's RPC. The first and the last are about the
    /// sender.
    Sent,
    Arrived,
    Ended,
}

/// The phrases, without punctuation. The first that fits takes its words. A phrase is about the
/// last `$server` that the sentence has named in a phrase, or else about the step's node. After `|`
/// comes what its words imply. [`agrees`] defines the fields.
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

/// Checks all sentences. Returns the number of their claims, and a line for each false one.
pub fn check(run: &Statements) -> (usize, Vec<String>) {
    let (mut count, mut false_claims) = (0, Vec::new());
    for sentence in &run.sentences {
        let is_gap = |letter: char| !letter.is_alphanumeric() && !matches!(letter, '-' | '.');
        // An empty word takes the place of a semicolon, so that no phrase spans one.
        let clauses = sentence.text.split(';').map(|clause| clause.split(is_gap));
        let words = clauses.flat_map(|words| words.filter(|word| !word.is_empty()).chain([""]));
        let words: Vec<&str> = words.map(|word| word.trim_end_matches('.')).collect();
        let (mut rest, mut topic) =
            (&words[..], Topic { run, server: &sentence.node, entry: (0, 0) });
        while !rest.is_empty() {
            let found = PHRASES.iter().find_map(|(at, it)| Some((*at, topic.fit(it, rest)?)));
            let Some((at, (length, fields))) = found else {
                rest = &rest[1..];
                continue;
            };
            if let Some(holds) = topic.holds(sentence, at, &fields) {
                let (claim, Sentence { t, text, .. }) = (rest[..length].join(" "), sentence);
                count += 1;
                false_claims.extend((!holds).then(|| format!("\"{claim}\" at {t} ns in: {text}")));
            }
            rest = &rest[length..];
        }
    }
    (count, false_claims)
}

/// The names of the fields in a phrase, with their values in a sentence.
type Fields<'a> = Vec<(&'static str, &'a str)>;

/// What a sentence has been about so far.
struct Topic<'a> {
    run: &'a Statements,
    /// A node, or its name in reports.
    server: &'a str,
    /// The index and the term of an entry.
    entry: (u64, u64),
}

impl<'a> Topic<'a> {
    /// The length and the fields of `phrase`, if `words` begin with it.
    fn fit(&self, phrase: &'static str, words: &[&'a str]) -> Option<(usize, Fields<'a>)> {
        let (phrase, implied) = phrase.split_once(" | ").unwrap_or((phrase, ""));
        let (mut fields, mut rest) = (Vec::from_iter(implied.split_once('=')), words.iter());
        for part in phrase.split(' ') {
            let (prefix, field) = part.split_once('$').unwrap_or((part, ""));
            let value = rest.next()?.strip_prefix(prefix)?;
            let fits = match field {
                "" => value.is_empty(),
                "server" => self.server_named(value).is_some(),
                "role" => ROLES.contains(&value),
                _ => value.parse::<u64>().is_ok(),
            };
            fields.push(fits.then_some((field, value))?);
        }
        Some((words.len() - rest.len(), fields))
    }

    fn server_named(&self, name: &str) -> Option<&'a (u64, String)> {
        let servers = &self.run.servers;
        servers.get(name).or_else(|| servers.values().find(|(_, node)| node == name))
    }

    /// The states that a node had between two times, including the one in which it began.
    fn states(&self, node: &str, (from, to): (u64, u64)) -> impl Iterator<Item = &'a RealState> {
        let all = self.run.states.get(node).map_or(&[][..], Vec::as_slice);
        let first = all.partition_point(|(t, _)| *t < from).saturating_sub(1);
        all[first..].iter().take_while(move |(t, _)| *t <= to).map(|(_, state)| state)
    }

    /// Whether a claim holds. `None` if it is about no server whose states were recorded.
    fn holds(&mut self, sentence: &'a Sentence, at: At, fields: &Fields<'a>) -> Option<bool> {
        for &(field, value) in fields {
            match field {
                "server" => self.server = value,
                "index" | "committed" => self.entry.0 = value.parse().ok()?,
                "entry" | "lacks" => self.entry.1 = value.parse().ok()?,
                _ => {}
            }
        }
        let Sentence { t, end, ref call, .. } = *sentence;
        let of_call = |part: usize| call.as_ref()?.1[part].map(|t| (t, t));
        let (server, span) = match at {
            At::Step => (self.server, (t, t)),
            At::Start => (self.server, (t, t + 10_000_000)),
            At::Earlier => (self.server, (0, t)),
            At::Later => (self.server, (t, end)),
            At::End => (self.server, (end, end)),
            At::Sent => (&*call.as_ref()?.0, of_call(0)?),
            At::Arrived => (self.server, of_call(1).or(of_call(0))?),
            At::Ended => (&*call.as_ref()?.0, of_call(2)?),
        };
        let (group, node) =
            self.server_named(server).filter(|it| self.run.states.contains_key(&it.1))?;
        let agrees = |state| fields.iter().all(|field| self.agrees(state, *field, *group, span));
        Some(self.states(node, span).any(agrees))
    }

    fn agrees(&self, state: &RealState, field: (&str, &str), group: u64, span: (u64, u64)) -> bool {
        let ((field, value), (index, term)) = (field, self.entry);
        let number: u64 = value.parse().unwrap_or_default();
        let has_entry = |state: &RealState| {
            let at = state.log.iter().position(|last| index <= last.index);
            at.is_some_and(|at| at > 0 && state.log[at].term == term)
        };
        let [base, last] =
            [state.log.first(), state.log.last()].map(|it| it.copied().unwrap_or_default());
        match field {
            "role" => state.role == value,
            "term" => state.term == number,
            "last" => last.index == number,
            "last_term" => last.term == number,
            "commit" => state.commit == number,
            "committed" => state.commit >= number,
            "base" => base.index == number,
            "snapshot" => u64::from(state.has_snapshot) == number,
            "entry" => has_entry(state),
            "lacks" => !has_entry(state),
            // A server that gets the entry at this very instant may count or not.
            "copies" => {
                let servers = || self.run.servers.values().filter(|it| it.0 == group);
                let most = servers().filter(|it| self.states(&it.1, span).any(has_entry));
                let least = most.clone().filter(|it| self.states(&it.1, span).all(has_entry));
                (least.count()..=most.count()).contains(&(number as usize))
            }
            _ => true,
        }
    }
}

#[cfg(test)]
mod tests {
    use labrt::events::raft::Position;

    use super::*;

    #[test]
    fn a_claim_must_agree_with_the_state_at_its_moment() {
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
