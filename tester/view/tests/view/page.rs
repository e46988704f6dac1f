//! The page of a run in a real browser. It must draw the run, open at the failure, and react to
//! clicks and filters, without messages in the console.
//!
//! Needs Chromium (`chromium`, or the program that `CHROMIUM` names). If there is none, the tests
//! print a message and pass.

use events::raft::{Role, State, What};
use events::{Cluster, Member, Record, Service};
use rig::browser::{Browser, browse, data};
use view::explain::{Step, Story};
use view::history::Op;
use view::page::{LIMIT, page};
use view::{Failure, Run};

use crate::synthetic;

/// The content of the element with this id, up to the next element with an id. The data in the
/// page's script is ignored.
fn part<'a>(dom: &'a str, id: &str) -> &'a str {
    let shown = dom.split("<script").next().unwrap_or_default();
    let start = shown.find(&format!("id=\"{id}\"")).unwrap_or_else(|| panic!("no #{id}"));
    let rest = &shown[start + id.len() + 5..];
    rest.split(" id=\"").next().unwrap_or(rest)
}

fn draw(run: &Run, records: &[Record], limit: usize) -> String {
    page(run, records.iter().cloned(), 0, limit)
}

/// Three servers, an election, ten calls at intervals of a millisecond, one of which is lost, and
/// two operations.
fn small() -> (Run, Vec<Record>) {
    let mut events = synthetic::Run::new(3);
    for server in 0..3 {
        events.start(0, server);
    }
    let state = |role| State { term: 1, role, vote: Some(1), ..State::default() };
    events.state(1_000_000, 1, state(Role::Candidate));
    events.state(2_000_000, 1, state(Role::Leader));
    for number in 0..10 {
        let to = if number % 2 == 0 { 0 } else { 2 };
        events.call(number, 3_000_000 + number * 1_000_000, 1, to, number == 4);
    }
    events.raft(9_000_000, 2, 7, What::Saved { term_and_vote: true, entries: 0, bytes: 12 });
    let node = events.node(0);
    events.add(12_700_000, "test", 0, Cluster::Crashed { node });
    let title = "</script><b>".to_owned();
    events.add(12_750_000, "test", 0, Cluster::Began { title });
    let mut run = Run::default();
    run.title = "a <test>, seed 3".to_owned();
    run.verdict = "fail".to_owned();
    run.report = "invariant broken at 0.0128 s: something\n  #0 test/root: sleeps".to_owned();
    let op = |client, call, key: &str| Op {
        client,
        op: "get".to_owned(),
        key: key.to_owned(),
        call,
        returned: Some(call + 2_000_000),
        ..Op::default()
    };
    run.ops = vec![op(0, 3_500_000, "k"), op(1, 5_000_000, "stale")];
    run.marked = vec![1];
    run.failure = Some(Failure {
        t: 12_800_000,
        node: "server-0-1".to_owned(),
        what: "invariant broken".to_owned(),
    });
    (run, events.records)
}

#[test]
fn the_page_renders_and_opens_at_the_failure() {
    let (mut run, records) = small();
    run.marked.clear();
    let Some((dom, console)) = browse("small.html", &draw(&run, &records, LIMIT), "") else {
        return;
    };
    assert_eq!(console, "");
    assert!(!dom.contains("data-error"), "{}", part(&dom, "details"));
    let is = |name: &str, expected: &str| assert_eq!(data(&dom, name), expected, "{name}");
    is("lanes", "5");
    is("calls", "10");
    is("ops", "2");
    is("failure", "1");
    is("selected", "failure0");
    let [from, to] = ["from", "to"].map(|name| data(&dom, name).parse::<i64>().unwrap());
    assert!(from < 12_800_000 && 12_800_000 < to, "{from} to {to}");
    assert!(data(&dom, "rendered").parse::<usize>().unwrap() >= 5);
    assert!(part(&dom, "details").contains("#0 test/root: sleeps"));
    assert!(dom.contains("a &lt;test&gt;, seed 3"));
    // The table shows the state at the failure: S1 leads, and S0 is down.
    let table = part(&dom, "table");
    assert!(table.contains("leader") && table.contains("down") && table.contains("T1"), "{table}");
    // The list beside it shows the last events.
    let near = part(&dom, "near");
    assert!(near.contains("crash server-0-0") && near.contains("invariant broken"), "{near}");
}

