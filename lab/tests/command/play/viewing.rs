//! What the page of `lab play` shows, in windows of several sizes. Without a browser, the tests are
//! skipped.
//!
//! The page draws a timeline on `canvas`, with one lane for each server. The JavaScript in this
//! file uses these globals of the page:
//!
//! - `plan` is the schedule, and `D` is the data of its run.
//! - `width` and `height` are the size of the last drawing, and `waiting` says that another is due.
//! - `time(x)` is the time at a pixel, in nanoseconds. The lanes begin at the pixel `GUTTER`.
//! - `$(id)` finds an element.

use std::fs;

use serde_json::{Value, json};

use super::page::{BLOCK, NO_MODIFIER, Page};

struct Window {
    width: u32,
    height: u32,
    is_phone: bool,
}

const PROJECTOR: Window = Window { width: 1920, height: 1080, is_phone: false };
const LAPTOP: Window = Window { width: 1024, height: 768, is_phone: false };
const LOW_LAPTOP: Window = Window { width: 1366, height: 650, is_phone: false };
const PHONE: Window = Window { width: 390, height: 844, is_phone: true };
const DOCUMENT: Window = Window { width: 1100, height: 620, is_phone: false };

fn resize(page: &mut Page, window: &Window) {
    page.browser.resize(window.width, window.height, window.is_phone);
}

/// A scene is a prepared schedule, with a story whose steps describe its run.
#[test]
fn the_scene_opens_on_its_story() {
    let Some(mut page) = Page::open() else { return };
    resize(&mut page, &LOW_LAPTOP);
    assert_eq!(page.value("START.scenes.length"), 2, "each scene needs claims");

    // Select something in the first run, and then choose the second scene from the menu.
    page.value("select(states[0]); scenes.value = 1; scenes.onchange()");
    page.wait_for_run();

    let visible_ms = "[time(GUTTER), time(width)].map((t) => Math.round(t / MS))";
    assert_eq!(page.value(visible_ms), page.value("plan.view_ms"));
    let story = page.value("$('story').innerText").to_string();
    for words in ["S3 and S4 are cut off", "and wins none", "steps down"] {
        assert!(story.contains(words), "{words} in {story}");
    }

    assert_first_run_is_forgotten(&mut page);
    assert_story_is_drawn(&mut page);
    assert_little_else_is_shown(&mut page);
    page.assert_no_script_errors();
}

fn assert_first_run_is_forgotten(page: &mut Page) {
    assert_holds(page, "no comparison of runs remains", "split === null");
    assert_holds(page, "nothing is selected", "$('details').textContent === describe(null)");
}

fn assert_story_is_drawn(page: &mut Page) {
    assert_holds(
        page,
        "each step in view has a place in the drawing",
        "steps.filter((step) => step.t > time(GUTTER)).every((step) => step.at)",
    );
    assert_holds(page, "the last of the five lanes fits", "y(4) + laneHeight(lanes[4]) <= height");
    assert_holds(
        page,
        "the legend names the votes",
        "$('arrows').innerText.includes('RequestVote')",
    );
}

fn assert_little_else_is_shown(page: &mut Page) {
    assert_holds(
        page,
        "heartbeats are hidden unless the story mentions them",
        "!calls.some((call) => call.heartbeat && shown(call) && !mentioned.has(call))",
    );
    assert_holds(
        page,
        "few buttons are visible",
        "[...document.querySelectorAll('header button')].filter((b) => b.offsetWidth).length < 12",
    );
}

/// Asserts a `claim` about the page, which the JavaScript `condition` expresses.
#[track_caller]
fn assert_holds(page: &mut Page, claim: &str, condition: &str) {
    assert_eq!(page.value(condition), true, "{claim}: {condition}");
}

#[test]
fn the_text_of_a_scene_does_not_describe_a_changed_run() {
    let Some(mut page) = Page::open() else { return };
    page.value("scenes.value = 1; scenes.onchange()");
    page.wait_for_run();
    assert!(page.text_of("hint").starts_with("S3 and S4 are cut off"));

    // The text asks the reader to change the block, so it stays while that is there.
    page.drag_end_of_block(-100.0);
    assert!(page.text_of("hint").starts_with("Before your changes: S3 and S4"));

    // The block goes with the server that it names, or with a click on its cross.
    for button in ["$('fewer')", &format!("{BLOCK}.querySelector('b')")] {
        page.browser.click(button);
        page.wait_for_run();
        assert!(!page.hint().contains("cut off"), "{button}: {}", page.hint());
        assert_eq!(page.value("scenes.selectedOptions[0].text"), "a changed scene");
        page.click_button("undo");
    }

    page.click_button("undo");
    assert!(page.text_of("hint").starts_with("S3 and S4 are cut off"));
    page.assert_no_script_errors();
}

