//! The page of a run without a story, in a real browser. It must draw the run, open at the failure,
//! and react to clicks and filters.
//!
//! `page.load(fragment)` opens an address such as `#view=3,14&click=call3`, with times in
//! milliseconds, and fails on any message in the console. It returns `None` if there is no browser.
//! `count` and `value` read what the page says about its canvas; `rendered` counts the calls drawn.
//!
//! Most tests show the run of `election_and_calls` and `failed_run`:
//!
//! ```text
//!  2 ms      S1 becomes the leader of three servers
//!  3-12 ms   it makes calls 0 to 9, alternately to S0 and S2; call 4 is lost
//!  7 ms      the second of two Gets returns, and is marked as a contradiction
//! 12.7 ms    S0 crashes
//! 12.8 ms    the run fails on S1
//! ```

use events::raft::{Role, What};
use events::{Member, Service};
use rig::browser::Browser;
use view::{Failure, Run};

use crate::browser::{Page, assert_visible};
use crate::runs::{FAILED_AT, conflicting_logs, election_and_calls, failed_run};
use crate::synthetic::{MS, S0, S1, S2, SECOND, Trace, US, follower, leader};

#[test]
fn an_empty_run_has_a_page() {
    let page = Page::render("empty.html", &Run::default(), &Trace::default());

    let Some(screen) = page.load("") else { return };
    assert_eq!(screen.count("rendered"), 0);
}

#[test]
fn the_page_renders_and_opens_at_the_failure() {
    let mut run = failed_run();
    run.marked.clear();
    let Some(screen) = Page::render("small.html", &run, &election_and_calls()).load("") else {
        return;
    };

    // It has the whole run.
    assert!(!screen.dom.contains("data-error"), "{}", screen.element("details"));
    assert!(screen.dom.contains("a &lt;test&gt;, seed 3"));
    assert_eq!(screen.count("lanes"), 5, "three servers and two clerks");
    assert_eq!(screen.count("calls"), 10);
    assert_eq!(screen.count("ops"), 2);
    assert_eq!(screen.count("failure"), 1);

    // The failure is selected, and at least half of the calls before it are in view.
    assert_eq!(screen.value("selected"), "failure0");
    assert!(screen.visible_span().contains(&FAILED_AT), "{:?}", screen.visible_span());
    assert!(screen.count("rendered") >= 5);
    screen.assert_shows("details", &["#0 test/root: sleeps"]);

    // The table has the states at that moment, and the list beside it the last events.
    screen.assert_shows("table", &["leader", "T1", "down"]);
    screen.assert_shows("near", &["crash server-0-0", "invariant broken"]);
}

#[test]
fn a_contradiction_is_where_the_page_opens() {
    let mut run = failed_run();
    run.focus = run.ops[1].returned;
    let page = Page::render("marked.html", &run, &election_and_calls());

    let Some(screen) = page.load("") else { return };
    assert_eq!(screen.count("marked"), 1);
    assert_eq!(screen.value("selected"), "op1");
}

#[test]
fn a_click_on_a_call_shows_its_messages_and_times() {
    let page = Page::render("call.html", &failed_run(), &election_and_calls());

    let Some(screen) = page.load("view=3,14&click=call3") else { return };
    assert_eq!(screen.value("selected"), "call3");
    let details = [
        "call 3: server-0-1 → server-0-2  AppendEntries, 40 bytes",
        "request  AppendEntries T1, after 0@T0: 3 entries, commit 0\nreply    T1: entries matched",
        "arrived +200.0 µs, reply left +250.0 µs, answered +500.0 µs",
    ];
    screen.assert_shows("details", &details);
}

/// An item is named by its kind and its position among those of that kind.
#[test]
fn a_click_shows_what_an_event_was() {
    let page = Page::render("click.html", &failed_run(), &election_and_calls());

    for (item, details) in [
        ("call4", "the request was lost"),
        ("state4", "T1 leader, log up to 0, commit 0"),
        ("op1", "one of the operations that contradict each other"),
        ("mark3", "S2 saves term and vote"),
    ] {
        let Some(screen) = page.load(&format!("view=0.1,14&click={item}")) else { return };
        assert_eq!(screen.value("selected"), item);
        screen.assert_shows("details", &[details]);
    }
}

