//! The text of users in reports.

use std::time::Duration;

use tester::{Cluster, ClusterOptions, Finding, Findings, TestOptions};

/// All that a failing test prints.
fn report(name: &str, body: impl Fn() + Send + Sync + 'static) -> String {
    let test = runner::TestId::new(name, "tester");
    runner::judge(&test, &TestOptions::default(), &runner::Settings::default(), body).text
}

#[test]
fn no_text_of_a_user_controls_the_terminal_or_forges_a_line() {
    const TEXT: &str = "a\x1b[2K\r\u{202e}\nforged";
    let report = report("escaped", || {
        let cluster = Cluster::new(ClusterOptions::new(1), |_| Vec::new());
        cluster.begin(TEXT);
        cluster.make_client().set_role(TEXT);
        let finding = Finding::new("order", TEXT).scenario(TEXT).hint(TEXT);
        Findings::of_run().hint(TEXT);
        Findings::of_run().fail(finding.step(Duration::ZERO, ["client-0"], TEXT))
    });
    assert!(report.matches("forged").count() >= 5, "{report}");
    assert!(!report.contains(['\x1b', '\r', '\u{202e}']), "{report:?}");
    assert!(!report.lines().any(|line| line.trim().starts_with("forged")), "{report}");
    let page = report.lines().find_map(|line| line.trim().strip_prefix("page: ")).unwrap();
    let page = std::fs::read_to_string(page).unwrap();
    assert!(page.contains("forged") && !page.contains('\u{202e}') && !page.contains("\\u001b"));
}
