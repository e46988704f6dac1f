//! Tests the page of a failed run in a real browser. It must open on the *story*, the numbered
//! steps of the failure report, and hide whatever they do not mention.
//!
//! `page.load(fragment)` opens an address such as `#step=1`, and `count` and `value` read what the
//! page says about its canvas. Tests that need more evaluate JavaScript among the page's own
//! variables. Without a browser, each test returns early.
//!
//! | in JavaScript | meaning |
//! |---|---|
//! | `$(id)` | the element with this id |
//! | `calls`, `shown(call)` | all RPCs, and whether the filters let one through |
//! | `notes` | the faults and checks above the lanes of the nodes |
//! | `steps`, `step.at`, `MARK` | the steps, the `[x, y]` of a step's mark, and its radius |
//! | `top0()`, `total` | the top of the first lane, and the height of all lanes |
//! | `knots` | the points at which the time axis changes its scale |

use events::{Cluster, Member, Operation};
use rig::browser::Browser;
use serde_json::json;
use view::Run;
use view::annotation::{Annotation, Kind, NEMESIS_ROW};
use view::explain::{Step, Story};

use crate::browser::{Page, assert_script, assert_visible};
use crate::runs::{FAILED_AT, conflicting_logs, election_and_calls, failed_run};
use crate::synthetic::{MS, Node, S0, S1, SECOND, Task, Trace, US, follower, leader};

/// Whether the bar with the filters is visible. The button `filters` shows it.
const SHOWS_FILTERS: &str = "$('chips').offsetHeight > 0";

fn step(time: u64, server: Node, text: &str) -> Step {
    Step::new(time, vec![format!("server-0-{server}")], text.to_owned())
}

fn story_of(steps: &[Step]) -> Story {
    let mut story = Story::default();
    story.steps = steps.to_vec();
    story
}

/// A run that has nothing but this story, and goes wrong at its last step.
fn run_with(story: Story) -> Run {
    let mut run = Run::default();
    run.focus = story.steps.last().map(|last| last.t);
    run.story = Some(story);
    run
}

/// An annotation without an end and without details.
fn annotation(row: &str, kind: Kind, start: u64, text: &str) -> Annotation {
    Annotation {
        tag: row.into(),
        start,
        end: None,
        text: text.into(),
        details: String::new(),
        kind,
    }
}

#[test]
fn the_page_opens_on_the_story_and_hides_the_rest() {
    // An idle clerk, a heartbeat and a much later call have nothing to do with the story.
    let mut trace = conflicting_logs();
    trace.add(0, Cluster::Member { node: "client-0".into(), member: Member::Client { number: 0 } });
    trace.add(0, Operation::Clerk { clerk: 0, node: "client-0".into() });
    trace.append_entries(3 * MS, S0, S1, 0).accept();
    trace.append_entries(4 * MS, S0, S1, 1).accept();
    trace.append_entries(900 * MS, S0, S1, 2).accept();
    let mut story = story_of(&[step(MS, S1, "<b>first"), step(5 * MS, S0, "last")]);
    story.faults = vec!["S0→S1: cut".to_owned()];
    let page = Page::render("story.html", &run_with(story), &trace);

    let Some(screen) = page.load("") else { return };
    assert_eq!(screen.value("open"), "S0,S1,S2");
    assert_eq!(screen.count("steps"), 2);
    assert_eq!(screen.count("rendered"), 1, "only the call at 4 ms is drawn");
    let span = screen.visible_span();
    assert!(span.start < MS && (5 * MS..7 * MS).contains(&span.end), "{span:?}");
    screen.assert_shows("story", &["&lt;b&gt;first"]);
    screen.assert_shows("faults", &["S0→S1: cut"]);

    // A click on a step moves the cursor, and with it the logs.
    let screen = page.load("step=1").unwrap();
    assert_eq!(screen.value("selected"), "step0");
    screen.assert_shows("groups", &["conflict"]);
}

/// A test's body may pass before a check of its history fails the run.
#[test]
fn steps_of_one_moment_keep_their_time_and_a_failed_run_has_not_passed() {
    let mut run = failed_run();
    run.story = Some(story_of(&[MS, FAILED_AT, FAILED_AT].map(|time| step(time, S1, "step"))));
    run.annotations =
        vec![annotation("$ Test Info", Kind::Info, FAILED_AT - 100 * US, "test passed")];
    let page = Page::render("moment.html", &run, &election_and_calls());

    let Some(screen) = page.load("find=test passed") else { return };
    assert_eq!(screen.count("steps"), 3);
    assert_eq!(screen.count("displaced"), 0, "no step is drawn at another time");
    assert_eq!(screen.count("hits"), 0, "the outdated note \"test passed\" is left out");
}

