//! The results of planted bugs: one line for each in `maintenance/gallery/score.tsv`, and a summary
//! in maintenance/gallery/README.md.
//!
//! A [`Row`] is a result of this run, and a [`Record`] is a line of score.tsv. Besides bugs, the
//! gallery has *harmless variants*: changes that keep the code correct, and must pass the tests.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use anyhow::{Context as _, Result};

use super::bugs::{Bug, Kind};

/// The line of the page that precedes the summary.
const MARKER: &str = "<!-- Written by `make gallery WRITE=yes`. -->";

/// The columns of the file. A harmless variant should have the result "passes", any other line
/// should begin with "seed".
const COLUMNS: &str = "bugs of\tname\tresult\ttest\tfirst line names rule or cause\tbroken rule";

/// The run that has caught a bug.
#[derive(Clone)]
pub struct Caught {
    pub seed: u64,
    pub test: String,
    pub kind: String,
    /// First line of its report.
    pub what: String,
    /// The hints in its report.
    pub hints: Vec<String>,
}

/// The result for one bug.
pub struct Row {
    pub bug: Bug,
    pub caught: Option<Caught>,
    /// The last seed that was begun.
    pub seeds: u64,
    pub cpu_s: f64,
    /// What the story of the failure says against a part that the bug has not changed.
    pub accusation: Option<String>,
}

/// Where a failure report names the rule that a bug breaks, or its cause.
enum CauseNamed {
    InFirstLine,
    InHint,
    Nowhere,
}

impl Row {
    fn cause_named(&self) -> CauseNamed {
        let Some(caught) = &self.caught else { return CauseNamed::Nowhere };
        if self.names_cause(&format!("{} {}", caught.kind, caught.what)) {
            CauseNamed::InFirstLine
        } else if caught.hints.iter().any(|hint| self.names_cause(hint)) {
            CauseNamed::InHint
        } else {
            CauseNamed::Nowhere
        }
    }

    /// Whether a line of a report has one of the phrases that the bug's entry expects.
    fn names_cause(&self, line: &str) -> bool {
        let line = line.to_lowercase();
        self.bug.caught_by.iter().any(|phrase| line.contains(&phrase.to_lowercase()))
    }

    fn result(&self) -> String {
        match (&self.caught, self.bug.kind) {
            (None, Kind::Harmless) => "passes".to_owned(),
            (Some(_), Kind::Harmless) => "blamed".to_owned(),
            (None, _) => "missed".to_owned(),
            (Some(caught), _) => format!("seed {}", caught.seed),
        }
    }

    /// The row for a terminal.
    pub fn line(&self) -> String {
        let mut line = format!("{:28} {:10} {:5.1} s", self.bug.id, self.result(), self.cpu_s);
        match &self.caught {
            Some(Caught { test, what, .. }) => {
                let named = match self.cause_named() {
                    CauseNamed::InFirstLine => "",
                    CauseNamed::InHint => " (named by a hint)",
                    CauseNamed::Nowhere => " (not named)",
                };
                let _ = write!(line, "  {test}{named}: {what}");
            }
            None => {
                let _ = write!(line, "  {} seeds", self.seeds);
            }
        }
        line
    }

    /// The row in `maintenance/gallery/score.tsv`.
    fn record(&self) -> String {
        let Bug { file, id, breaks, .. } = &self.bug;
        let test = self.caught.as_ref().map_or("", |caught| caught.test.as_str());
        let named = match self.cause_named() {
            CauseNamed::InFirstLine => "yes",
            CauseNamed::InHint => "hint",
            CauseNamed::Nowhere => "",
        };
        format!("{file}\t{id}\t{}\t{test}\t{named}\t{breaks}", self.result())
    }
}

/// The cells of a line of the file, as [`Row::record`] writes them.
struct Record<'a> {
    file: &'a str,
    id: &'a str,
    result: &'a str,
    test: &'a str,
    named: &'a str,
}

impl Record<'_> {
    fn parse(line: &str) -> Record<'_> {
        let mut cells = line.split('\t');
        let [file, id, result, test, named] =
            std::array::from_fn(|_| cells.next().unwrap_or_default());
        Record { file, id, result, test, named }
    }

    fn is_caught(&self) -> bool {
        self.result.starts_with("seed")
    }
}

/// The test and the seed that have caught a bug, according to the file.
pub fn caught_by<'a>(records: &'a str, id: &str) -> Option<(&'a str, u64)> {
    let record = records.lines().map(Record::parse).find(|record| record.id == id)?;
    let seed = record.result.strip_prefix("seed ")?.parse().ok()?;
    Some((record.test, seed))
}

/// The new content of the file: a line for each bug in `all`. Bugs without a new result keep their
/// line from `before`.
pub fn records(rows: &[Row], before: &str, all: &[Bug]) -> String {
    let old = before.lines().map(|line| (Record::parse(line).id, line.to_owned()));
    let mut known: BTreeMap<&str, String> = old.collect();
    known.extend(rows.iter().map(|row| (row.bug.id.as_str(), row.record())));

    let lines = all.iter().filter_map(|bug| known.get(bug.id.as_str()));
    lines.fold(format!("{COLUMNS}\n"), |text, line| text + line + "\n")
}

