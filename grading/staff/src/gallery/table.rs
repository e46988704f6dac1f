//! The results of planted bugs: one line for each in `maintenance/gallery/score.tsv`, and a summary
//! in maintenance/gallery/README.md.
//!
//! A [`Row`] is a result of this run, and a [`Record`] is a line of score.tsv. Besides bugs, the
//! gallery has *harmless variants*: changes that keep the code correct, and must pass the tests.
//!
//! The file has these columns, separated by tabs:
//!
//! ```text
//! bugs of            name           result   test             cause named   broken rule
//! gallery/raft       votes-twice    seed 2   re_election_3a   yes           one vote in a term
//! gallery/harmless   small-batches  passes
//! ```

use std::collections::BTreeMap;
use std::fmt::{self, Write as _};

use anyhow::{Context as _, Result};

use super::bugs::{Bug, Kind};

/// The line of the page that precedes the summary.
const MARKER: &str = "<!-- Written by `make gallery WRITE=yes`. -->";

/// The first line of score.tsv.
const COLUMNS: &str = "bugs of\tname\tresult\ttest\tfirst line names rule or cause\tbroken rule";

/// The run that has caught a bug.
#[derive(Clone)]
pub struct Caught {
    pub seed: u64,
    pub test: String,
    /// The kind of failure, for example `time limit`.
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
    /// The line of the failure report that blames code which the bug has not changed, if any.
    pub accusation: Option<String>,
}

/// Where a failure report names the rule that a bug breaks, or its cause.
enum CauseNamed {
    InFirstLine,
    InHint,
    Nowhere,
}

impl CauseNamed {
    fn cell(&self) -> &'static str {
        match self {
            CauseNamed::InFirstLine => "yes",
            CauseNamed::InHint => "hint",
            CauseNamed::Nowhere => "",
        }
    }

    fn parse(cell: &str) -> CauseNamed {
        match cell {
            "yes" => CauseNamed::InFirstLine,
            "hint" => CauseNamed::InHint,
            _ => CauseNamed::Nowhere,
        }
    }
}

/// What the tests have made of a bug or a harmless variant: the column `result`.
#[derive(Clone, Copy, PartialEq, Debug)]
enum Verdict {
    /// `seed` is `None` if it is unreadable in score.tsv. The bug still counts as caught, so that a
    /// typo there cannot hide a regression.
    Caught {
        seed: Option<u64>,
    },
    Missed,
    HarmlessPasses,
    HarmlessBlamed,
}

impl Verdict {
    fn parse(cell: &str) -> Verdict {
        if cell.starts_with("seed") {
            let seed = cell.strip_prefix("seed ").and_then(|number| number.parse().ok());
            return Verdict::Caught { seed };
        }
        match cell {
            "passes" => Verdict::HarmlessPasses,
            "blamed" => Verdict::HarmlessBlamed,
            _ => Verdict::Missed,
        }
    }
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Verdict::Caught { seed: Some(seed) } => f.pad(&format!("seed {seed}")),
            Verdict::Caught { seed: None } => f.pad("seed ?"),
            Verdict::Missed => f.pad("missed"),
            Verdict::HarmlessPasses => f.pad("passes"),
            Verdict::HarmlessBlamed => f.pad("blamed"),
        }
    }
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

    fn verdict(&self) -> Verdict {
        match (&self.caught, self.bug.kind) {
            (None, Kind::Harmless) => Verdict::HarmlessPasses,
            (Some(_), Kind::Harmless) => Verdict::HarmlessBlamed,
            (None, _) => Verdict::Missed,
            (Some(caught), _) => Verdict::Caught { seed: Some(caught.seed) },
        }
    }

    pub fn terminal_line(&self) -> String {
        let columns = format!("{:28} {:10} {:5.1} s", self.bug.id, self.verdict(), self.cpu_s);
        let Some(Caught { test, what, .. }) = &self.caught else {
            return format!("{columns}  {} seeds", self.seeds);
        };
        let named = match self.cause_named() {
            CauseNamed::InFirstLine => "",
            CauseNamed::InHint => " (named by a hint)",
            CauseNamed::Nowhere => " (not named)",
        };
        format!("{columns}  {test}{named}: {what}")
    }

    fn tsv_line(&self) -> String {
        let Bug { file, id, breaks, .. } = &self.bug;
        let test = self.caught.as_ref().map_or("", |caught| caught.test.as_str());
        let named = self.cause_named().cell();
        format!("{file}\t{id}\t{}\t{test}\t{named}\t{breaks}", self.verdict())
    }
}

/// A line of score.tsv, as [`Row::tsv_line`] writes it.
struct Record<'a> {
    file: &'a str,
    id: &'a str,
    verdict: Verdict,
    test: &'a str,
    named: CauseNamed,
}

impl Record<'_> {
    fn parse(line: &str) -> Record<'_> {
        let mut cells = line.split('\t');
        let [file, id, verdict, test, named] =
            std::array::from_fn(|_| cells.next().unwrap_or_default());
        Record { file, id, verdict: Verdict::parse(verdict), test, named: CauseNamed::parse(named) }
    }
}

