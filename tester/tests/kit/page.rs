//! The page of a failing run in a real browser. The crate `view` tests the page itself.
//!
//! Needs Chromium (`chromium`, or the program that `CHROMIUM` names). If there is none, the tests
//! print a message and pass.

use std::path::PathBuf;

use rig::browser::{browse, data};

use crate::service::{Delivery, Flaw, kv_cluster, kv_harness};
use crate::support::run_test_with_seed;

/// A failing test leads to a page that marks the contradiction. The test ends with the tenth Get,
/// which shows an older version than the ninth.
#[test]
fn a_failing_run_has_a_page() {
    let judgement = run_test_with_seed("page_of_a_failure", 1, || {
        let cluster = kv_cluster(Delivery::Reliable, Flaw::StaleVersions);
        let harness = kv_harness(cluster.clone());
        cluster.begin("Test: a wrong version");
        let clerk = harness.make_clerk();
        for i in 0..20 {
            harness.put(&clerk, "k", &i.to_string(), kvapi::Version::new(i)).unwrap();
            harness.get(&clerk, "k").unwrap();
        }
        harness.cleanup();
    });

    // The report names the page.
    let line = judgement.text.lines().find_map(|line| line.trim().strip_prefix("page: "));
    let path = PathBuf::from(line.unwrap_or_else(|| panic!("no page in\n{}", judgement.text)));
    assert!(path.ends_with("lab/page_of_a_failure-1/run.html"));
    let page = std::fs::read_to_string(path).unwrap();

    // It draws ten Puts and ten Gets without an error. `data` reads a count that it has published.
    let Some((dom, console)) = browse("failing.html", &page, "") else { return };
    assert_eq!(console, "");
    assert_eq!((data(&dom, "ops"), data(&dom, "calls")), ("20", "20"));
    assert!(data(&dom, "marked").parse::<usize>().unwrap() > 0);

    // It tells the same story as the report.
    assert!(dom.contains(" class=\"plain\""), "the page opens on its story");
    let story = &judgement.failures[0].story;
    let steps = story.iter().filter(|line| line.contains(" s  clerk 0: ")).count();
    assert!(steps >= 2, "{story:#?}");
    assert_eq!(data(&dom, "steps"), steps.to_string(), "{story:#?}");
}
