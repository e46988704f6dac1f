//! The stories of failures whose checks have no evidence.

use super::*;

pub(super) const MS: u64 = SECOND / 1000;

/// An RPC at time `t`, which takes 2 ms. Without a reply, its request is lost.
pub(super) fn add_rpc(
    events: &mut synthetic::Run,
    t: u64,
    (from, to): (u32, u32),
    (method, request): (&str, &str),
    reply: Option<&str>,
) {
    let sent = rpc::What::Sent {
        from: events.node(from).into(),
        to: Some(events.node(to).into()),
        service: "Service".into(),
        method: method.to_owned().into(),
        bytes: 1,
        fate: if reply.is_some() { rpc::Fate::Delivered } else { rpc::Fate::Lost },
    };
    let mut all = vec![(0, sent), (0, rpc::What::Request { text: request.to_owned() })];
    match reply {
        Some(reply) => all.extend([
            (MS, rpc::What::Delivered),
            (MS, rpc::What::Handled),
            (MS, rpc::What::Reply { text: reply.to_owned() }),
            (2 * MS, rpc::What::Answered { bytes: 1 }),
        ]),
        None => all.push((2 * MS, rpc::What::Failed { error: String::new() })),
    }
    let call = events.records.len() as u64;
    all.into_iter().for_each(|(after, what)| events.add(t + after, "test", 0, Rpc { call, what }));
}

/// Three servers, and a client as node 3.
pub(super) fn with_client() -> synthetic::Run {
    let names = ["server-0-0", "server-0-1", "server-0-2", "client-0"];
    let mut events = synthetic::Run::of(names.map(String::from).to_vec());
    let member = Member::Client { number: 0 };
    events.add(0, "test", 0, Cluster::Member { node: events.node(3), member });
    events
}

/// The texts of the steps for a check that has observed this.
pub(super) fn story(events: synthetic::Run, observed: &str) -> Vec<String> {
    let evidence = Evidence { observed: observed.to_owned(), ..Evidence::default() };
    let explanation = explain(events, Run::default(), &evidence);
    steps(&explanation).iter().map(|(_, text)| (*text).to_owned()).collect()
}

#[track_caller]
pub(super) fn assert_has(story: &[String], step: &str) {
    assert!(story.iter().any(|it| it == step), "no step {step:?} in {story:#?}");
}

#[test]
fn the_last_step_is_the_observation_at_the_server_that_it_names_last() {
    let mut events = synthetic::Run::new(12);
    [1, 11].into_iter().for_each(|it| events.log(9 * SECOND, it, (Leader, 1), 0, &[], 0));
    let observed = "S1 and S11 lead".to_owned();
    let explanation =
        explain(events, Run::default(), &Evidence { observed, ..Evidence::default() });
    let last = explanation.story.unwrap().steps.pop().unwrap();
    assert_eq!((&*last.text, &last.nodes[..]), ("S1 and S11 lead", &["server-0-11".into()][..]));
}

#[test]
fn the_votes_of_a_leader_are_shown_if_too_few_have_replied() {
    let story = |third_reply| {
        let mut events = synthetic::Run::new(4);
        events.log(9500 * MS, 0, (Candidate, 2), 0, &[], 0);
        for (to, reply) in [(1, Some("yes")), (2, third_reply), (3, None)] {
            add_rpc(&mut events, 9500 * MS, (0, to), ("RequestVote", "T2"), reply);
        }
        events.log(9600 * MS, 0, (Leader, 2), 0, &[], 0);
        story(events, "")
    };
    assert_has(
        &story(None),
        "S0 sends RequestVote T2, and by 9.6000 s has got nothing from S2, S3; yes from S1",
    );
    assert!(story(Some("yes")).iter().all(|it| !it.contains("RequestVote")));
}

#[test]
fn a_commit_without_a_majority_follows_the_late_reply() {
    let mut events = synthetic::Run::new(3);
    events.log(SECOND, 0, (Leader, 1), 0, &[], 0);
    add_rpc(&mut events, 2 * SECOND, (0, 1), ("AppendEntries", "old"), Some("ok"));
    // Delay the reply.
    let answer = events.records.pop().unwrap();
    events.add(9 * SECOND, "test", 0, answer.event);
    add_rpc(&mut events, 3 * SECOND, (0, 2), ("AppendEntries", "old"), None);
    events.log(8 * SECOND, 0, (Leader, 3), 0, &[3], 0);
    (1..3).for_each(|it| events.log(9 * SECOND, it, (Follower, 3), 0, &[], 0));
    events.log(9 * SECOND, 0, (Leader, 3), 0, &[3], 1);
    let story = story(events, "");
    let reply =
        "S0 receives a reply to AppendEntries from S1: ok; the request was sent at 2.0000 s";
    assert_has(&story, &format!("{reply}, when its sender was in T1"));
    assert_has(
        &story,
        "S0 commits entry 1 of T3 as leader in T3, when 1 of 3 servers have it (S0)",
    );
}