#[test]
fn a_story_shows_only_its_own_stall_and_leaves_a_crash_visible() {
    let mut trace = conflicting_logs();
    trace.stall(6 * MS, S0, Task { name: "sender", number: 7 }, 5 * MS);
    trace.stall(7 * MS, S1, Task { name: "ticker", number: 8 }, 5 * MS);
    trace.crash(12 * MS, S1);
    let story = story_of(&[step(6 * MS, S0, "step"), step(12 * MS, S1, "step")]);
    let page = Page::render("stalls.html", &run_with(story), &trace);

    let Some(screen) = page.load("") else { return };
    assert_eq!(screen.count("stalls"), 1);
    assert_eq!(screen.count("raised"), 1, "the second step is drawn above the crash");

    // The other stall appears on request.
    let screen = page.load("view=5,13&only=stall&click=stall1").unwrap();
    assert_eq!(screen.count("stalls"), 2);
    screen.assert_shows("details", &["S1's task ticker is stalled for 5 ms at raft.rs:80"]);
}

/// Shrinking a schedule often leaves a single fault of no duration.
#[test]
fn a_story_shows_the_instant_faults_of_the_nemesis() {
    let Some(mut browser) = Browser::start() else { return };
    let instant_fault = |row, time, text| Annotation {
        end: Some(time),
        ..annotation(row, Kind::Fault, time, text)
    };
    let steps = [step(2 * MS, S0, "first"), step(5 * MS, S1, "last")];
    let mut story = story_of(&steps);
    story.group = Some(0);
    let mut run = run_with(story);
    run.annotations = vec![
        instant_fault(NEMESIS_ROW, 2 * MS, "crash S0"),
        instant_fault(NEMESIS_ROW, 3 * MS, "the clock of S1 jumps"),
        instant_fault("Network", 4 * MS, "S0→S1: cut"), // this one has no effect
    ];

    // Seven lanes in a laptop's window are too low for a step to be drawn above the crash.
    let mut trace = Trace::with_servers(7);
    for server in 0..7 {
        trace.show(0, server, follower(1).log(&[1]));
    }
    trace.restart(2 * MS, S0);
    trace.show(5 * MS, S1, leader(2).log(&[1]));
    let is_phone = false;
    browser.resize(1366, 650, is_phone);
    Page::render("instant.html", &run, &trace).open_in(&mut browser, "first");

    let labels = browser.value("notes.filter(shown).map((note) => note.label)");
    assert_eq!(labels, json!(["crash S0", "the clock of S1 jumps"]));
    let is_step_below_crash = "steps[0].at[1] > wire(steps[0].lane) + MARK";
    assert_script(&mut browser, is_step_below_crash);
    assert!(browser.problems.is_empty(), "{:?}", browser.problems);
}

/// A story of a commit, with more servers, calls and faults than a small window easily holds.
fn page_of_crowded_story() -> Page {
    // Of seven servers, S0 calls the same three in turn, and then commits an entry.
    let mut trace = Trace::with_servers(7);
    for server in 0..7 {
        trace.show(0, server, follower(1).log(&[]));
    }
    trace.show(MS, S0, leader(1).log(&[1]));
    for number in 1..=30 {
        trace.append_entries(number * MS, S0, S1 + number as Node % 3, number).accept();
    }
    let commit = step(40 * MS, S0, "S0 commits entry 1 of T1 as leader");
    let mut story = story_of(&[step(0, S0, "it begins"), commit]);
    story.group = Some(0);

    // A dozen faults compete with the lanes for the height of a laptop's window.
    let mut run = run_with(story);
    let fault = annotation(NEMESIS_ROW, Kind::Fault, 0, "mute the leader");
    run.annotations = vec![Annotation { details: "[4]".to_owned(), ..fault }; 12];
    Page::render("crowded.html", &run, &trace)
}

