//! The page of a failing run in a real browser. The crate `view` tests the page itself.
//!
//! Needs Chromium (`chromium`, or the program that `CHROMIUM` names). If there is none, the tests
//! print a message and pass.

use std::path::PathBuf;

use rig::browser::{browse, data};
use runner::{Settings, TestId, TestOptions};
use tester::kv::KvHarness;

use crate::service::{Flaw, KvClerk, kv_cluster};

/// A failing test leads to a page that marks the contradiction. The test ends with the tenth Get,
/// which shows an older version than the ninth.
#[test]
fn a_failing_run_has_a_page() {
    let mut settings = Settings::default();
    settings.seed = Some(1);
    let test = TestId::new("page_of_a_failure", "tester");
    let judgement = runner::judge(&test, &TestOptions::default(), &settings, || {
        let cluster = kv_cluster(true, Flaw::StaleVersions);
        let harness = KvHarness::new(cluster.clone(), KvClerk::new, false);
        cluster.begin("Test: a wrong version");
        let clerk = harness.make_clerk();
        for i in 0..20 {
            harness.put(&clerk, "k", &i.to_string(), kvapi::Version::new(i)).unwrap();
            harness.get(&clerk, "k").unwrap();
        }
        harness.cleanup();
    });
    let line = judgement.text.lines().find_map(|line| line.trim().strip_prefix("page: "));
    let path = PathBuf::from(line.unwrap_or_else(|| panic!("no page in\n{}", judgement.text)));
    assert!(path.ends_with("lab/page_of_a_failure-1/run.html"));
    let page = std::fs::read_to_string(path).unwrap();
    let Some((dom, console)) = browse("failing.html", &page, "") else { return };
    assert_eq!(console, "");
    assert_eq!((data(&dom, "ops"), data(&dom, "calls")), ("20", "20"));
    assert!(data(&dom, "marked").parse::<usize>().unwrap() > 0);
    assert!(dom.contains(" class=\"plain\""), "the page opens on its story");
    let story = &judgement.failures[0].story;
    let steps = story.iter().filter(|line| line.contains(" s  clerk 0: ")).count();
    assert!(steps >= 2 && data(&dom, "steps") == steps.to_string(), "{story:#?}");
}