#[test]
fn a_follower_that_hears_only_a_deposed_leader_has_missed_its_timeout() {
    let story = |sender| {
        let mut events = synthetic::Run::new(3);
        for (server, role) in [(0, (Leader, 1)), (1, (Leader, 2)), (2, (Follower, 2))] {
            events.log(SECOND, server, role, 0, &[], 0);
        }
        add_rpc(&mut events, 9900 * MS, (sender, 2), ("AppendEntries", "{}"), Some("no"));
        story(events, "")
    };
    let timeout =
        "S2 hears from no leader of its term T2 for the next 9.0 s, but starts no election";
    assert_has(&story(0), timeout);
    assert_has(&story(0), "S2 receives a request from S0: AppendEntries {}; it replies no");
    assert!(story(1).iter().all(|it| it != timeout));
}

#[test]
fn a_candidate_that_never_tries_again_and_a_silent_leader_are_shown() {
    let mut events = synthetic::Run::new(2);
    events.log(SECOND, 0, (Leader, 1), 0, &[], 0);
    add_rpc(&mut events, 2 * SECOND, (0, 1), ("AppendEntries", "{}"), None);
    events.log(3 * SECOND, 1, (Candidate, 2), 0, &[], 0);
    let story = story(events, "");
    assert_has(&story, "S1 becomes a candidate in T2, and stays one for 7.0 s");
    let last = "S0 sends S1 AppendEntries {}; it never arrives";
    assert_has(&story, &format!("{last}; it sends S1 nothing more for 8.0 s"));
}

#[test]
fn a_stuck_follower_shows_the_reply_that_differs_from_the_repeated_one() {
    let mut events = synthetic::Run::new(2);
    events.log(SECOND, 1, (Follower, 1), 0, &[1], 1);
    events.log(SECOND, 0, (Leader, 1), 0, &[1, 1], 1);
    add_rpc(&mut events, 2 * SECOND, (0, 1), ("AppendEntries", "[2]"), Some("yes"));
    for t in [8000, 9000, 9900] {
        add_rpc(&mut events, t * MS, (0, 1), ("AppendEntries", "[]"), Some("no"));
    }
    let story = story(events, "");
    assert_has(&story, "S0 sends S1 AppendEntries [2]; the reply is yes");
    let repeats = "it sends this 2 more times until 9.9000 s, with the same outcome";
    assert_has(&story, &format!("S0 sends S1 AppendEntries []; the reply is no; {repeats}"));
}

#[test]
fn a_named_server_shows_what_its_log_has_lost() {
    let mut events = synthetic::Run::new(1);
    events.log(9000 * MS, 0, (Follower, 2), 0, &[1, 1, 1], 0);
    events.log(9100 * MS, 0, (Follower, 2), 0, &[1, 2], 0);
    let story = story(events, "S0 is wrong");
    assert_has(&story, "S0 replaces entry 2 of T1 with an entry of T2");
    assert_has(&story, "S0 had a log up to 3, and cuts it back to 2");
}

#[test]
fn a_snapshot_that_does_not_shorten_the_log_is_shown() {
    let story = |saves: &[u64]| {
        let mut events = synthetic::Run::new(2);
        events.log(SECOND, 0, (Leader, 1), 2, &[1], 3);
        events.log(2 * SECOND, 0, (Leader, 1), 2, &[1, 1, 1], 5);
        events.log(2 * SECOND, 1, (Follower, 1), 4, &[1], 5);
        for &t in saves {
            events.add(t, "server-0-0", 0, events::Service::SavedSnapshot { bytes: 7 });
        }
        story(events, "S0 is too large").join("\n")
    };
    let none = "S0 has a snapshot up to 2, and gets no newer one while it commits up to 5";
    assert!(story(&[SECOND]).contains(none), "{}", story(&[SECOND]));
    let second = story(&[SECOND, 3 * SECOND]);
    assert!(second.contains("but its log still begins after index 2"), "{second}");
    assert!(!second.contains(none), "{second}");
}