/// The page of an experiment, on a laptop and on a phone.
#[test]
fn a_lesson_shows_its_design_change_story_and_chapter() {
    let Some(mut browser) = Browser::start() else { return };
    let (mut run, records) = small();
    let mut story = Story::default();
    let step = |t, text: &str| Step::new(t, vec!["server-0-1".to_owned()], text.to_owned());
    story.steps = vec![step(2_000_000, "S1 wins"), step(7_000_000, "Bob reads a")];
    (run.story, run.failure, run.report) = (Some(story), None, String::new());
    let lesson = serde_json::json!({
        "change": "f.rs:\n- a < b\n+ </script>\n", "support": "", "harm": "it is stale",
        "otherwise": "Bob reads b", "logsAt": 5_000_000, "chapter": "3. One Put", "link": "3.html",
        "end": 13_000_000,
        "cuts": [{ "node": "server-0-0", "label": "cut off", "from": 3_000_000, "to": null }],
    });
    let data = view::page::data(&run, records.into_iter(), 0, LIMIT);
    let path = format!("{}/lesson.html", env!("CARGO_TARGET_TMPDIR"));
    std::fs::write(&path, view::page::lesson(&data, &lesson.to_string())).unwrap();
    for (width, height, phone) in [(1366, 768, false), (390, 844, true)] {
        browser.resize(width, height, phone);
        browser
            .call("Page.navigate", serde_json::json!({ "url": format!("file://{path}?{width}") }));
        browser.wait_for(&format!(
            "location.search === '?{width}' && document.body?.dataset.ready === '1'"
        ));
        let text = browser.value("document.body.innerText").to_string();
        for words in [&run.title, "- a < b", "+ </script>", "S1 wins", "is stale", "Bob reads b"] {
            assert!(text.contains(words), "{width}: {words} in {text}");
        }
        for claim in [
            "$('chapter').href.endsWith('/3.html') && $('chapter').innerText.includes('One Put')",
            "$('chips').offsetHeight === 0 && steps.every((step) => step.at)",
            "canvas.clientHeight >= 300 && document.documentElement.scrollWidth <= innerWidth",
            "($('filters').click(), $('chips').offsetHeight > 0)",
        ] {
            assert_eq!(browser.value(claim), true, "{width}: {claim}");
        }
    }
    assert_eq!(browser.problems, [""; 0]);
}

#[test]
fn a_click_shows_what_an_event_was() {
    let (run, records) = small();
    let page = draw(&run, &records, LIMIT);
    let Some((dom, console)) = browse("call.html", &page, "view=3,14&click=call3") else { return };
    assert_eq!(console, "");
    assert_eq!(data(&dom, "selected"), "call3");
    let details = part(&dom, "details");
    assert!(
        details.contains("call 3: server-0-1 → server-0-2  AppendEntries, 40 bytes"),
        "{details}"
    );
    assert!(
        details.contains(
            "request  AppendEntries T1, after 0@T0: 3 entries, commit 0\nreply    T1: entries matched"
        ),
        "{details}"
    );
    assert!(
        details.contains("arrived +200.0 µs, reply left +250.0 µs, answered +500.0 µs"),
        "{details}"
    );
    // A lost message, a state, and an operation.
    for (click, expected) in [
        ("call4", "the request was lost"),
        ("state4", "T1 leader, log up to 0, commit 0"),
        ("op1", "one of the operations that contradict each other"),
        ("mark3", "S2 saves term and vote"),
    ] {
        let (dom, _) = browse("click.html", &page, &format!("view=0.1,14&click={click}")).unwrap();
        assert_eq!(data(&dom, "selected"), click);
        assert!(part(&dom, "details").contains(expected), "{click}: {}", part(&dom, "details"));
    }
}

#[test]
fn a_contradiction_is_where_the_page_opens() {
    let (mut run, records) = small();
    run.focus = Some(7_000_000);
    let Some((dom, _)) = browse("marked.html", &draw(&run, &records, LIMIT), "") else { return };
    assert_eq!((data(&dom, "marked"), data(&dom, "selected")), ("1", "op1"));
}