#[test]
fn a_crowded_story_shows_the_majority_the_muted_server_and_all_lanes() {
    let Some(mut browser) = Browser::start() else { return };
    let is_phone = false;
    browser.resize(1366, 650, is_phone);
    page_of_crowded_story().open_in(&mut browser, "laptop");

    let shown_calls = browser.value("calls.filter(shown).map((call) => call.number)");
    assert_eq!(shown_calls, json!([28, 29, 30]), "the last call to each of the three");
    assert_script(&mut browser, "notes.every((note) => note.label.startsWith('mute S4 '))");
    let all_lanes_fit = "top0() + total <= canvas.clientHeight";
    assert_script(&mut browser, all_lanes_fit);
    assert!(browser.problems.is_empty(), "{:?}", browser.problems);
}

/// A story with long values, a wait of a minute, and two steps that are microseconds apart. Its
/// cause is the seventh of 40 calls of S0.
fn page_of_uneven_story() -> Page {
    let end = 60 * SECOND + 200 * MS;
    let mut trace = conflicting_logs();
    for number in 1..=40 {
        trace.append_entries((100 + number) * MS, S0, S1, number).accept();
    }
    trace.append_entries(end, S1, S0, 41).accept();

    let mut story = story_of(&[
        step(100 * MS, S0, r#"put(k, {"Id":4,"V":2}) of clerk 16066771465243752146"#),
        step(107 * MS, S0, r#"Put {value: "{\"Id\":4,\"V\":2}"}; {outcome: Ok(())} is lost"#),
        step(107 * MS + 20 * US, S0, r#"get(k) returns {"Id":1,"V":2}"#),
        step(end, S0, "nothing more"),
    ]);
    story.steps[1].call = Some(7);
    story.cause = Some(1);

    let mut run = run_with(story);
    run.report = "task panic at 1.5 s (seed 1) in task #7 server-0-1/reader: stuck".to_owned();
    Page::render("plain.html", &run, &trace)
}

#[test]
fn a_failure_opens_on_plain_steps_with_everything_else_one_click_away() {
    const SHOWN_CALLS_OF_S0: &str = "calls.filter((call) => call.from === 0 && shown(call)).length";
    let Some(mut browser) = Browser::start() else { return };
    page_of_uneven_story().open_in(&mut browser, "first");

    // The texts are simplified, and only the call of the story is drawn.
    let texts = [
        "\nstuck\n",
        "put(k, A) of clerk …146",
        "Here it goes wrong: Put {value: A}; OK is lost",
        "get(k) returns B",
    ];
    assert_visible(&mut browser, &texts);
    assert_eq!(browser.value(SHOWS_FILTERS), false);
    assert_eq!(browser.value(SHOWN_CALLS_OF_S0), 1);

    // The time axis is stretched, so that the marks of the steps neither overlap nor have to move.
    let are_apart = "steps.slice(1).every((step, i) => step.at[0] - steps[i].at[0] > 2 * MARK)";
    assert_script(&mut browser, are_apart);
    assert_script(&mut browser, "document.body.dataset.displaced === '0'");

    // Opening the filters brings back everything that the story has hidden.
    browser.click("$('filters')");
    assert_script(&mut browser, SHOWS_FILTERS);
    assert_eq!(browser.value(SHOWN_CALLS_OF_S0), 40);
    assert_eq!(browser.value("knots.length"), 0, "time is to scale again");
    assert!(browser.problems.is_empty(), "{:?}", browser.problems);
}

/// The page of an experiment, whose change to the code has characters that need escaping.
fn page_of_lesson(file_name: &'static str) -> Page {
    let mut run = failed_run();
    run.story = Some(story_of(&[step(2 * MS, S1, "S1 wins"), step(7 * MS, S1, "Bob reads a")]));
    run.failure = None;
    run.report.clear();
    let data =
        view::page::data(&run, election_and_calls().records.into_iter(), 0, view::page::LIMIT);

    let lesson = json!({
        "change": "f.rs:\n- a < b\n+ </script>\n",
        "support": "",
        "harm": "it is stale",
        "otherwise": "Bob reads b",
        "chapter": "3. One Put",
        "link": "3.html",
        "logsAt": 5 * MS,
        "end": 13 * MS,
        "cuts": [{ "node": "server-0-0", "label": "cut off", "from": 3 * MS, "to": null }],
    });
    Page { file_name, html: view::page::lesson(&data, &lesson.to_string()) }
}

#[test]
fn a_lesson_shows_its_design_change_story_and_chapter() {
    let Some(mut browser) = Browser::start() else { return };
    let page = page_of_lesson("lesson.html");

    for (device, width, height) in [("laptop", 1366, 768), ("phone", 390, 844)] {
        eprintln!("on a {device}");
        browser.resize(width, height, device == "phone");
        page.open_in(&mut browser, device);

        assert_visible(&mut browser, &["a <test>, seed 3", "- a < b", "+ </script>"]);
        assert_visible(&mut browser, &["S1 wins", "is stale", "Bob reads b"]);
        assert_script(&mut browser, "$('chapter').href.endsWith('/3.html')");
        assert_script(&mut browser, "$('chapter').innerText.includes('One Put')");

        // All steps are drawn, on a canvas of a useful size, and nothing scrolls sideways.
        assert_script(&mut browser, "steps.every((step) => step.at) && canvas.clientHeight >= 300");
        assert_script(&mut browser, "document.documentElement.scrollWidth <= innerWidth");

        // The filters appear only after a click on their button.
        assert_eq!(browser.value(SHOWS_FILTERS), false);
        assert_script(&mut browser, &format!("($('filters').click(), {SHOWS_FILTERS})"));
    }
    assert!(browser.problems.is_empty(), "{:?}", browser.problems);
}

#[test]
fn a_lesson_follows_its_address() {
    let Some(mut browser) = Browser::start() else { return };
    let page = page_of_lesson("lesson-address.html");

    for (fragment, effect) in [
        ("step=1", "selected === steps[0]"),
        ("view=3,4", "[GUTTER, width].map((px) => Math.round(time(px) / 1e4)).join() == '300,400'"),
        ("at=6", "cursor === 6e6"),
        ("fold=S1", "lanes.find((lane) => lane.short === 'S1').folded"),
    ] {
        page.open_at(&mut browser, fragment);
        assert_script(&mut browser, effect);
    }
    assert!(browser.problems.is_empty(), "{:?}", browser.problems);
}

/// The lesson opens on the logs at 5 ms, and its steps are at 2 and 7 ms.
#[test]
fn the_logs_at_a_step_and_those_after_it_have_different_captions() {
    let Some(mut browser) = Browser::start() else { return };
    let page = page_of_lesson("lesson-captions.html");

    for (fragment, caption) in
        [("", "between steps 1 and 2"), ("step=1", "at step 1"), ("at=8", "after the last step")]
    {
        page.open_at(&mut browser, fragment);
        assert_visible(&mut browser, &[&format!("Logs at the dashed line, {caption}")]);
    }
}

#[test]
fn a_long_story_leaves_room_for_the_list_of_events_and_the_help_has_columns() {
    let Some(mut browser) = Browser::start() else { return };
    let is_phone = false;
    browser.resize(1280, 800, is_phone);
    let steps: Vec<Step> = (1..=40).map(|number| step(number * 100 * US, S1, "step")).collect();
    let page = Page::render("long.html", &run_with(story_of(&steps)), &election_and_calls());
    page.open_in(&mut browser, "first");

    browser.click("$('filters')");
    assert_script(&mut browser, "$('near').clientHeight > 150 && $('story').clientHeight > 150");

    browser.press("?", 0);
    assert_script(&mut browser, "getComputedStyle($('help')).fontFamily.endsWith('monospace')");
    assert_script(&mut browser, "$('help').getBoundingClientRect().bottom <= innerHeight");
}

#[test]
#[ignore = "endurance"]
fn an_open_page_follows_a_new_address() {
    let Some(mut browser) = Browser::start() else { return };
    let report =
        "<script>onload = () => parent.postMessage(document.body.dataset.to, '*')</script>";
    let html = page_of_crowded_story().html + report;
    Page { file_name: "address.html", html }.open_in(&mut browser, "first");

    // The test steers a copy in a frame, because a reload of the tab could interrupt its polls.
    browser.value(
        "let endMs = null;
         onmessage = (event) => { if (event.source !== window) endMs = event.data / 1e6; };
         const copy = document.body.appendChild(document.createElement('iframe'));
         copy.style = 'position: fixed; width: 1200px; height: 700px';
         copy.src = '?copy';",
    );
    browser.wait_for("endMs !== null");

    browser.value("endMs = null; copy.src = '?copy#view=3,14'");
    browser.wait_for("Math.round(endMs) === 14");
}