#[test]
fn without_operations_the_requests_of_the_client_are_shown() {
    let mut events = with_client();
    events.log(SECOND, 0, (Leader, 1), 0, &[], 0);
    events.log(SECOND, 1, (Follower, 1), 0, &[], 0);
    let put = ("Put", "{k}");
    add_rpc(&mut events, 7 * SECOND, (3, 1), put, Some("WrongLeader"));
    add_rpc(&mut events, 8 * SECOND, (3, 0), put, Some("WrongLeader"));
    events.log(8 * SECOND + MS, 0, (Leader, 1), 0, &[1], 0);
    add_rpc(&mut events, 10 * SECOND - 2 * MS, (3, 0), put, Some("Version"));
    let story = story(events, "");
    let sent = "C0 sends S0 (leader) Put {k}";
    let alone = "without a message from another server meanwhile";
    let again = "it sends this again at 9.9980 s";
    assert_has(&story, &format!("{sent}; the reply is WrongLeader, {alone}; {again}"));
    assert_has(&story, &format!("{sent}; the reply is Version, {alone}"));
    assert!(story.iter().all(|it| !it.contains("sends S1")), "{story:#?}");
}

#[test]
fn a_clerk_that_waits_shows_the_server_that_it_keeps_calling() {
    let mut events = with_client();
    events.log(9 * SECOND, 1, (Follower, 1), 0, &[], 0);
    events.add(0, "test", 0, Operation::Clerk { clerk: 0, node: events.node(3) });
    events.add(SECOND, "test", 0, Operation::Called { clerk: 0, request: "get(k)".to_owned() });
    for nth in 0..12 {
        add_rpc(&mut events, (9000 + 10 * nth) * MS, (3, 1), ("Get", "{k}"), Some("WrongLeader"));
    }
    let story = story(events, "");
    assert_has(&story, "clerk 0 calls get(k), and has no answer");
    let last = "clerk 0 sends S1 (follower) Get {k}; the reply is WrongLeader";
    assert_has(&story, &format!("{last}; its next 11 calls all go to S1 too"));
}

#[test]
fn a_controller_is_named_by_its_role_and_shows_its_changes_or_else_its_last_get() {
    let story = |method| {
        let mut events = with_client();
        events.add(0, "test", 0, Cluster::Named { node: events.node(3), name: "boss".into() });
        let long = format!("{{key: k, value: {}, version: 7}}", "é".repeat(100));
        add_rpc(&mut events, 2 * SECOND, (3, 0), (method, &long), Some("ok"));
        add_rpc(&mut events, 3 * SECOND, (3, 0), ("Get", "{j}"), Some("ok"));
        let begins = Step::new(SECOND, vec![events.node(3)], "client-0 calls client-01".into());
        let evidence = Evidence { steps: vec![begins], ..Evidence::default() };
        let story = explain(events, Run::default(), &evidence).story.unwrap();
        story.steps.into_iter().map(|step| step.text).collect::<Vec<_>>()
    };
    let with_put = story("Put");
    assert_eq!((with_put.len(), &*with_put[0]), (3, "boss calls client-01"));
    assert!(with_put[1].ends_with("éé … version: 7}; the reply is ok"), "{with_put:#?}");
    assert!(story("Get")[1].contains("Get {key: k, "));
    assert!(story("Get")[2].ends_with("Get {j}; the reply is ok"));
}

#[test]
fn a_link_that_fails_in_both_directions_is_one_fault() {
    let mut events = synthetic::Run::new(3);
    for link in [[0, 1], [0, 2], [1, 0]] {
        let (nodes, state) = (link.map(|it| events.node(it)).to_vec(), Some("cut".to_owned()));
        events.add(SECOND, "test", 0, Fault::Condition { name: "link".to_owned(), nodes, state });
    }
    assert_has(&story(events, ""), "a fault begins: S0↔S1, S0→S2: cut");
}

#[test]
fn an_election_right_after_a_vote_is_shown_unless_the_candidate_had_an_older_log() {
    let story = |log: &[u64]| {
        let mut events = synthetic::Run::new(2);
        events.log(9000 * MS, 0, (Follower, 1), 0, &[1], 0);
        events.log(9400 * MS, 1, (Candidate, 2), 0, log, 0);
        add_rpc(&mut events, 9500 * MS, (1, 0), ("RequestVote", "T2"), Some("a reply"));
        events.log(9508 * MS, 0, (Candidate, 3), 0, &[1], 0);
        add_rpc(&mut events, 9508 * MS, (0, 1), ("RequestVote", "T3"), Some("a reply"));
        events.log(9510 * MS, 0, (Leader, 3), 0, &[1], 0);
        story(events, "S0 was elected")
    };
    assert_has(&story(&[1]), "S0 starts an election for T3");
    assert!(story(&[]).iter().all(|it| !it.contains("starts an election for")));
}

