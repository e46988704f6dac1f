//! The page of `lab play` for the parts beyond 3A. Without a browser, the tests are skipped.

use serde_json::json;

use super::page::Page;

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