#[test]
fn kinds_nodes_and_time_can_be_filtered() {
    let (run, records) = small();
    let page = draw(&run, &records, LIMIT);
    let rendered = |fragment: &str| -> Option<usize> {
        let (dom, console) = browse("filter.html", &page, fragment)?;
        assert_eq!(console, "");
        Some(data(&dom, "rendered").parse().unwrap())
    };
    let Some(whole) = rendered("view=0,14") else { return };
    assert_eq!(whole, 10);
    assert_eq!(rendered("view=0,14&hide=m0"), Some(0));
    assert_eq!(rendered("view=0,14&hide=lost"), Some(9));
    assert_eq!(rendered("view=0,14&only=follower"), Some(0));
    assert_eq!(rendered("view=0,14&fold=S2"), Some(5));
    assert_eq!(rendered("view=3.9,6.1"), Some(3));
    let Some((dom, _)) = browse("find.html", &page, "find=: 7 entries") else { return };
    assert_eq!(data(&dom, "hits"), "1");
}

/// A page with a hundred thousand events has a limited size and draws only a few lines. Each event
/// is visible after zooming in.
#[test]
#[ignore = "endurance"]
fn a_long_run_stays_small_and_smooth() {
    let mut events = synthetic::Run::new(5);
    for server in 0..5 {
        events.start(0, server);
    }
    const CALLS: u64 = 17_000;
    for number in 0..CALLS {
        let [from, to] = [number, number + 1].map(|it| (it % 5) as u32);
        events.call(number, 1_000_000 + number * 100_000, from, to, number % 50 == 0);
    }
    let records = events.records;
    assert!(records.len() > 100_000);
    let page = draw(&Run::default(), &records, LIMIT);
    assert!(page.len() < 8_000_000, "{} bytes", page.len());
    let Some((dom, console)) = browse("long.html", &page, "") else { return };
    assert_eq!(console, "");
    assert_eq!(data(&dom, "calls"), CALLS.to_string());
    assert_eq!(data(&dom, "rendered"), CALLS.to_string());
    let arrows: usize = data(&dom, "arrows").parse().unwrap();
    assert!(arrows < 20_000, "{arrows} lines");
    eprintln!("{} bytes, {} ms for everything at once", page.len(), data(&dom, "milliseconds"));
    // There is no time limit here, because other tests may keep the machine busy.
    let (near, _) = browse("long.html", &page, "view=700,702").unwrap();
    let rendered: usize = data(&near, "rendered").parse().unwrap();
    assert!((15..60).contains(&rendered), "{rendered}");

    // If there is no room for all events, the page keeps those near the failure, and says so.
    let mut run = Run::default();
    run.failure = Some(Failure { t: 1_000_000_000, node: String::new(), what: "here".to_owned() });
    let page = draw(&run, &records, 300_000);
    assert!(page.len() < 500_000, "{} bytes", page.len());
    let Some((dom, console)) = browse("cut.html", &page, "") else { return };
    assert_eq!(console, "");
    assert!(part(&dom, "cut").contains("events are left out"), "{}", part(&dom, "cut"));
    let [from, to] = ["from", "to"].map(|name| data(&dom, name).parse::<u64>().unwrap());
    assert!(from < 1_000_000_000 && 1_000_000_000 < to);
    assert!(data(&dom, "rendered").parse::<usize>().unwrap() > 50);
}