#[test]
fn a_restart_shows_what_the_server_has_forgotten_or_made_up() {
    let mut events = synthetic::Run::new(1);
    events.log(SECOND, 0, (Follower, 3), 0, &[1, 1], 0);
    events.add(2 * SECOND, "server-0-0", 0, events::Service::SavedSnapshot { bytes: 0 });
    restart(&mut events, 9 * SECOND, 0);
    events.log(9 * SECOND, 0, (Follower, 1), 0, &[1, 1], 2);
    let story = story(events, "S0 is wrong");
    assert_has(&story, "S0 saves its state, and has no snapshot on its disk any more");
    let restart = "S0 restarts after a crash, in T1 with a log up to 2";
    assert_has(
        &story,
        &format!("{restart}; it was in T3 before; it starts with the commit index 2"),
    );
}

#[test]
fn a_line_that_is_logged_right_before_a_panic_is_a_step() {
    let story = |t| {
        let mut events = synthetic::Run::new(1);
        let (level, text) = (events::Level::Debug, "snapshot(9)".to_owned());
        let line = events::Log { level, target: "service".into(), text, fields: [].into() };
        events.add(t, "server-0-0", 0, line);
        let failure = Failure { t: 10 * SECOND, node: events.node(0), what: String::new() };
        let run = Run { failure: Some(failure), ..Run::default() };
        let timeline = Timeline::read(events.records.into_iter(), Words::default());
        timeline.explain(&run, &Evidence::default()).lines.join("\n")
    };
    assert!(story(10 * SECOND).contains("S0 logs: snapshot(9)"), "{}", story(10 * SECOND));
    assert_eq!(story(9 * SECOND), "");
}

#[test]
fn a_repeated_request_with_another_reply_comes_with_the_first_one() {
    let mut events = with_client();
    events.add(0, "test", 0, Cluster::Named { node: events.node(3), name: "mover".into() });
    events.log(0, 0, (Leader, 1), 0, &[], 0);
    for (t, reply) in [(2, "data"), (3, "nothing")] {
        add_rpc(&mut events, t * SECOND, (3, 0), ("Freeze", "{shard: 1}"), Some(reply));
    }
    let begins = vec![Step::new(SECOND, Vec::new(), "a move begins".to_owned())];
    let topics = calls_about_shard_1();
    let evidence = Evidence { steps: begins, topics, ..Evidence::default() };
    let explanation = explain(events, Run::default(), &evidence);
    let steps = steps(&explanation);
    assert!(steps[1].1.ends_with("the reply is data"), "{steps:?}");
    assert!(steps[2].1.ends_with("nothing; the same request was sent at 2.0000 s"), "{steps:?}");
}

#[test]
fn a_named_leader_that_steps_down_shows_the_message_before() {
    let mut events = synthetic::Run::new(2);
    events.log(SECOND, 0, (Leader, 5), 0, &[], 0);
    add_rpc(&mut events, 9900 * MS, (1, 0), ("Install", "T1"), Some("T5"));
    events.log(9902 * MS, 0, (Follower, 5), 0, &[], 0);
    let story = story(events, "S0 no longer leads");
    assert_has(&story, "S0 receives a request from S1: Install T1; it replies T5");
    assert_has(&story, "S0 stops leading T5, and is a follower in T5");
}

#[test]
fn a_flood_of_retries_is_counted() {
    let story = |calls| {
        let mut events = synthetic::Run::new(2);
        events.log(SECOND, 0, (Leader, 1), 0, &[], 0);
        for nth in 0..calls {
            add_rpc(&mut events, (9500 + nth) * MS, (0, 1), ("Append", "{}"), None);
        }
        story(events, "").join("\n")
    };
    assert!(story(100).contains("99 more Append to S1 follow within a second"), "{}", story(100));
    assert!(!story(20).contains("follow within"));
}

/// The trace of a Raft that is watched from outside shows its log only now and then.
#[test]
fn a_log_that_is_seen_late_is_not_reported_as_a_mistake() {
    let mut events = with_client();
    events.log(SECOND, 0, (Leader, 1), 0, &[1], 0);
    events.log(SECOND, 2, (Follower, 1), 0, &[], 0);
    add_rpc(&mut events, 8 * SECOND, (0, 1), ("AppendEntries", "[1]"), Some("ok"));
    events.log(8 * SECOND + 2 * MS, 0, (Leader, 1), 0, &[1], 1);
    events.log(9 * SECOND, 1, (Follower, 1), 0, &[1], 0);
    // This reply reaches the leader while it handles the Get.
    add_rpc(&mut events, 10 * SECOND - 3 * MS, (0, 1), ("AppendEntries", "[2]"), Some("ok"));
    add_rpc(&mut events, 10 * SECOND - 2 * MS, (3, 0), ("Get", "{k}"), Some("v"));
    let is_delivery = |it: &&mut events::Record| {
        matches!(it.event, events::Event::Rpc(Rpc { what: rpc::What::Delivered, .. }))
    };
    events.records.iter_mut().rfind(is_delivery).unwrap().t -= MS / 2;
    let story = story(events, "");
    assert_has(&story, "C0 sends S0 (leader) Get {k}; the reply is v");
    assert!(story.iter().all(|it| !it.contains("servers have it")), "{story:#?}");
}

