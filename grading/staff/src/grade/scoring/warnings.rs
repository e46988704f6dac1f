//! Finds the settings of a grade file that are almost certainly mistakes.
//!
//! They are no errors, because each grading keeps its grade file, and `--again` must still load it.

use super::grade_file::GradeFile;
use super::sandbox::Limits;

/// The solution of lab 2 passes with 256 MB and 3 processes, but fails with 128 MB or 2 processes.
/// The stacks of simulated tasks count as memory, and threads count as processes.
const MIN_LIMITS: Limits =
    Limits { cpu_s: 1, silent_s: 1, memory_mb: 256, output_mb: 1, processes: 3 };

/// A line for each doubtful setting.
pub fn warnings(grade_file: &GradeFile) -> Vec<String> {
    let mut warnings = price_warnings(grade_file);
    warnings.extend(limit_warnings(&grade_file.limits));
    warnings
}

fn price_warnings(grade_file: &GradeFile) -> Vec<String> {
    let mut warnings = Vec::new();
    for (rule, price) in &grade_file.rule_prices {
        let effect = if !price.is_finite() {
            "costs all points"
        } else if *price < 0.0 {
            "earns extra points"
        } else {
            continue;
        };
        warnings.push(format!(
            "The grade file has `{rule} = {price}` under [price], so breaking that rule {effect}. \
             Write the deduction as a positive number, and grade again with --new."
        ));
    }
    warnings
}

fn limit_warnings(limits: &Limits) -> Vec<String> {
    let Limits { cpu_s, silent_s, memory_mb, output_mb, processes } = *limits;
    let defaults = Limits::default();

    let mut warnings = Vec::new();
    for (name, value, minimum, default) in [
        ("cpu_s", cpu_s, MIN_LIMITS.cpu_s, defaults.cpu_s),
        ("silent_s", silent_s, MIN_LIMITS.silent_s, defaults.silent_s),
        ("memory_mb", memory_mb, MIN_LIMITS.memory_mb, defaults.memory_mb),
        ("output_mb", output_mb, MIN_LIMITS.output_mb, defaults.output_mb),
        ("processes", processes, MIN_LIMITS.processes, defaults.processes),
    ] {
        if value < minimum {
            warnings.push(format!(
                "The grade file has `{name} = {value}` under [limits], which is so low that \
                 correct solutions can fail. Raise it (the default is {default}), and grade again \
                 with --new."
            ));
        }
    }
    warnings
}

#[cfg(test)]
mod tests {
    use super::*;

    fn warnings_for(table: &str, setting: &str) -> Vec<String> {
        let text = format!("title = 'x'\n[[item]]\ntests = '2'\npoints = 1\n[{table}]\n{setting}");
        warnings(&GradeFile::parse(&text).unwrap())
    }

    #[test]
    fn each_doubtful_setting_is_quoted() {
        for (table, setting) in [
            ("price", "clocks = -5"),
            ("price", "hash-order = -0.5"),
            ("price", "clocks = inf"),
            ("limits", "cpu_s = 0"),
            ("limits", "silent_s = 0"),
            ("limits", "output_mb = 0"),
            ("limits", "memory_mb = 4"),
            ("limits", "processes = 1"),
        ] {
            let warnings = warnings_for(table, setting);
            assert!(warnings.len() == 1 && warnings[0].contains(setting), "{warnings:?}");
        }
    }

    #[test]
    fn strict_limits_and_free_rules_get_no_warning() {
        assert!(warnings_for("price", "clocks = 0").is_empty());
        assert!(warnings_for("limits", "cpu_s = 1\nmemory_mb = 256\nprocesses = 16").is_empty());
    }
}
