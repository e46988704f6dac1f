//! Changing the schedule on the page of `lab play`, with the mouse and with the keyboard.
//!
//! Each server has a *lane*, on which a fault is drawn as a *block*. New faults go to the *marker*,
//! which starts on the leader's lane. No test depends on which server that is. Without a browser,
//! the tests are skipped.

use std::fs;
use std::process::Command;

use serde_json::{Value, json};

use super::lab_with_same_build;
use super::page::{BLOCK, NO_MODIFIER, Page, SHIFT};
use super::server::Server;

/// The time of the marker on a new page.
const MARKER_START_MS: u64 = 1500;
const MARKER_START_NS: u64 = MARKER_START_MS * 1_000_000;

/// How long a new pause lasts.
const PAUSE_MS: u64 = 500;

/// A learner's first minute on the page.
#[test]
fn a_crash_shows_who_takes_over_and_a_dragged_block_changes_it() {
    let Some(mut page) = Page::open() else { return };
    let leaders_after_crash = crash_the_leader(&mut page);
    let dragged_to_ms = postpone_the_crash(&mut page);

    // Dragging the block's right end to the left shortens the crash, which has lasted a second.
    page.drag_end_of_block(-60.0);
    assert_eq!(page.first_fault_start_ms(), dragged_to_ms, "the other end stays");
    assert!(page.first_fault_duration_ms() < 900);

    // Undo both drags, and then redo the first.
    page.press("u", NO_MODIFIER);
    page.press("u", NO_MODIFIER);
    assert_eq!(page.first_fault_start_ms(), MARKER_START_MS);
    assert_eq!(page.leaders(), leaders_after_crash);
    page.press("U", SHIFT);
    assert_eq!(page.first_fault_start_ms(), dragged_to_ms);

    isolate_server_2(&mut page);
    page.assert_no_script_errors();
}

/// Follows the page's first hint, and checks that another server takes over. Returns all leaders of
/// the new run.
fn crash_the_leader(page: &mut Page) -> Vec<String> {
    let [first] = &page.leaders()[..] else { panic!("one server leads from the start on") };
    let (server, _term) = first.split_once('@').unwrap();
    let hint = page.hint();
    assert!(hint.contains(&format!("{server} leads. Click")), "{hint}");

    page.click_tool("crash");
    let leaders = page.leaders();
    assert!(leaders.len() >= 2 && leaders[0] == *first && leaders[1] != *first, "{leaders:?}");
    assert_eq!(page.divergence_ns(), MARKER_START_NS, "earlier events are unchanged");
    assert!(page.hint().contains("took over after"));
    leaders
}

/// Drags the crash to the right, and checks that the run follows. Returns its new time.
fn postpone_the_crash(page: &mut Page) -> u64 {
    // 200 pixels are roughly a second, depending on the layout.
    page.drag_block(200.0);
    let start_ms = page.first_fault_start_ms();
    assert!((2200..3200).contains(&start_ms), "{start_ms}");
    assert_eq!(page.state_during_first_fault(), "down");

    // The run is compared with the one before the whole drag, not with the drag's previous step.
    assert_eq!(page.divergence_ns(), MARKER_START_NS);
    start_ms
}

/// Adds a second fault by clicking on a lane and pressing a key, which acts where the mouse is.
fn isolate_server_2(page: &mut Page) {
    page.click_lane(2, 3000);
    assert_eq!(page.marker_server(), 2);
    assert!((2975..3025).contains(&page.marker_ms()), "a click is exact to a few pixels");

    page.press("x", NO_MODIFIER);
    let fault = &page.schedule()["faults"][1];
    assert_eq!(fault["kind"], "isolate");
    assert_eq!(fault["who"]["server"], 2);
}