#[test]
fn a_vote_of_an_earlier_election_is_not_counted_for_the_last_one() {
    let mut events = synthetic::Run::new(3);
    add_rpc(&mut events, 2 * SECOND, (0, 2), ("RequestVote", "T1"), Some("yes"));
    events.log(9 * SECOND, 0, (Candidate, 2), 0, &[], 0);
    add_rpc(&mut events, 9 * SECOND, (0, 1), ("RequestVote", "T2"), None);
    let step = "S0 sends RequestVote T2, and by 10.0000 s has got nothing from S1; in T2 it has \
                not asked S2";
    assert_has(&story(events, ""), step);
}

#[test]
fn a_stuck_follower_shows_a_snapshot_that_was_outdated_before_its_reply() {
    let story = |taken| {
        let mut events = synthetic::Run::new(2);
        events.log(SECOND, 0, (Leader, 1), 2, &[1, 1, 1], 5);
        add_rpc(&mut events, 2 * SECOND, (0, 1), ("InstallSnapshot", "2"), Some("ok"));
        events.log(2001 * MS, 1, (Follower, 1), 2, &[], 2);
        events.log(taken, 0, (Leader, 1), 4, &[1], 5);
        add_rpc(&mut events, 9 * SECOND, (0, 1), ("AppendEntries", "[5]"), Some("no"));
        story(events, "").join("\n")
    };
    let step = "InstallSnapshot 2; the reply is ok; by then the sender's own snapshot ends at 4";
    assert!(story(2001 * MS).contains(step), "{}", story(2001 * MS));
    assert!(!story(3 * SECOND).contains("by then"));
}

#[test]
fn a_wait_without_operations_shows_the_last_answers_to_clients() {
    let mut events = with_client();
    events.log(SECOND, 0, (Leader, 1), 0, &[], 0);
    add_rpc(&mut events, 2 * SECOND, (3, 0), ("Read", "{old}"), Some("fine"));
    add_rpc(&mut events, 9500 * MS, (3, 0), ("Read", "{k}"), Some("not here"));
    add_rpc(&mut events, 9600 * MS, (3, 1), ("Write", "{k}"), None);
    let evidence = Evidence { topics: vec![Topic::LongestWait], ..Evidence::default() };
    let story = explain(events, Run::default(), &evidence).lines.join("\n");
    assert!(story.contains("C0 sends S0 (leader) Read {k}; the reply is not here"), "{story}");
    assert!(!story.contains("{old}"), "{story}");
}

#[test]
fn moves_of_other_keys_are_left_out() {
    let shown = |moves: [&str; 2]| {
        let names = ["server-0-0", "server-1-0", "client-0"];
        let mut events = synthetic::Run::of(names.map(String::from).to_vec());
        let member = Member::Client { number: 0 };
        events.add(0, "test", 0, Cluster::Member { node: events.node(2), member });
        for (group, request) in (0..).zip(moves) {
            let member = Member::Server { group: u64::from(group), server: 0 };
            events.add(0, "test", 0, Cluster::Member { node: events.node(group), member });
            events.log(0, group, (Leader, 1), 0, &[], 0);
            let t = u64::from(3 + group) * SECOND;
            add_rpc(&mut events, t, (2, group), ("Move", request), Some("ok"));
        }
        let get = |(key, second): (&str, u64)| {
            let (op, key, call) = ("get".to_owned(), key.to_owned(), second * SECOND);
            Op { op, key, call, returned: Some(call + MS), ..Op::default() }
        };
        let ops = [("j", 1), ("k", 2), ("k", 7)].map(get).to_vec();
        let run = Run { ops, marked: vec![1, 2], focus: Some(7001 * MS), ..Run::default() };
        let story = explain(events, run, &Evidence::default()).lines.join("\n");
        moves.map(|request| story.contains(request))
    };
    assert_eq!(shown(["{\"j\"}", "{\"k\"}"]), [false, true]);
    assert_eq!(shown(["{\"j\"}", "{empty}"]), [false, false]);
    assert_eq!(shown(["{first}", "{second}"]), [true, true]);
}