/// The numbers of one group of bugs.
#[derive(Default)]
struct Count {
    bugs: usize,
    caught: usize,
    /// Bugs that the first seed has caught.
    at_once: usize,
    /// Bugs whose rule or cause the first line of the report names.
    named: usize,
    /// Bugs whose rule or cause only a hint names.
    hinted: usize,
    harmless: usize,
    /// Harmless variants that the tests have rejected.
    blamed: usize,
}

impl Count {
    fn add(&mut self, line: &str) {
        let record = Record::parse(line);
        match record.result {
            "passes" => self.harmless += 1,
            "blamed" => {
                self.harmless += 1;
                self.blamed += 1;
            }
            result => {
                self.bugs += 1;
                self.caught += usize::from(record.is_caught());
                self.at_once += usize::from(result == "seed 1");
                self.named += usize::from(record.named == "yes");
                self.hinted += usize::from(record.named == "hint");
            }
        }
    }
}

/// The numbers of bugs that were caught, caught under the first seed, and caught with the rule in
/// the first line; and of harmless variants that were rejected.
pub fn score(rows: &[Row]) -> String {
    let mut count = Count::default();
    for row in rows {
        count.add(&row.record());
    }

    let Count { bugs, caught, at_once, named, hinted, harmless, blamed } = count;
    let percent = |part: usize, whole: usize| 100 * part / whole.max(1);
    format!(
        "{caught} of {bugs} bugs are caught ({} %), {at_once} of them under the first seed \
         ({} %). The first line of the report names the rule or the cause for {named} of {caught} \
         ({} %), and a hint for {hinted} more. {blamed} of {harmless} harmless variants are \
         rejected.",
        percent(caught, bugs),
        percent(at_once, bugs),
        percent(named, caught),
    )
}

/// The page with a new summary of the file's lines, grouped by the file that defines each bug.
pub fn with_summary(page: &str, records: &str) -> Result<String> {
    let (head, _) =
        page.split_once(MARKER).context("maintenance/gallery/README.md has no marker")?;

    let mut counts: BTreeMap<&str, Count> = BTreeMap::new();
    for record in records.lines().skip(1) {
        let file = Record::parse(record).file;
        counts.entry(file).or_default().add(record);
        counts.entry("together").or_default().add(record);
    }

    let mut text = format!(
        "{head}{MARKER}\n\n| bugs of | caught | under the first seed | first line names rule or \
         cause | only a hint does | harmless, but blamed |\n|---|---|---|---|---|---|\n"
    );
    for (file, Count { bugs, caught, at_once, named, hinted, harmless, blamed }) in counts {
        let _ = writeln!(
            text,
            "| {file} | {caught} of {bugs} | {at_once} | {named} | {hinted} | {blamed} of \
             {harmless} |"
        );
    }
    Ok(text)
}

/// Harmless variants that were rejected, and missed bugs that the file lists as caught.
pub fn regressions(rows: &[Row], before: &str) -> Vec<String> {
    let was_caught = |id: &str| {
        before.lines().map(Record::parse).any(|record| record.id == id && record.is_caught())
    };
    let problem = |row: &Row| match (row.bug.kind, &row.caught) {
        (Kind::Harmless, Some(_)) => {
            Some(format!("{} is harmless, but the tests reject it", row.bug.id))
        }
        (Kind::Bug, None) if was_caught(&row.bug.id) => {
            Some(format!("{} was caught before, and is missed now", row.bug.id))
        }
        _ => None,
    };
    rows.iter().filter_map(problem).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::gallery::bugs::parse;

    /// A run on some of the bugs keeps the results of the others, and drops bugs that are gone.
    #[test]
    fn results_are_replaced_one_by_one() {
        let bug = |id: &str| {
            format!(
                "bug {id}\n believed: x\n breaks: y\n caught by: rule\n tests: raft\n file: f\n - a\n + b\n"
            )
        };
        let all = parse(&["one", "two", "new"].map(bug).concat()).unwrap();
        let before =
            "head\n\tone\tseed 1\tt\tyes\ty\n\ttwo\tseed 7\tt\t\ty\n\tgone\tmissed\t\t\ty\n";
        let row = |index: usize, caught| Row {
            bug: all[index].clone(),
            caught,
            seeds: 9,
            cpu_s: 1.0,
            accusation: None,
        };

        let hinted = Caught {
            seed: 1,
            test: "t".to_owned(),
            kind: "panic".to_owned(),
            what: "a fact".to_owned(),
            hints: vec!["the Rule".to_owned()],
        };
        let caught = Caught { seed: 3, what: "the Rule".to_owned(), ..hinted.clone() };
        assert!(row(2, Some(hinted)).record().ends_with("\tseed 1\tt\thint\ty"));

        let rows = [row(0, None), row(2, Some(caught))];
        let after = records(&rows, before, &all);
        let results: Vec<_> = after
            .lines()
            .skip(1)
            .map(Record::parse)
            .map(|record| (record.id, record.result))
            .collect();
        assert_eq!(results, [("one", "missed"), ("two", "seed 7"), ("new", "seed 3")]);
        assert_eq!(["one", "two"].map(|id| caught_by(&after, id)), [None, Some(("t", 7))]);
        assert_eq!(regressions(&rows, before), ["one was caught before, and is missed now"]);

        let page = with_summary(&format!("text\n{MARKER}\nold"), &after).unwrap();
        assert!(page.contains("| together | 2 of 3 | 0 | 1 | 0 | 0 of 0 |"), "{page}");
    }
}
