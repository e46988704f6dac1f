//! The `LAB_*` variables and their values.

use std::assert_matches;
use std::time::Duration;

use runner::{Backend, Mode, Settings, SettingsError};

/// The settings of a process whose environment has only these variables.
pub fn settings(variables: &[(&str, &str)]) -> Result<Settings, SettingsError> {
    Settings::from_lookup(|name| {
        let value = variables.iter().find(|(variable, _)| *variable == name);
        Ok(value.map(|(_, value)| (*value).to_owned()))
    })
}

#[test]
fn unset_and_blank_variables_give_the_defaults() {
    assert_eq!(settings(&[]).unwrap(), Settings::default());
    let empty = [("LAB_SEED", ""), ("LAB_SEEDS", " "), ("LAB_BACKEND", ""), ("LAB_LOG", "")];
    assert_eq!(settings(&empty).unwrap(), Settings::default());
}

#[test]
fn lab_log_overrides_rust_log() {
    let rust_log = ("RUST_LOG", "info");
    assert_eq!(settings(&[rust_log]).unwrap().log.as_deref(), Some("info"));
    let both = settings(&[rust_log, ("LAB_LOG", "off")]).unwrap();
    assert_eq!(both.log.as_deref(), Some("off"));
}

#[test]
fn each_variable_sets_its_field() {
    let all = settings(&[
        ("LAB_SEED", "17"),
        ("LAB_SEEDS", "500"),
        ("LAB_BACKEND", "threads"),
        ("LAB_LOG", "raft=debug"),
        ("LAB_SUMMARY", "a/b.jsonl"),
        ("LAB_HISTORY", "h"),
        ("LAB_REPORT", "key"),
        ("LAB_REPEAT", "again {test}"),
        ("LAB_SCHEDULE", "a/b.json"),
    ])
    .unwrap();

    assert_eq!(all.seed, Some(17));
    assert_eq!(all.mode, Mode::Sweep { seeds: 500 });
    assert_eq!(all.backend, Backend::Threads);
    assert_eq!(all.log.as_deref(), Some("raft=debug"));
    assert_eq!(all.summary, Some("a/b.jsonl".into()));
    assert_eq!(all.history, Some("h".into()));
    assert_eq!(all.report.as_deref(), Some("key"));
    assert_eq!(all.repeat.as_deref(), Some("again {test}"));
    assert_eq!(all.input, Some("a/b.json".into()));
}

#[test]
fn zero_and_the_default_back_end_are_valid_values() {
    assert_eq!(settings(&[("LAB_SHRINK", "0")]).unwrap().shrink, Some(Duration::ZERO));
    assert_eq!(settings(&[("LAB_SEED", "0")]).unwrap().seed, Some(0));
    assert_eq!(settings(&[("LAB_BACKEND", "sim")]).unwrap().backend, Backend::Sim);
}

#[test]
fn the_variables_select_the_mode() {
    let mode = |variables: &[(&str, &str)]| settings(variables).map(|settings| settings.mode);
    assert_eq!(mode(&[("LAB_SEED", "7")]), Ok(Mode::Once));
    let replay = mode(&[("LAB_REPLAY", "1"), ("LAB_EXPECT", "00000000000000ff")]);
    assert_eq!(replay, Ok(Mode::Replay { expect: Some(255) }));
    let worker = mode(&[("LAB_WORKER", "twice"), ("LAB_SEEDS", "3")]);
    assert_eq!(worker, Ok(Mode::Worker { seeds: 3, twice: true }));
    assert_eq!(mode(&[("LAB_WORKER", "once")]), Ok(Mode::Worker { seeds: 1, twice: false }));
}

#[test]
fn a_replay_excludes_sweeps_and_workers() {
    for (other, value) in [("LAB_SEEDS", "2"), ("LAB_WORKER", "once")] {
        let error = settings(&[("LAB_REPLAY", "1"), (other, value)]).unwrap_err();
        assert_eq!(error.to_string(), format!("LAB_REPLAY cannot be combined with {other}"));
    }
}

#[test]
fn bad_values_are_clear_errors() {
    let error = |variable, value| settings(&[(variable, value)]).unwrap_err().to_string();
    let range = "must be a whole number from 0 to 18446744073709551615";
    assert_eq!(error("LAB_SEED", "abc"), format!("LAB_SEED {range}, not \"abc\""));
    assert!(error("LAB_SEED", "-1").contains("not \"-1\""));
    assert!(error("LAB_SEED", "18446744073709551616").contains("whole number"));
    assert!(error("LAB_SEEDS", "0").starts_with("LAB_SEEDS must be a whole number from 1"));

    let threads = error("LAB_BACKEND", "Threads");
    assert_eq!(threads, "LAB_BACKEND must be sim or threads, not \"Threads\"");
    assert_eq!(error("LAB_REPLAY", "yes"), "LAB_REPLAY must be 0 or 1, not \"yes\"");
    assert!(error("LAB_WORKER", "thrice").contains("once or twice"));
    assert!(error("LAB_EXPECT", "ff").contains("16 hexadecimal digits"));
}

#[test]
fn a_sweep_cannot_pass_the_largest_seed() {
    let overflow = settings(&[("LAB_SEED", "18446744073709551615"), ("LAB_SEEDS", "2")]);
    assert_matches!(overflow, Err(SettingsError::SeedsOverflow { .. }));
}

#[test]
fn unwritable_outputs_are_found_before_anything_runs() {
    let temporary = tempfile::tempdir().unwrap();
    let file = temporary.path().join("file");
    std::fs::write(&file, "").unwrap();

    // Nothing can be created below a regular file, not even by root.
    let below = file.join("x").display().to_string();
    for variable in ["LAB_SUMMARY", "LAB_HISTORY"] {
        let settings = settings(&[(variable, below.as_str())]).unwrap();
        let error = settings.check_outputs().unwrap_err().to_string();
        assert!(error.starts_with(&format!("{variable}={below}: cannot be written: ")), "{error}");
    }

    let writable = settings(&[("LAB_SUMMARY", file.to_str().unwrap())]).unwrap();
    assert_eq!(writable.check_outputs(), Ok(()));
}