#[test]
fn kinds_nodes_and_time_can_be_filtered() {
    let page = Page::render("filter.html", &failed_run(), &election_and_calls());

    for (fragment, calls) in [
        ("view=0,14", 10),
        ("view=0,14&hide=m0", 0), // all calls are of method 0
        ("view=0,14&hide=lost", 9),
        ("view=0,14&only=follower", 0),
        ("view=0,14&fold=S2", 5), // every other call goes to S2
        ("view=3.9,6.1", 3),      // there is one call each millisecond
    ] {
        let Some(screen) = page.load(fragment) else { return };
        assert_eq!(screen.count("rendered"), calls, "{fragment}");
    }
}

#[test]
fn a_search_finds_the_text_of_a_request() {
    let page = Page::render("find.html", &failed_run(), &election_and_calls());

    let Some(screen) = page.load("find=: 7 entries") else { return };
    assert_eq!(screen.count("hits"), 1);
}

#[test]
fn a_link_may_search_for_any_text() {
    let page = Page::render("percent.html", &failed_run(), &election_and_calls());

    let Some(mut browser) = Browser::start() else { return };
    for (written, text) in [("100%", "100%"), ("a%26b", "a&b"), ("a+b", "a+b"), ("dark", "dark")] {
        page.open_at(&mut browser, &format!("find={written}"));
        assert_eq!(browser.value("$('search').value"), text);
        assert_eq!(browser.value("document.documentElement.className"), "", "the light theme");
    }

    page.open_at(&mut browser, "find=a&dark");
    assert_eq!(browser.value("document.documentElement.className"), "dark");
}

#[test]
fn a_link_with_an_invalid_option_says_so_and_shows_the_usual_view() {
    let page = Page::render("invalid.html", &failed_run(), &election_and_calls());
    let Some(mut browser) = Browser::start() else { return };
    let view = "[$('from').value, $('to').value, $('at').textContent]";
    page.open_at(&mut browser, "");
    let usual_view = browser.value(view);

    let invalid =
        ["view=abc", "view=3", "view=9,2", "view=,5", "at=x", "step=4", "fold=S9", "click=call99"];
    for option in invalid {
        page.open_at(&mut browser, option);
        assert_visible(&mut browser, &[&format!("The address has {option}, but")]);
        assert_eq!(browser.value(view), usual_view, "{option}");
    }
    assert_eq!(browser.problems, [""; 0]);
}

/// Enough calls for more than a hundred thousand events.
const MANY_CALLS: u64 = 17_000;

/// Five servers call each other in a ring, ten times a millisecond. One call in 50 is lost.
fn long_trace() -> Trace {
    let mut trace = Trace::with_servers(5);
    for server in 0..5 {
        trace.start(0, server);
    }
    for (number, sender) in (0..MANY_CALLS).zip((0..5).cycle()) {
        let mut call =
            trace.append_entries(MS + number * 100 * US, sender, (sender + 1) % 5, number);
        if number % 50 == 0 { call.lose() } else { call.accept() }
    }
    assert!(trace.records.len() > 100_000);
    trace
}

#[test]
#[ignore = "endurance"]
fn a_long_run_stays_small_and_smooth() {
    let page = Page::render("long.html", &Run::default(), &long_trace());
    assert!(page.html.len() < 8_000_000, "{} bytes", page.html.len());

    // The overview has all calls, but draws far fewer than their two arrows each.
    let Some(overview) = page.load("") else { return };
    assert_eq!(overview.count("calls"), MANY_CALLS);
    assert_eq!(overview.count("rendered"), MANY_CALLS);
    assert!(overview.count("arrows") < 20_000, "{} arrows", overview.count("arrows"));
    // There is no time limit here, because other tests may keep the machine busy.
    eprintln!("{} bytes, drawn in {} ms", page.html.len(), overview.value("milliseconds"));

    // About 20 calls begin in two milliseconds, and a few more are in flight.
    let close_up = page.load("view=700,702").unwrap().count("rendered");
    assert!((15..60).contains(&close_up), "{close_up}");
}

#[test]
#[ignore = "endurance"]
fn a_run_that_does_not_fit_keeps_the_events_near_its_failure() {
    const MAX_DATA_BYTES: usize = 300_000;
    const MAX_SCRIPT_BYTES: usize = 200_000;
    let mut run = Run::default();
    run.failure = Some(Failure { t: SECOND, node: String::new(), what: "here".to_owned() });
    let page = Page::render_within("cut.html", &run, &long_trace(), MAX_DATA_BYTES);
    assert!(page.html.len() < MAX_DATA_BYTES + MAX_SCRIPT_BYTES, "{} bytes", page.html.len());

    let Some(screen) = page.load("") else { return };
    screen.assert_shows("cut", &["events are left out"]);
    assert!(screen.visible_span().contains(&SECOND));
    assert!(screen.count("rendered") > 50);
}

