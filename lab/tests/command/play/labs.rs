//! The page of `lab play` for the parts beyond 3A. Without a browser, the tests are skipped.

use serde_json::json;

use super::page::{BLOCK, Page};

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
    ] {
        let Some(mut page) = Page::open_with(&[part]) else { return };
        page.click_tool("crash");
        assert_eq!(page.value(SNAPSHOT_MARKS), expected, "{part}");
        assert_eq!(page.value("D.verdict"), "pass", "{part}");
    }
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