#[test]
fn the_story_ends_with_a_run_that_fails_early() {
    let Some(mut page) = Page::open() else { return };
    page.click_tool("cut off");
    assert!(page.text_of("story").contains("is back"));

    // A correct Raft does not fail, so end its run in the middle of the fault.
    page.value("swap({ ...D, verdict: 'fail', end: 2e9, failure: [2e9, -1, 'a panic'] })");
    let story = page.text_of("story");
    assert!(story.ends_with("The run ends here") && !story.contains("is back"), "{story}");
    assert_eq!(page.value("shades.map((shade) => shade.to)"), json!([2_000_000_000]));
    page.assert_no_script_errors();
}

/// Planting a bug takes minutes, so the test only tells the page that there is one.
#[test]
fn the_first_view_names_a_planted_bug() {
    let Some(mut page) = Page::open() else { return };
    assert_eq!(page.value("START.bug"), Value::Null);
    assert_eq!(page.text_of("bug"), "");

    page.value("START.bug = 'commits-earlier-terms'; tell()");
    let line = page.text_of("bug");
    assert!(line.contains("bug commits-earlier-terms") && line.contains("passes"), "{line}");

    page.press("r", NO_MODIFIER);
    assert!(page.notice().contains("cannot build again"), "{}", page.notice());
}

#[test]
fn the_logs_say_when_they_are_pinned() {
    let Some(mut page) = Page::open() else { return };
    let x = page.number("canvas.getBoundingClientRect().x + x(3000 * MS)");
    let band = page.number("canvas.getBoundingClientRect().y + y(0) + BAND / 2");
    page.browser.drag((x, band), 0.0);
    page.wait_for_run();
    assert!(page.text_of("legend").contains("pinned; Esc lets go"));

    page.press("Escape", NO_MODIFIER);
    assert!(!page.text_of("legend").contains("pinned"));
}

#[test]
fn the_label_and_the_cross_of_a_block_stay_on_the_canvas() {
    let Some(mut page) = Page::open() else { return };
    let whole_run = "fit()";
    let within_the_block = "view(2200 * MS, 2400 * MS)";
    for (at_ms, view) in [(4200, whole_run), (4950, whole_run), (2000, within_the_block)] {
        page.change(&format!("p.faults = [{}]", fault("crash", 1, at_ms)));
        page.value(view);
        page.wait_for_run();

        let (label_start, _) = page.browser.point(&format!("{BLOCK}.firstChild"), 0.0);
        let (cross_end, _) = page.browser.point(&format!("{BLOCK}.querySelector('b')"), 1.0);
        assert!(label_start > page.number("GUTTER"), "{at_ms}: {label_start}");
        assert!(cross_end < page.number("width"), "{at_ms}: {cross_end}");

        page.browser.click(&format!("{BLOCK}.querySelector('b')"));
        assert_eq!(page.schedule()["faults"], json!([]), "{at_ms}");
        page.wait_for_run();
    }
}

#[test]
fn windows_of_all_sizes_have_room_for_the_lanes() {
    let Some(mut page) = Page::open() else { return };
    page.click_tool("crash");

    for window in [PROJECTOR, LAPTOP, PHONE] {
        resize(&mut page, &window);
        let is_redrawn =
            "canvas.clientWidth === width && canvas.clientHeight === height && !waiting";
        page.browser.wait_for(is_redrawn);

        let width = window.width;
        let overflow = page.number("document.documentElement.scrollWidth - innerWidth");
        assert!(overflow <= 0.0, "{width}: the page is {overflow} pixels too wide");
        let lanes_height = page.number("canvas.clientHeight");
        assert!(lanes_height > 250.0, "{width}: the lanes have only {lanes_height} pixels");
        let (end_of_crash, _) = page.browser.point(BLOCK, 1.0);
        assert!(end_of_crash < f64::from(width), "{width}: the crash is cut off");
    }

    // On the phone, spreading two fingers zooms in.
    page.browser.call("Emulation.setTouchEmulationEnabled", json!({ "enabled": true }));
    let scale_before = page.number("scale");
    spread_two_fingers(&mut page);
    assert!(page.number("scale") > scale_before, "{scale_before}");
}

fn spread_two_fingers(page: &mut Page) {
    let (x, y) = page.browser.point("canvas", 0.6);
    let fingers =
        |by: f64| json!([{ "x": x - by, "y": y, "id": 0 }, { "x": x + by, "y": y, "id": 1 }]);
    touch(page, "touchStart", &fingers(20.0));
    touch(page, "touchMove", &fingers(60.0));
    touch(page, "touchEnd", &json!([]));
}

fn touch(page: &mut Page, event: &str, fingers: &Value) {
    page.browser.call("Input.dispatchTouchEvent", json!({ "type": event, "touchPoints": fingers }));
}

