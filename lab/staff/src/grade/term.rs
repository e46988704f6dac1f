//! The file of a term: deadlines, late days, extensions and teams. docs/STAFF.md has an example.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail};
use serde::Deserialize;
use toml::value::Datetime;

use super::calendar::{DAY, Moment};
use super::results::read_report;

#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Term {
    /// Days that each student may be late, over all assignments.
    #[serde(default)]
    late_days: u64,
    /// The part of its points that a submission loses for each further day: 0 to 1.
    #[serde(default)]
    late_cost: f64,
    /// By team: its members. They have one submission, and a line each in `class.csv`.
    #[serde(default)]
    pub teams: BTreeMap<String, Vec<String>>,
    /// By the title in the `grade.toml`.
    #[serde(default)]
    assignment: BTreeMap<String, Assignment>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Assignment {
    deadline: Datetime,
    /// The folder for the results: the late days that were used are read there.
    results: PathBuf,
    /// Further days, by student or team.
    #[serde(default)]
    extensions: BTreeMap<String, u64>,
    /// When submissions arrived that are not repositories.
    #[serde(default)]
    arrived: BTreeMap<String, Datetime>,
}

/// How late a submission is.
#[derive(Debug, Default, PartialEq)]
pub struct Late {
    pub days: u64,
    /// The part of its points that this costs.
    pub cost: f64,
    /// The sentence that explains it; empty if it is in time.
    pub text: String,
}

impl Term {
    /// Reads the file.
    pub fn read(path: &Path, title: &str) -> Result<Term> {
        let name = path.display();
        let text = std::fs::read_to_string(path).with_context(|| format!("cannot read {name}"))?;
        let term: Term = toml::from_str(&text).with_context(|| name.to_string())?;
        if !(0.0..=1.0).contains(&term.late_cost) {
            bail!("{name}: late_cost: must be from 0 to 1");
        }
        let Some(assignment) = term.assignment.get(title) else {
            bail!("{name}: there is no [assignment.{title:?}], the title in the grade.toml");
        };
        for time in assignment.arrived.values().chain([&assignment.deadline]) {
            if Moment::of_toml(time).is_none() {
                bail!("{name}: {time}: write date, time and time zone: 2026-10-09T23:59:00-04:00");
            }
        }
        Ok(term)
    }

    /// The name under which a student's submission is graded: that of the team.
    pub fn team_of<'a>(&'a self, student: &'a str) -> &'a str {
        let is_member =
            |(_, members): &(&String, &Vec<String>)| members.iter().any(|it| it == student);
        self.teams.iter().find(is_member).map_or(student, |(team, _)| team)
    }

    /// When an assignment is due for a student or team.
    pub fn due(&self, title: &str, name: &str) -> Result<Due> {
        let assignment = &self.assignment[title];
        let others = self.assignment.iter().filter(|(other, _)| *other != title);
        let mut used = 0;
        for (_, other) in others {
            used += read_report(&other.results.join(name))?.map_or(0, |report| report.late_days);
        }
        let extension = assignment.extensions.get(name).copied().unwrap_or(0);
        let deadline = Moment::of_toml(&assignment.deadline).unwrap_or_default().seconds;
        Ok(Due {
            deadline: deadline.saturating_add(extension.saturating_mul(DAY)),
            days_left: self.late_days.saturating_sub(used),
            day_cost: self.late_cost,
            arrived: assignment.arrived.get(name).and_then(Moment::of_toml),
        })
    }
}

/// When an assignment is due for one student or team.
#[derive(Debug)]
pub struct Due {
    /// Seconds since 1970, with any extension.
    pub deadline: u64,
    /// The late days that other assignments have left.
    pub days_left: u64,
    /// The share of the points that each further day costs.
    day_cost: f64,
    /// When the submission arrived, if the term file has the time.
    pub arrived: Option<Moment>,
}

impl Due {
    /// The days, begun or whole, from the deadline to `time`.
    pub fn days_late(&self, time: u64) -> u64 {
        time.saturating_sub(self.deadline).div_ceil(DAY)
    }

    /// The share of its points that a submission of this time loses: 0 to 1.
    pub fn cost(&self, time: u64) -> f64 {
        (self.days_late(time).saturating_sub(self.days_left) as f64 * self.day_cost).min(1.0)
    }

    /// How late a submission of this time is.
    pub fn late(&self, time: u64) -> Late {
        let (days, left, cost) = (self.days_late(time), self.days_left, self.cost(time));
        let text = match days.saturating_sub(left) {
            _ if days == 0 => String::new(),
            0 => format!("{days} days late, of {left} late days that were left"),
            beyond => format!(
                "{days} days late, {beyond} more than the {left} late days that were left: this \
                 costs {:.0} % of the points",
                100.0 * cost
            ),
        };
        Late { days: days.min(left), cost, text }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILE: &str = "
        late_days = 3
        late_cost = 0.1
        [teams]
        red = [\"ada\", \"bob\"]
        [assignment.\"Lab 2\"]
        deadline = 2026-09-25T23:59:00-04:00
        results = \"RESULTS\"
        [assignment.\"Lab 3\"]
        deadline = 2026-10-09T23:59:00-04:00
        results = \"lab3\"
        extensions = { eve = 2 }
        arrived = { kim = 2026-10-11T08:00:00-04:00 }
    ";

    #[test]
    fn late_days_are_counted_over_the_term() {
        let folder = std::env::temp_dir().join(format!("lab-term-{}", std::process::id()));
        std::fs::create_dir_all(folder.join("tim")).unwrap();
        std::fs::write(folder.join("tim/report.json"), "{\"late_days\": 2}").unwrap();
        let path = folder.join("term.toml");
        std::fs::write(&path, FILE.replace("RESULTS", &folder.display().to_string())).unwrap();
        let term = Term::read(&path, "Lab 3").unwrap();
        let deadline = term.due("Lab 3", "ada").unwrap().deadline;
        assert_eq!(deadline, 1_791_604_740);
        let late = |name: &str, after: u64| {
            let due = term.due("Lab 3", name).unwrap();
            let late = due.late(due.arrived.as_ref().map_or(deadline + after, |it| it.seconds));
            (late.days, late.cost)
        };
        assert_eq!(late("ada", 0), (0, 0.0));
        assert_eq!(late("ada", 1), (1, 0.0));
        assert_eq!(late("ada", 3 * DAY), (3, 0.0));
        assert_eq!(late("ada", 3 * DAY + 1), (3, 0.1));
        assert_eq!(late("tim", 2 * DAY), (1, 0.1), "two days were used for lab 2");
        assert_eq!(late("eve", 2 * DAY), (0, 0.0), "an extension");
        assert_eq!(late("kim", 0), (2, 0.0), "an archive that has arrived late");
        assert_eq!(late("ada", 100 * DAY), (3, 1.0));
        assert_eq!((term.team_of("bob"), term.team_of("eve")), ("red", "eve"));
        let problem = |text: &str, title: &str| {
            std::fs::write(&path, text).unwrap();
            format!("{:#}", Term::read(&path, title).unwrap_err())
        };
        assert!(problem(FILE, "Lab 4").contains("[assignment.\"Lab 4\"]"));
        assert!(problem(&FILE.replace("09T23:59:00-04:00", "09"), "Lab 3").contains("time zone"));
        assert!(problem(&FILE.replace("extensions", "extnsions"), "Lab 3").contains("extnsions"));
        std::fs::remove_dir_all(folder).unwrap();
    }
}