/// Two groups whose Rafts show only their terms and roles, and a shard that moves.
#[test]
fn a_sharded_run_opens_on_its_finding_and_invents_no_number() {
    const SECOND: u64 = 1_000_000_000;
    let names = ["server-1-0", "server-1-1", "server-2-0"].map(str::to_owned);
    let mut events = synthetic::Run::of(names.to_vec());
    for (at, (group, server)) in (0..).zip([(1, 0), (1, 1), (2, 0)]) {
        let member = Member::Server { group, server };
        events.add(0, "test", 0, Cluster::Member { node: events.node(at), member });
        events.raft(1000, at, 1, What::Reported { term: 7, role: Role::Leader });
    }
    events.raft(2000, 0, 1, What::Applied { index: 67 });
    events.add(3000, &names[0], 1, Service::SavedSnapshot { bytes: 512 });
    for name in &names[..2] {
        events.add(4000, name, 1, Service::Took { messages: 5 });
    }
    for (number, owner) in [(1, 1), (2, 2)] {
        let owners = vec![Some(1), Some(owner), None];
        events.add(number * 3 * SECOND, "test", 0, Service::Configuration { number, owners });
    }
    let (rule, observed) = ("a shard arrives whole".to_owned(), "k is gone".to_owned());
    events.add(7 * SECOND, "test", 0, Service::Finding { rule, observed });
    let mut run = Run::default();
    (run.since, run.focus, run.nodes) = (Some(4 * SECOND), Some(7 * SECOND), names[..1].to_vec());
    run.failure = Some(Failure { t: 20 * SECOND, node: String::new(), what: "late".to_owned() });
    let page = draw(&run, &events.records, LIMIT);
    let Some((dom, console)) = browse("sharded.html", &page, "") else { return };
    assert_eq!(console, "");
    assert_eq!((data(&dom, "shards"), data(&dom, "open")), ("3", "G1.S0,G1.S1"));
    let [from, to] = ["from", "to"].map(|name| data(&dom, name).parse::<u64>().unwrap());
    assert!((3 * SECOND..4 * SECOND).contains(&from) && (7 * SECOND..8 * SECOND).contains(&to));
    let table = part(&dom, "table").replace("</td><td>", " ");
    assert!(
        table.contains("T7 – – 67 512 B") && table.contains("T7 – – 5\u{202f}msg –"),
        "{table}"
    );
    assert!(!part(&dom, "counted").contains("hidden"), "the unit is explained");
    assert!(part(&dom, "near").contains("configuration 2: shard 1 from G1 to G2"));
    assert!(part(&dom, "details").contains("a shard arrives whole: k is gone"));
}

/// The logs of Figure 8 at 1 ms; at 5 ms the conflict is resolved, and S0 has a snapshot.
fn with_logs() -> synthetic::Run {
    let mut events = synthetic::Run::new(3);
    events.log(1_000_000, 0, (Role::Leader, 4), 0, &[1, 2], 1);
    events.log(1_000_000, 1, (Role::Follower, 3), 0, &[1, 3], 1);
    events.raft(1_000_000, 2, 1, What::Reported { term: 3, role: Role::Follower });
    let long = [[1, 2].as_slice(), &[4; 60]].concat();
    events.log(5_000_000, 0, (Role::Leader, 4), 2, &long[2..], 62);
    events.log(5_000_000, 1, (Role::Follower, 4), 0, &long, 62);
    events
}

#[test]
fn the_logs_follow_the_cursor() {
    let page = draw(&Run::default(), &with_logs().records, LIMIT);
    let Some((dom, console)) = browse("logs.html", &page, "at=2") else { return };
    assert_eq!(console, "");
    let logs = part(&dom, "groups");
    assert_eq!(logs.matches("conflict").count(), 1, "{logs}");
    let conflict = "class=\"term3 open conflict\" title=\"entry 2 of T3: ";
    assert!(logs.contains(conflict) && logs.contains("log unknown"), "{logs}");
    let (dom, _) = browse("logs.html", &page, "at=5").unwrap();
    let logs = part(&dom, "groups");
    assert!(logs.contains(">snapshot ≤ 2<") && logs.contains(">3–62<"), "{logs}");
    assert!(!logs.contains("conflict") && logs.contains(">4…4<"), "{logs}");
}

#[test]
fn a_leader_that_lacks_the_committed_entry_is_the_one_that_conflicts() {
    let mut events = synthetic::Run::new(2);
    events.log(1_000_000, 0, (Role::Leader, 3), 0, &[1], 0);
    events.log(1_000_000, 1, (Role::Follower, 3), 0, &[2], 1);
    let page = draw(&Run::default(), &events.records, LIMIT);
    let Some((dom, _)) = browse("committed.html", &page, "at=1") else { return };
    let logs = part(&dom, "groups");
    assert_eq!(logs.matches("conflict").count(), 1, "{logs}");
    assert!(logs.contains("conflict\" title=\"entry 1 of T1"), "{logs}");
}

