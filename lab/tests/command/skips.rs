//! A skipped run has not passed, and a command fails if nothing has.

use runner::lab_test;

use super::{FAIL, PASS, assert_result, bad_seeds, lab, misbehaving, on_misbehaving};

/// Skips a check, but only if one of the tests below has started it.
fn skip_if_asked() {
    if std::env::var_os(misbehaving::VARIABLE).is_some() {
        runner::skip_check("there is nothing to check");
    }
}

#[test]
fn always_skips() {
    lab_test!(skip_if_asked);
}

#[test]
fn skips_bad_seeds() {
    lab_test!(|| {
        if misbehaving::is_bad() {
            skip_if_asked();
        }
    });
}

#[test]
fn a_command_fails_if_every_run_is_skipped() {
    let test = on_misbehaving("test", "always_skips", &[]);
    assert_result(&test, FAIL, "FAIL: 0 tests passed, 0 failed, 1 skipped");

    let sweep = on_misbehaving("sweep", "always_skips", &["--seeds", "10"]);
    assert_result(&sweep, FAIL, "SKIPPED: there is nothing to check");
    assert_result(&sweep, FAIL, "FAIL: no run passed, because all 10 were skipped");

    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("seeds.jsonl");
    let options = ["--canary", "no", "--minutes", "0.01", "--file", file.to_str().unwrap()];
    let hunt = on_misbehaving("hunt", "always_skips", &options);
    assert_result(&hunt, FAIL, "FAIL: ");
}

#[test]
fn a_sweep_and_its_report_count_skipped_runs_apart() {
    let folder = tempfile::tempdir().unwrap();
    let report = folder.path().join("report.json");
    let report = report.to_str().unwrap();
    let sweep = on_misbehaving("sweep", "skips_bad_seeds", &["--seeds", "40", "--json", report]);

    let skipped = bad_seeds().len();
    let passed = 40 - skipped;
    for output in [sweep, lab(&["merge", report])] {
        assert_result(&output, PASS, &format!("40 runs, {skipped} skipped;"));
        assert_result(&output, PASS, &format!("PASS: {passed} of {passed} runs passed"));
        assert_result(&output, PASS, &format!("; {skipped} more were skipped"));
    }
}