#[test]
fn the_crash_of_a_follower_leaves_the_leader_and_the_mouse_removes_it() {
    let Some(mut page) = Page::open() else { return };
    let leader = page.marker_server().as_u64().unwrap() as usize;
    page.click_lane((leader + 1) % 3, 2000);
    page.click_tool("crash");
    let hint = page.hint();
    assert!(hint.contains(&format!("S{leader} stays the leader")), "{hint}");

    page.browser.click(&format!("{BLOCK}.querySelector('b')"));
    assert_eq!(page.schedule()["faults"], json!([]));
    page.assert_no_script_errors();
}

#[test]
fn a_save_says_so_if_the_server_has_gone() {
    let Some(mut page) = Page::open() else { return };
    page.value("window.fetch = () => Promise.reject(new TypeError()); save()");
    assert!(page.notice().contains("Not saved. The server does not answer"));

    page.click_tool("crash");
    assert!(page.notice().ends_with("The lanes still show the run before."), "{}", page.notice());
}

#[test]
fn a_reload_keeps_the_schedule() {
    let Some(mut page) = Page::open() else { return };
    page.click_tool("crash");
    page.click_tool("write");
    page.press("n", NO_MODIFIER);
    let schedule = page.schedule();
    let story = page.text_of("story");

    page.reload();
    assert_eq!(page.schedule(), schedule);
    assert_eq!(page.text_of("story"), story);
    assert_eq!(page.divergence_ns(), Value::Null);

    // Undo leads to the schedule of a new page, which is then kept in turn.
    page.press("u", NO_MODIFIER);
    page.reload();
    assert_eq!(page.schedule()["faults"], json!([]));
    page.assert_no_script_errors();
}

#[test]
fn after_a_reload_the_hint_counts_from_the_last_fault() {
    let Some(mut page) = Page::open() else { return };
    let leader = page.marker_server().as_u64().unwrap();
    page.value(&format!("act('c', {{ server: {}, at: 1000 }})", (leader + 1) % 3));
    page.value(&format!("act('c', {{ server: {leader}, at: 3000 }})"));
    page.reload();

    let election_s = page.number("leaders().at(-1).t / 1e9 - 3");
    assert!(page.hint().contains(&format!("took over after {election_s:.2} s")), "{}", page.hint());
}

#[test]
fn after_a_reload_a_key_acts_where_the_mouse_has_stayed() {
    let Some(mut page) = Page::open() else { return };
    let follower = (page.marker_server().as_u64().unwrap() + 1) % 3;
    page.click_lane(follower as usize, 3000);

    page.reload();
    page.press("c", NO_MODIFIER);
    assert_eq!(page.schedule()["faults"][0]["who"]["server"], follower);
    assert!((2975..3025).contains(&page.first_fault_start_ms()), "exact to a few pixels");
}

#[test]
fn a_short_fault_can_be_moved_and_made_longer() {
    let Some(mut page) = Page::open() else { return };
    page.click_tool("crash");
    page.change("p.faults[0].lasts_ms = 100");

    page.drag_block(100.0);
    assert!(page.first_fault_start_ms() > MARKER_START_MS + 200);
    assert_eq!(page.first_fault_duration_ms(), 100);

    page.drag_end_of_block(100.0);
    assert!(page.first_fault_duration_ms() > 300);
}

#[test]
fn a_rebuild_is_not_credited_with_an_earlier_change() {
    let Some(mut page) = Page::open() else { return };
    page.click_tool("crash");
    page.drag_block(150.0);
    assert_eq!(page.divergence_ns(), MARKER_START_NS);

    page.press("r", NO_MODIFIER);
    assert!(page.text_of("leaders").ends_with("This run is equal to the one before."));

    // The second change and the build are both asked for while the first change is still running.
    page.change(
        "act('x', { server: 1, at: 500 }); act('p', { server: 2, at: 900 }); ask('/build')",
    );
    assert_eq!(page.divergence_ns(), Value::Null);
    page.assert_no_script_errors();
}