#[test]
fn the_page_opens_on_the_story_and_hides_the_rest() {
    let mut events = with_logs();
    let member = Member::Client { number: 0 };
    events.add(0, "test", 0, Cluster::Member { node: "client-0".to_owned(), member });
    events.add(0, "test", 0, events::Operation::Clerk { clerk: 0, node: "client-0".to_owned() });
    // A heartbeat, and a call with entries.
    events.call(0, 3_000_000, 0, 1, false);
    events.call(1, 4_000_000, 0, 1, false);
    events.call(2, 900_000_000, 0, 1, false);
    let step = |t, node: &str, text: &str| Step::new(t, vec![node.to_owned()], text.to_owned());
    let mut story = Story::default();
    story.steps =
        vec![step(1_000_000, "server-0-1", "<b>first"), step(5_000_000, "server-0-0", "last")];
    story.faults = vec!["S0→S1: cut".to_owned()];
    let mut run = Run::default();
    (run.story, run.focus) = (Some(story), Some(5_000_000));
    let page = draw(&run, &events.records, LIMIT);
    let Some((dom, console)) = browse("story.html", &page, "") else { return };
    assert_eq!(console, "");
    let shown = ["open", "steps", "rendered"].map(|name| data(&dom, name));
    assert_eq!(shown, ["S0,S1,S2", "2", "1"]);
    let [from, to] = ["from", "to"].map(|name| data(&dom, name).parse::<u64>().unwrap());
    assert!(from < 1_000_000 && (5_000_000..7_000_000).contains(&to), "{from} to {to}");
    let list = part(&dom, "story");
    assert!(list.contains("&lt;b&gt;first"), "{list}");
    assert!(part(&dom, "faults").contains("S0→S1: cut"));
    // A click on a step moves the cursor, and with it the logs.
    let (dom, _) = browse("story.html", &page, "step=1").unwrap();
    assert_eq!(data(&dom, "selected"), "step0");
    assert!(part(&dom, "groups").contains("conflict"));
}

#[test]
fn steps_of_one_moment_keep_their_time_and_a_failed_run_has_not_passed() {
    let (mut run, records) = small();
    let step = |t| Step::new(t, vec!["server-0-1".to_owned()], "step".to_owned());
    let mut story = Story::default();
    story.steps = [1_000_000, 12_800_000, 12_800_000].map(step).to_vec();
    run.story = Some(story);
    let note =
        r#"{"tag": "$ Test Info", "start": 12700000, "text": "test passed", "kind": "info"}"#;
    run.annotations = vec![serde_json::from_str(note).unwrap()];
    let page = draw(&run, &records, LIMIT);
    let Some((dom, console)) = browse("moment.html", &page, "find=test passed") else { return };
    assert_eq!(console, "");
    assert_eq!(["steps", "displaced", "hits"].map(|name| data(&dom, name)), ["3", "0", "0"]);
}

#[test]
fn a_story_shows_only_its_own_stall_and_leaves_a_crash_visible() {
    let mut events = with_logs();
    events.stall(6_000_000, 0, ("sender", 7), 5);
    events.stall(7_000_000, 1, ("ticker", 8), 5);
    events.add(12_000_000, "test", 0, Cluster::Crashed { node: events.node(1) });
    let step = |(t, server)| Step::new(t, vec![events.node(server)], "step".to_owned());
    let (mut story, mut run) = (Story::default(), Run::default());
    story.steps = [(6_000_000, 0), (12_000_000, 1)].map(step).to_vec();
    (run.story, run.focus) = (Some(story), Some(12_000_000));
    let page = draw(&run, &events.records, LIMIT);
    let Some((dom, console)) = browse("stalls.html", &page, "") else { return };
    assert_eq!(console, "");
    assert_eq!(["stalls", "raised"].map(|name| data(&dom, name)), ["1", "1"]);
    let (dom, _) = browse("stalls.html", &page, "view=5,13&only=stall&click=stall1").unwrap();
    assert_eq!(data(&dom, "stalls"), "2");
    let details = part(&dom, "details");
    assert!(details.contains("S1's task ticker is stalled for 5 ms at raft.rs:80"), "{details}");
}

