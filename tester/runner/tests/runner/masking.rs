//! Removes from a report whatever differs between machines or builds, so that it can be compared
//! with a recorded one. Backtraces are dropped, and these parts are replaced:
//!
//! | before | after |
//! |---|---|
//! | `/home/ann/labs/target/lab` | `target/lab` |
//! | `trace 00c0ffee00c0ffee` | `trace …` |
//! | `src/run.rs:12:5` | `src/run.rs:…` |
//! | `0.020s wall, 9000 RPCs per CPU second` | `… wall, … RPCs per CPU second` |

/// Replaces the parts that differ between machines or builds.
pub fn masked(text: &str) -> String {
    let runs_folder = runner::runs_folder();
    let target = runs_folder.parent().expect("a folder above").display().to_string();
    let text = text.replace(&target, "target");
    text.lines().filter(|line| !is_backtrace(line)).map(masked_line).collect()
}

/// Whether a line is a frame of a backtrace (`3: name`), or its source line (`at path`).
fn is_backtrace(line: &str) -> bool {
    let line = line.trim_start();
    let is_frame = line.split_once(": ").is_some_and(|(number, _)| number.parse::<u32>().is_ok());
    is_frame || line.starts_with("at ")
}

fn masked_line(line: &str) -> String {
    let words: Vec<&str> = line.split(' ').collect();
    let masked: Vec<String> = words
        .iter()
        .enumerate()
        .map(|(index, word)| masked_word(word, &words[index + 1..]))
        .collect();
    masked.join(" ") + "\n"
}

/// Masks a trace hash, a source position, or a measurement that the `following` words identify.
fn masked_word(word: &str, following: &[&str]) -> String {
    // The hash 1 stays, because the script itself supplies it.
    let digits = word.trim_end_matches([',', ')', '.']);
    if digits.len() == 16 && u64::from_str_radix(digits, 16).is_ok_and(|hash| hash > 1) {
        return word.replace(digits, "…");
    }

    if let Some((file, _)) = word.split_once(".rs:") {
        let punctuation = if word.ends_with("):") || word.ends_with(')') {
            ")"
        } else if word.ends_with(',') {
            ","
        } else {
            ""
        };
        return format!("{file}.rs:…{punctuation}");
    }

    match following {
        [unit, ..] if unit.starts_with("wall") && word.ends_with('s') => "…".to_owned(),
        ["RPCs", "per", ..] => "…".to_owned(),
        _ => word.to_owned(),
    }
}
