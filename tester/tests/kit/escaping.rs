//! Reports quote text that comes from a test, such as titles and hints. Its control characters must
//! be escaped, or it could hide a line of the report or fake one.

use std::time::Duration;

use tester::safety::{Finding, Findings};

use crate::support::{idle_cluster, run_test};

/// Erases the terminal's line, reverses the direction of writing, and starts a new line.
const HOSTILE_TEXT: &str = "a\x1b[2K\r\u{202e}\nforged";

#[test]
fn no_text_of_a_user_controls_the_terminal_or_forges_a_line() {
    // Fail a test that uses the text wherever it can.
    let judgement = run_test("escaped", || {
        let cluster = idle_cluster(1);
        cluster.begin(HOSTILE_TEXT);
        cluster.make_client().set_role(HOSTILE_TEXT);
        let finding = Finding::new("order", HOSTILE_TEXT).scenario(HOSTILE_TEXT).hint(HOSTILE_TEXT);
        Findings::of_run().hint(HOSTILE_TEXT);
        Findings::of_run().fail(finding.step(Duration::ZERO, ["client-0"], HOSTILE_TEXT))
    });

    // The report quotes it in several places, but never as it is.
    let report = judgement.text;
    assert!(report.matches("forged").count() >= 5, "{report}");
    assert!(!report.contains(['\x1b', '\r', '\u{202e}']), "{report:?}");
    assert!(!report.lines().any(|line| line.trim().starts_with("forged")), "{report}");

    // The same holds for the HTML page that the report names.
    let path = report.lines().find_map(|line| line.trim().strip_prefix("page: ")).unwrap();
    let page = std::fs::read_to_string(path).unwrap();
    assert!(page.contains("forged") && !page.contains('\u{202e}') && !page.contains("\\u001b"));
}