/// S0 commits an entry among many other calls, and under many faults.
#[test]
fn a_crowded_story_shows_the_majority_the_muted_server_and_all_lanes() {
    let Some(mut browser) = Browser::start() else { return };
    let mut events = synthetic::Run::new(7);
    (0..7).for_each(|server| events.log(0, server, (Role::Follower, 1), 0, &[], 0));
    events.log(1_000_000, 0, (Role::Leader, 1), 0, &[1], 0);
    for number in 1..=30 {
        events.call(number, 1_000_000 * number, 0, 1 + number as u32 % 3, false);
    }
    let step = |t, text: &str| Step::new(t, vec![events.node(0)], text.to_owned());
    let (mut story, mut run) = (Story::default(), Run::default());
    story.steps =
        vec![step(0, "it begins"), step(40_000_000, "S0 commits entry 1 of T1 as leader")];
    (story.group, run.focus) = (Some(0), Some(40_000_000));
    run.story = Some(story);
    let fault = serde_json::json!({
        "tag": "$ Nemesis", "start": 0, "text": "mute the leader", "details": "[4]",
        "kind": "fault",
    });
    run.annotations = vec![serde_json::from_value(fault).unwrap(); 12];
    let path = format!("{}/crowded.html", env!("CARGO_TARGET_TMPDIR"));
    std::fs::write(&path, draw(&run, &events.records, LIMIT)).unwrap();
    browser.resize(1366, 650, false);
    browser.call("Page.navigate", serde_json::json!({ "url": format!("file://{path}") }));
    browser.wait_for("document.body?.dataset.ready === '1'");
    for claim in [
        "calls.filter(shown).map((call) => call.number).join() === '28,29,30'",
        "notes.every((note) => note.label.startsWith('mute S4 '))",
        "top0() + total <= canvas.clientHeight",
    ] {
        assert_eq!(browser.value(claim), true, "{claim}");
    }
    assert_eq!(browser.problems, [""; 0]);
}

/// A story with a wait of a minute and two steps that are microseconds apart, among other calls.
#[test]
fn a_failure_opens_on_plain_steps_with_everything_else_one_click_away() {
    let Some(mut browser) = Browser::start() else { return };
    let mut events = with_logs();
    for number in 1..=40 {
        events.call(number, 100_000_000 + number * 1_000_000, 0, 1, false);
    }
    let step = |t, text: &str| Step::new(t, vec!["server-0-0".to_owned()], text.to_owned());
    let (mut story, mut run) = (Story::default(), Run::default());
    story.steps = vec![
        step(100_000_000, r#"put(k, {"Id":4,"V":2}) of clerk 16066771465243752146"#),
        step(107_000_000, r#"Put {value: "{\"Id\":4,\"V\":2}"}; {outcome: Ok(())} is lost"#),
        step(107_020_000, r#"get(k) returns {"Id":1,"V":2}"#),
        step(60_200_000_000, "nothing more"),
    ];
    (story.steps[1].call, story.cause) = (Some(7), Some(1));
    events.call(41, 60_200_000_000, 1, 0, false);
    (run.story, run.focus) = (Some(story), Some(60_200_000_000));
    run.report = "task panic at 1.5 s (seed 1) in task #7 server-0-1/reader: stuck".to_owned();
    let path = format!("{}/plain.html", env!("CARGO_TARGET_TMPDIR"));
    std::fs::write(&path, draw(&run, &events.records, LIMIT)).unwrap();
    browser.call("Page.navigate", serde_json::json!({ "url": format!("file://{path}") }));
    browser.wait_for("document.body?.dataset.ready === '1'");

    let text = browser.value("document.body.innerText").to_string();
    let cause = "Here it goes wrong: Put {value: A}; OK is lost";
    for words in ["\\nstuck\\n", "put(k, A) of clerk …146", cause, "get(k) returns B"] {
        assert!(text.contains(words), "{words} in {text}");
    }
    let view =
        "[$('chips').offsetHeight > 0, calls.filter((c) => c.from === 0 && shown(c)).length]";
    assert_eq!(browser.value(view), serde_json::json!([false, 1]));
    let apart = "steps.slice(1).every((step, i) => step.at[0] - steps[i].at[0] > 2 * MARK)";
    assert_eq!(browser.value(&format!("{apart} && document.body.dataset.displaced === '0'")), true);
    browser.click("$('filters')");
    assert_eq!(browser.value(view), serde_json::json!([true, 40]));
    assert_eq!(browser.value("knots.length"), 0, "time is to scale again");
    assert_eq!(browser.problems, [""; 0]);
}

#[test]
fn an_empty_run_has_a_page() {
    let page = draw(&Run::default(), &[], LIMIT);
    let Some((dom, console)) = browse("empty.html", &page, "") else { return };
    assert_eq!(console, "");
    assert_eq!(data(&dom, "rendered"), "0");
}
