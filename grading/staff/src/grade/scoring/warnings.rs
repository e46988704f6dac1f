//! Finds the settings of a grade file that are almost certainly mistakes.
//!
//! They are no errors, because each grading keeps its grade file, and `--again` must still load it.

use super::grade_file::GradeFile;
use super::sandbox::Limits;
use crate::grade::output::report::POINTS_TOLERANCE;

/// The solution of lab 2 passes with 256 MB and 3 processes, but fails with 128 MB or 2 processes.
/// The stacks of simulated tasks count as memory, and threads count as processes.
const MIN_LIMITS: Limits =
    Limits { cpu_s: 1, silent_s: 1, memory_mb: 256, output_mb: 1, processes: 3 };

/// A line for each doubtful setting.
pub fn warnings(grade_file: &GradeFile) -> Vec<String> {
    let mut warnings = price_warnings(grade_file);
    warnings.extend(cap_warning(grade_file));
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

/// Warns if the other items are worth more than the cap after a violation in one item. The example
/// is the last such item, because a student can leave it out without harming the earlier ones.
fn cap_warning(grade_file: &GradeFile) -> Option<String> {
    let cap = grade_file.cap_after_violation;
    let max_points = grade_file.max_points();
    let capped_points = cap * max_points;
    let item = grade_file.items.iter().rfind(|item| {
        !item.beyond_course && max_points - item.points > capped_points + POINTS_TOLERANCE
    })?;

    Some(format!(
        "The grade file has `unsafe_most = {cap}`, so it pays to leave out work: a safety \
         violation in {:?} leaves at most {capped_points:.2} points, while failing all of that \
         item leaves up to {:.2}. Remove the setting, and grade again with --new.",
        item.tests,
        max_points - item.points
    ))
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
    use super::super::grade_file::shipped_grade_files;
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
    fn a_cap_gets_a_warning_if_leaving_out_an_item_earns_more() {
        let warnings_under = |cap: f64, setting_of_3b: &str| {
            let text = format!(
                "title = 'x'\nunsafe_most = {cap}\n[[item]]\ntests = '3a'\npoints = 70\n\
                 [[item]]\ntests = '3b'\npoints = 30\n{setting_of_3b}"
            );
            warnings(&GradeFile::parse(&text).unwrap()).concat()
        };

        let warning = warnings_under(0.45, "");
        assert!(warning.contains("in \"3b\" leaves at most 45.00 points"), "{warning}");
        assert!(warning.contains("leaves up to 70.00"), "{warning}");
        assert_eq!(warnings_under(0.7, ""), "");
        assert_eq!(warnings_under(0.45, "beyond_course = true"), "");
    }

    #[test]
    fn the_shipped_files_get_no_warning() {
        for (name, grade_file) in shipped_grade_files() {
            assert_eq!(warnings(&grade_file).concat(), "", "{name}");
        }
    }

    #[test]
    fn strict_limits_and_free_rules_get_no_warning() {
        assert!(warnings_for("price", "clocks = 0").is_empty());
        assert!(warnings_for("limits", "cpu_s = 1\nmemory_mb = 256\nprocesses = 16").is_empty());
    }
}