/// Two groups whose Rafts show only their terms and roles. The second of three shards moves at 6 s,
/// and a check finds it incomplete at 7 s.
fn sharded_trace() -> Trace {
    let mut trace = Trace::with_nodes(["server-1-0", "server-1-1", "server-2-0"]);
    trace.declare(S0, Member::Server { group: 1, server: 0 });
    trace.declare(S1, Member::Server { group: 1, server: 1 });
    trace.declare(S2, Member::Server { group: 2, server: 0 });
    for server in [S0, S1, S2] {
        trace.add_raft(US, server, What::Reported { term: 7, role: Role::Leader });
    }

    // One server has an applied index and a snapshot, and the other only a count of messages.
    trace.add_raft(2 * US, S0, What::Applied { index: 67 });
    trace.add_on(3 * US, S0, Service::SavedSnapshot { bytes: 512 });
    trace.add_on(4 * US, S0, Service::Took { messages: 5 });
    trace.add_on(4 * US, S1, Service::Took { messages: 5 });

    trace.add(
        3 * SECOND,
        Service::Configuration { number: 1, owners: vec![Some(1), Some(1), None] },
    );
    trace.add(
        6 * SECOND,
        Service::Configuration { number: 2, owners: vec![Some(1), Some(2), None] },
    );
    let rule = "a shard arrives whole".to_owned();
    trace.add(7 * SECOND, Service::Finding { rule, observed: "k is gone".to_owned() });
    trace
}

#[test]
fn a_sharded_run_opens_on_its_finding_and_invents_no_number() {
    let mut run = Run::default();
    run.nodes = vec!["server-1-0".to_owned()];
    run.since = Some(4 * SECOND);
    run.focus = Some(7 * SECOND);
    run.failure = Some(Failure { t: 20 * SECOND, node: String::new(), what: "late".to_owned() });
    let Some(screen) = Page::render("sharded.html", &run, &sharded_trace()).load("") else {
        return;
    };

    // It shows the group and the period of the finding, with margins of less than a second.
    assert_eq!(screen.count("shards"), 3);
    assert_eq!(screen.value("open"), "G1.S0,G1.S1");
    assert!((3 * SECOND..4 * SECOND).contains(&screen.visible_span().start));
    assert!((7 * SECOND..8 * SECOND).contains(&screen.visible_span().end));
    screen.assert_shows("near", &["configuration 2: shard 1 from G1 to G2"]);
    screen.assert_shows("details", &["a shard arrives whole: k is gone"]);

    // After the term, the table has dashes for the two log indexes that these servers do not show.
    // Then come the applied index or the count of messages, and the size of the snapshot.
    let table = screen.element("table").replace("</td><td>", " ");
    assert!(table.contains("T7 – – 67 512 B"), "{table}");
    assert!(table.contains("T7 – – 5\u{202f}msg –"), "{table}");
    assert!(!screen.element("counted").contains("hidden"), "the unit `msg` is explained");
}

#[test]
fn the_logs_follow_the_cursor() {
    let page = Page::render("logs.html", &Run::default(), &conflicting_logs());

    let Some(during_conflict) = page.load("at=2") else { return };
    let conflict = r#"class="term3 open conflict" title="entry 2 of T3: "#;
    during_conflict.assert_shows("groups", &[conflict, "log unknown"]);
    assert_eq!(during_conflict.element("groups").matches("conflict").count(), 1);

    let afterwards = page.load("at=5").unwrap();
    afterwards.assert_shows("groups", &[">snapshot ≤ 2<", ">3–62<", ">4…4<"]);
    assert!(!afterwards.element("groups").contains("conflict"));
}

#[test]
fn a_leader_that_lacks_the_committed_entry_is_the_one_that_conflicts() {
    let mut trace = Trace::with_servers(2);
    trace.show(MS, S0, leader(3).log(&[1]));
    trace.show(MS, S1, follower(3).log(&[2]).commit(1));
    let page = Page::render("committed.html", &Run::default(), &trace);

    let Some(screen) = page.load("at=1") else { return };
    screen.assert_shows("groups", &[r#"conflict" title="entry 1 of T1"#]);
    assert_eq!(screen.element("groups").matches("conflict").count(), 1);
}