/// `lab play` gets a cargo that fails for as long as a file exists, as after a compile error.
#[test]
fn runs_of_old_code_say_so_until_a_build_succeeds() {
    let folder = tempfile::tempdir().unwrap();
    let mistake = folder.path().join("mistake");
    let script = format!("#!/bin/sh\n[ ! -e {mistake:?} ] && exec {:?} \"$@\"\n", env!("CARGO"));
    let [source, cargo] = ["script", "cargo"].map(|name| folder.path().join(name));
    fs::write(&source, script).unwrap();
    rig::succeeds(Command::new("install").args([&source, &cargo]));
    let start = || Server::spawn(lab_with_same_build(&["play"]).env("CARGO", &cargo));
    let Some(mut page) = Page::open_on(start) else { return };

    fs::write(&mistake, "").unwrap();
    page.press("r", NO_MODIFIER);
    page.click_tool("crash");
    assert!(page.notice().starts_with("The last build has failed"), "{}", page.notice());
    page.reload();
    assert!(page.notice().starts_with("The last build has failed"), "{}", page.notice());

    fs::remove_file(&mistake).unwrap();
    page.press("r", NO_MODIFIER);
    assert_eq!(page.notice(), "");
}

/// Calls wait at the server that is cut off. Their fate changes, but not before the edit.
#[test]
fn the_difference_of_two_runs_begins_at_the_edit_and_not_at_an_earlier_call() {
    let Some(mut page) = Page::open_with(&["4b"]) else { return };
    page.click_tool("cut off");
    page.click_tool("write");

    page.change("p.faults.push({ ...p.faults[0], kind: 'crash', at_ms: 1700 })");
    assert_eq!(page.divergence_ns(), 1_700_000_000);
}

#[test]
fn everything_works_with_the_keyboard() {
    let Some(mut page) = Page::open() else { return };

    // Move the marker.
    page.tab_until("focused === marker");
    let before_ms = page.marker_ms();
    page.press("ArrowRight", NO_MODIFIER);
    page.press("ArrowDown", NO_MODIFIER);
    let at_ms = page.marker_ms();
    assert!(at_ms > before_ms, "{at_ms}, {before_ms}");

    // Pause the server there.
    let who = json!({ "server": page.marker_server() });
    page.press("p", NO_MODIFIER);
    let pause = json!({ "at_ms": at_ms, "lasts_ms": PAUSE_MS, "kind": "pause", "who": who });
    assert_eq!(page.schedule()["faults"][0], pause);

    // Move the new block to an earlier time, and make it longer.
    page.tab_until("focused.className === 'block faults'");
    page.press("ArrowLeft", NO_MODIFIER);
    page.press("ArrowRight", SHIFT);
    assert!(page.first_fault_start_ms() < at_ms);
    assert!(page.first_fault_duration_ms() > PAUSE_MS);

    // Remove it.
    page.press("Delete", NO_MODIFIER);
    assert_eq!(page.schedule()["faults"], json!([]));

    // Go on to the next seed, whose run is not compared with the one before.
    page.press("n", NO_MODIFIER);
    assert_eq!(page.schedule()["seed"], 2);
    assert_eq!(page.divergence_ns(), Value::Null);
    page.assert_no_script_errors();
}

/// The script tries every kind of fault, and lists those that break this rule.
#[test]
fn a_new_fault_does_not_change_earlier_events() {
    let Some(mut page) = Page::open() else { return };
    assert_eq!(page.value(include_str!("early_divergences.js")), json!([]));
}

/// Prints the time from a change to the new picture. There is no bound, because other tests may
/// keep the machine busy.
///
/// `cargo test -p lab --test command -- --ignored --nocapture play::editing::times`
#[test]
#[ignore = "endurance"]
fn times() {
    let Some(mut page) = Page::open() else { return };
    let measure = include_str!("median_latency.js");
    for (servers, seconds) in [(3, 10), (5, 20)] {
        let median = page.number(&format!("({measure})({servers}, {seconds})"));
        assert!(median > 0.0);
        println!("{servers} servers, {seconds} s: {median:.0} ms from a change to the picture");
    }
}