/// The page shows broken rules, and the first one as the failure.
#[test]
fn broken_rules_are_shown() {
    let Some(mut page) = Page::open() else { return };

    // A correct Raft breaks no rule, so add a log line at 2 s. It names its target and its text by
    // their indexes.
    page.value(
        r#"swap({
            ...D,
            targets: [...D.targets, "broken rule"],
            texts: [...D.texts, "commit rule: early"],
            lines: [...D.lines, [1, 2e9, D.targets.length, D.texts.length]],
        })"#,
    );
    assert_eq!(page.value("rules.textContent"), "✖ 2.00 s  commit rule: early");
    assert_eq!(page.value("$('verdict').textContent"), "fail");
    assert!(page.hint().contains("goes wrong at 2.00 s"));

    page.browser.click("rules.firstChild");
    assert!(page.value("$('details').textContent").to_string().contains("commit rule: early"));
}

/// A history is checked at the end of the run, long after the answer that contradicts it.
#[test]
fn a_wrong_answer_is_marked_where_it_arrives() {
    let Some(mut page) = Page::open() else { return };

    // A correct Raft gives no wrong answer, so mark two operations, as the checker would.
    page.value(
        r#"swap({
            ...D,
            verdict: "fail",
            failure: [D.end, -1, "history is not linearizable"],
            ops: D.ops.map((op, index) => (index === 9 || index === 12 ? op.with(7, 1) : op)),
        })"#,
    );
    assert_holds(&mut page, "the red line is at the answer", "D.failure[0] === ops[12].ret");
    assert_holds(&mut page, "the first view marks it", "isPlain && isWrong(ops[12])");
    assert_holds(&mut page, "the story tells it", "$('story').innerText.includes('contradicts')");
    page.assert_no_script_errors();
}

/// `make record` draws the picture of docs/testing/playground.md.
#[test]
fn the_picture_in_the_documents_as_recorded() {
    let path = rig::package_folder().join("../docs/pictures/play.png");
    if std::env::var_os("UPDATE_GOLDENFILES").is_some() {
        let Some(mut page) = Page::open() else { return };
        resize(&mut page, &DOCUMENT);
        page.click_tool("crash");
        page.browser.wait_for("canvas.clientHeight === height");
        let picture = page.browser.call("Page.captureScreenshot", json!({ "format": "png" }));
        fs::write(&path, decode_base64(picture["data"].as_str().unwrap())).unwrap();
    }

    let picture = fs::read(&path).unwrap();
    assert!(picture.starts_with(b"\x89PNG") && picture.len() < 200_000, "{} bytes", picture.len());
}

/// Decodes a screenshot, which the browser sends in Base64. Padding is ignored.
fn decode_base64(text: &str) -> Vec<u8> {
    const DIGITS: &str = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    let digits: Vec<u32> = text.chars().filter_map(|c| Some(DIGITS.find(c)? as u32)).collect();

    // Four digits of six bits fill the low three bytes of a `u32`. The last chunk may be shorter.
    let mut bytes = Vec::new();
    for chunk in digits.chunks(4) {
        let bits = chunk.iter().fold(0, |bits, digit| bits << 6 | digit);
        let padded = bits << (6 * (4 - chunk.len()));
        bytes.extend(&padded.to_be_bytes()[1..chunk.len()]);
    }
    bytes
}

/// A fault of one second.
fn fault(kind: &str, server: u64, at_ms: u64) -> Value {
    json!({ "kind": kind, "who": { "server": server }, "at_ms": at_ms, "lasts_ms": 1000 })
}

#[test]
#[ignore = "endurance"]
fn overlapping_faults_are_told_as_they_happened() {
    let Some(mut page) = Page::open() else { return };
    let faults = json!([
        fault("crash", 0, 1500),
        fault("crash", 0, 2200),
        fault("isolate", 1, 500),
        fault("isolate", 1, 500),
        fault("isolate", 1, 1500),
        { "kind": "partition", "one": [1, 2], "at_ms": 2000, "lasts_ms": 1000 },
    ]);

    // A new address must not reload this page, which would forget what to undo.
    page.value(&format!("location.hash = 'view=1,2'; plan.faults = {faults}; ask('/run')"));

    let of_faults = "D.story.steps.filter((step) => !step.text.includes('term'))";
    let told = format!("{of_faults}.map((step) => Math.round(step.t / MS) + ' ' + step.text)");
    let expected = json!([
        "500 S1 is cut off",
        "1500 S0 crashes",
        "2000 S1 and S2 are cut off",
        "3000 S1 and S2 are back",
        "3200 S0 restarts",
    ]);
    assert_eq!(page.value(&told), expected);
    page.assert_no_script_errors();
}