/// The test and the seed that have caught a bug, according to `records`, the text of score.tsv.
pub fn caught_by<'a>(records: &'a str, id: &str) -> Option<(&'a str, u64)> {
    let record = records.lines().map(Record::parse).find(|record| record.id == id)?;
    let Verdict::Caught { seed } = record.verdict else { return None };
    Some((record.test, seed?))
}

/// The new content of the file: a line for each bug in `all`. Bugs without a new result keep their
/// line from `before`.
pub fn merge_results(rows: &[Row], before: &str, all: &[Bug]) -> String {
    let old = before.lines().map(|line| (Record::parse(line).id, line.to_owned()));
    let mut known: BTreeMap<&str, String> = old.collect();
    known.extend(rows.iter().map(|row| (row.bug.id.as_str(), row.tsv_line())));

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
    fn add(&mut self, verdict: Verdict, named: &CauseNamed) {
        match verdict {
            Verdict::HarmlessPasses => self.harmless += 1,
            Verdict::HarmlessBlamed => {
                self.harmless += 1;
                self.blamed += 1;
            }
            Verdict::Missed => self.bugs += 1,
            Verdict::Caught { seed } => {
                self.bugs += 1;
                self.caught += 1;
                self.at_once += usize::from(seed == Some(1));
                match named {
                    CauseNamed::InFirstLine => self.named += 1,
                    CauseNamed::InHint => self.hinted += 1,
                    CauseNamed::Nowhere => {}
                }
            }
        }
    }
}

/// The paragraph with which a run of the gallery ends.
pub fn describe_totals(rows: &[Row]) -> String {
    let mut count = Count::default();
    for row in rows {
        count.add(row.verdict(), &row.cause_named());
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
    for Record { file, verdict, named, .. } in records.lines().skip(1).map(Record::parse) {
        counts.entry(file).or_default().add(verdict, &named);
        counts.entry("together").or_default().add(verdict, &named);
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
        let mut records = before.lines().map(Record::parse);
        records.any(|record| record.id == id && matches!(record.verdict, Verdict::Caught { .. }))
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

    /// Earlier results: `one` and `two` were caught, and `gone` has since left the gallery.
    const BEFORE: &str = "head\n\
                          \tone\tseed 1\tt\tyes\ty\n\
                          \ttwo\tseed 7\tt\t\ty\n\
                          \tgone\tmissed\t\t\ty\n";

    /// A bug whose cause is named by the word "rule".
    fn bug(id: &str) -> Bug {
        let properties = "believed: x\n breaks: y\n caught by: rule\n tests: raft";
        parse(&format!("bug {id}\n {properties}\n file: f\n - a\n + b\n")).unwrap().remove(0)
    }

    fn missed(id: &str) -> Row {
        Row { bug: bug(id), caught: None, seeds: 9, cpu_s: 1.0, accusation: None }
    }

    /// A bug that the test `t` has caught, with a hint that names the cause.
    fn caught(id: &str, seed: u64, first_line: &str) -> Row {
        let caught = Caught {
            seed,
            test: "t".to_owned(),
            kind: "panic".to_owned(),
            what: first_line.to_owned(),
            hints: vec!["the Rule".to_owned()],
        };
        Row { caught: Some(caught), ..missed(id) }
    }

    #[test]
    fn a_cause_that_only_a_hint_names_is_recorded_as_such() {
        assert!(caught("new", 1, "a fact").tsv_line().ends_with("\tseed 1\tt\thint\ty"));
    }

    #[test]
    fn a_malformed_seed_or_a_repeated_line_hides_no_regression() {
        for before in ["\tone\tseed x\tt\n", "\tone\tmissed\n\tone\tseed 1\tt\n"] {
            let found = regressions(&[missed("one")], before);
            assert_eq!(found, ["one was caught before, and is missed now"], "{before}");
        }
    }

    /// A run on some of the bugs keeps the results of the others, and drops bugs that are gone.
    #[test]
    fn results_are_replaced_one_by_one() {
        let rows = [missed("one"), caught("new", 3, "the Rule")];
        let after = merge_results(&rows, BEFORE, &["one", "two", "new"].map(bug));

        let results: Vec<String> = after
            .lines()
            .skip(1)
            .map(Record::parse)
            .map(|record| format!("{}: {}", record.id, record.verdict))
            .collect();
        assert_eq!(results, ["one: missed", "two: seed 7", "new: seed 3"]);
        assert_eq!(["one", "two"].map(|id| caught_by(&after, id)), [None, Some(("t", 7))]);
        assert_eq!(regressions(&rows, BEFORE), ["one was caught before, and is missed now"]);

        let page = with_summary(&format!("text\n{MARKER}\nold"), &after).unwrap();
        assert!(page.contains("| together | 2 of 3 | 0 | 1 | 0 | 0 of 0 |"), "{page}");
    }
}
