//! Tells safety violations, which lower the whole grade, from other failures, which cost only the
//! points of their test.

/// Messages by which the tests report a safety violation, which mere slowness cannot cause.
/// Violated invariants are recognised by the failure's kind instead.
const UNSAFE: [&str; 11] = [
    "second vote in T",
    "has two leaders",
    "two of four servers have elected",
    "only two of four servers have it",
    "was elected without entry",
    "commit index=",
    "committed values at index",
    "apply out of order",
    "which has no majority",
    "was committed, and is gone",
    "not linearizable",
];

/// Rules about progress, timing, sizes and details of an interface. A test reports them as broken
/// invariants too, but breaking one loses no data and gives nobody a wrong value.
const NOT_SAFETY: &[&str] = &[
    // The checks that watch a Raft in every test.
    "never block while holding the lock",
    "a leader starts no election",
    "size of a request",
    // Lab 2. It also has lab 4's rule for how long a clerk waits.
    "a clerk passes a certain answer on unchanged",
    // Lab 3.
    "servers start as followers in term 0",
    "heartbeats are at least 50 ms apart",
    "while nothing fails, the leader stays in office",
    "a refused vote does not reset the election timer",
    "a leader that steps down restarts its election timer",
    "a candidate follows the leader of its term",
    "a killed server does nothing more",
    "only live servers elect a leader",
    "`propose` returns `NotLeader` unless it leads",
    "`propose` returns `ShutDown` after `kill`",
    "`persist_bytes` is the size of the saved Raft state",
    "an `ApplyMsg` has the term of its entry",
    "a snapshot has the term of its last entry",
    "a follower catches up",
    "Raft does not deliver the saved snapshot",
    "`snapshot` discards entries on the disk too",
    // Lab 4.
    "every server executes every committed request",
    "a server that stays leader returns the reply",
    "every caller returns",
    "callers that cannot be answered return within 500 ms",
    "a server that does not lead returns `WrongLeader` without waiting",
    "a timeout returns `TimedOut` or `WrongLeader`",
    "a call returns at its deadline",
    "a clerk retries until its deadline",
    "a clerk starts with the server that last answered it",
    "a clerk waits at least 500 ms for a reply",
    "the saved Raft state is at most twice the limit",
    "without a limit, no snapshot is taken",
    // Lab 5.
    "a clerk finds the owner",
    "a clerk asks until it has an answer",
    "a reachable owner serves its shard",
    "a request times out at its deadline",
    "a former owner deletes the shard",
    "a controller returns no error",
    "a controller returns when its groups are up",
    "an overtaken controller returns",
    "a change with a used number returns Superseded",
    "a change waits for its groups, and then finishes",
    "a change succeeds unless another one competes with it",
    "one of two competing changes is made",
    "a new controller finishes the change",
    // The classic lab.
    "a clerk that reaches a majority gets an answer",
    "a clerk tries again within 2.1 s",
    "a call retries until its deadline",
    "a call returns ErrTimedOut at its deadline",
];

/// Whether a failure of this `kind` violates safety. `at` is the name of the broken rule or a place
/// in the source, and `what` is the first line of the report.
pub(super) fn is_violation(kind: &str, at: Option<&str>, what: &str) -> bool {
    let is_exempt = at.is_some_and(|rule| NOT_SAFETY.contains(&rule));
    kind == "invariant broken" && !is_exempt || UNSAFE.iter().any(|text| what.contains(text))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The messages in `UNSAFE` must still occur in the lab tests.
    #[test]
    fn the_tests_still_print_the_listed_messages() {
        let sources = [
            "raft/core/src/consensus/durable.rs",
            "raft/tests/lab/harness.rs",
            "raft/tests/lab/leadership.rs",
            "raft/tests/lab/nemesis.rs",
            "raft/tests/lab/servers.rs",
            "tester/src/kv/recorder.rs",
        ];
        let root = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
        let sources = sources
            .map(|path| std::fs::read_to_string(root.join(path)).unwrap().replace("{}", "T"));
        for text in UNSAFE {
            assert!(sources.iter().any(|source| source.contains(text)), "{text}");
        }
    }

    #[test]
    fn a_rule_about_timing_is_no_safety_rule() {
        let breaks = |rule: &str| is_violation("invariant broken", Some(rule), "");
        assert!(breaks("a server votes at most once per term"));
        assert!(!breaks("heartbeats are at least 50 ms apart"));
        assert!(!breaks("never block while holding the lock"));
        assert!(breaks("each request is executed once and in order"));
        assert!(!breaks("every server executes every committed request"));
    }

    /// A rule that is reworded in a test would otherwise begin to lower whole grades.
    #[test]
    fn the_tests_still_have_the_listed_rules() {
        let root = handout::root().unwrap();
        let folders = [
            "kvsrv/tests/lab/",
            "raft/tests/lab/",
            "rsm/tests/lab/",
            "kvraft/tests/lab/",
            "shardkv/tests/lab/",
            "tester/src/checks/",
        ];
        let mut sources = String::new();
        for name in handout::tracked(&root).unwrap() {
            if name.ends_with(".rs") && folders.iter().any(|folder| name.starts_with(folder)) {
                sources += &std::fs::read_to_string(root.join(name)).unwrap();
            }
        }
        for rule in NOT_SAFETY {
            assert!(sources.contains(&format!("\"{rule}\"")), "no lab test has the rule: {rule}");
        }
    }
}
