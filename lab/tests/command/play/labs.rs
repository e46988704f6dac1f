//! The page of `lab play` for the parts beyond 3A. Without a browser, the tests are skipped.

use serde_json::json;

use super::page::{BLOCK, NO_MODIFIER, Page};

/// JavaScript for the kinds of marks that concern snapshots.
const SNAPSHOT_MARKS: &str = "[...new Set(marks.map((mark) => MARKS[mark.what]))]\
                              .filter((kind) => kind === 'snapshot' || kind === 'install')";

#[test]
fn only_the_parts_about_snapshots_show_them() {
    for (part, expected) in [
        ("3c", json!([])),
        ("3d", json!(["snapshot", "install"])),
        ("4b", json!([])),
        ("4c", json!(["snapshot", "install"])),
        ("kv3a", json!([])),
        ("kv3b", json!(["snapshot", "install"])),
    ] {
        let Some(mut page) = Page::open_with(&[part]) else { return };
        page.click_tool("crash");
        assert_eq!(page.value(SNAPSHOT_MARKS), expected, "{part}");
        assert_eq!(page.value("D.verdict"), "pass", "{part}");

        let story = page.text_of("story");
        assert_eq!(story.contains("installs a snapshot up to"), expected != json!([]), "{story}");
        let has_appends = page.value("ops.some((op) => text(op.request).startsWith('append'))");
        assert_eq!(has_appends, part.starts_with("kv3"), "{part}");
    }
}

/// The regular client calls at 1.5 s too, which is where the marker starts.
#[test]
fn the_first_view_tells_and_draws_the_operations_that_the_user_places() {
    for (part, request) in [("3b", "add 100"), ("4c", "put(x, 100"), ("kv3b", "append(x, 100.)")] {
        let Some(mut page) = Page::open_with(&[part]) else { return };
        page.click_tool("write");

        let story = page.text_of("story");
        assert!(
            story.contains(&format!("calls {request}")) && story.contains("and gets"),
            "{story}"
        );
        assert_eq!(story.matches(" calls ").count(), 1, "{story}");

        // The operation has a label, and its call is the only one of a client that has an arrow.
        let labelled = page.value("ops.filter((op) => mentioned.has(op)).map(bothOf)");
        assert!(labelled[0].to_string().contains(request) && labelled[1].is_null(), "{labelled}");
        assert_eq!(page.value("calls.filter((call) => isOfClerk(call) && shown(call)).length"), 1);
        page.assert_no_script_errors();
    }
}

/// A clerk has its servers in a random order, and must not try the others first. The clerk of lab 5
/// needs a round trip to the store before it can call a group.
#[test]
fn a_placed_operation_reaches_its_server_when_it_is_drawn() {
    /// For each placed operation, the server that its first call has reached within 10 ms.
    const FIRST_SERVERS: &str = "ran.placed.map(({ at_ms }) => {
        const op = placedOps().find((op) => Math.abs(op.t - timeOf(at_ms)) <= SHIFT);
        const call = calls.find((c) => c.from === op.lane && targets().includes(lanes[c.to]));
        const isOnTime = call.arrived !== null && call.arrived - op.t < 10 * MS;
        return isOnTime ? numberOf(who(call.to)) : null;
    })";
    let servers = [0, 1, 2, 2, 1, 0];
    let placed: Vec<_> = (0..)
        .zip(servers)
        .map(|(n, server)| json!({ "at_ms": 713 + 40 * n, "server": server, "value": 100 + n }))
        .collect();

    for part in ["4c", "kv3a", "5"] {
        let Some(mut page) = Page::open_with(&[part]) else { return };
        page.change(&format!("p.placed = {}", json!(placed)));
        assert_eq!(page.value(FIRST_SERVERS), json!(servers), "{part}");
        assert_eq!(page.value("D.verdict"), "pass", "{part}");
        assert!(!page.text_of("story").contains("ErrMaybe"), "{part}: no message is lost");
    }
}

#[test]
fn a_refusal_is_quoted_in_its_step() {
    let Some(mut page) = Page::open() else { return };
    page.change("p.placed = [{ at_ms: 2013, server: (pinned.server + 1) % 3, value: 100 }]");
    let story = page.text_of("story");
    assert!(story.contains("gets “this server is not the leader"), "{story}");
}

#[test]
fn lab_5_refuses_what_its_test_cannot_do() {
    let Some(mut page) = Page::open_with(&["5"]) else { return };
    page.browser.resize(1400, 1200, false);
    page.wait_for_run();
    let first_schedule = page.schedule();

    // A tool is used on another group, and on the time before the schedule begins.
    for (server, at_ms, reason) in [
        ("G2.S0", 2000, "cannot act on G2.S0, but only on G1.S0, G1.S1, G1.S2"),
        ("G1.S1", 50, "can act only from"),
    ] {
        let lane = page.number(&format!("lanes.find((lane) => lane.short === '{server}').id"));
        page.click_lane(lane as usize, at_ms);
        page.value("warn()");
        page.press("c", NO_MODIFIER);
        assert!(page.notice().contains(reason), "{}", page.notice());
    }

    for (button, size) in [("more", 4), ("fewer", 2)] {
        page.click_button(button);
        let notice = page.notice();
        assert!(
            notice.contains(&format!("a group of lab 5 has 3 servers, not {size}")),
            "{notice}"
        );
    }

    assert_eq!(page.schedule(), first_schedule);
    assert_eq!(page.text_of("verdict"), "pass");
    assert_eq!(page.value("$('undo').disabled"), true);

    // The next action that works removes the notice, and its block names the group.
    page.click_tool("crash");
    assert_eq!(page.notice(), "");
    assert!(page.text_of("blocks").starts_with("crash G1.S"));
    page.assert_no_script_errors();
}

/// Lab 5 sets up its groups for a while before its schedule begins.
#[test]
fn a_fault_happens_where_the_page_shows_it() {
    let Some(mut page) = Page::open_with(&["5"]) else { return };
    assert!(page.number("D.schedule_start") > 1e8, "the set-up takes an election");

    let lane = page.number("targets()[0].id") as usize;
    page.click_lane(lane, 2000);
    page.click_tool("crash");
    let crashed_ms = page.number("marks.find((mark) => MARKS[mark.what] === 'crash').t / MS");
    assert!((crashed_ms - 2000.0).abs() < 25.0, "a click is exact to a few pixels: {crashed_ms}");

    let block_ms = page.number(&format!("time(GUTTER + parseFloat({BLOCK}.style.left)) / MS"));
    assert!((block_ms - crashed_ms).abs() < 1.0, "{block_ms}, {crashed_ms}");
}
