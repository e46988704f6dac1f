//! Statistics on how many planted bugs the tests catch, and how well their reports explain them:
//! a paragraph for the terminal, and a table for maintenance/gallery/README.md.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use anyhow::{Context as _, Result};

use super::score_file::ScoreLine;
use super::{BugResult, CauseNamed, Verdict};

/// The line of the page that precedes the summary.
pub(super) const MARKER: &str = "<!-- Written by `make gallery WRITE=yes`. -->";

/// The numbers of one group of bugs.
#[derive(Default)]
struct Totals {
    bugs: usize,
    caught: usize,
    /// Bugs that the first seed has caught.
    first_seed: usize,
    /// Bugs whose rule or cause the first line of the report names.
    named: usize,
    /// Bugs whose rule or cause only a hint names.
    hinted: usize,
    harmless: usize,
    /// Harmless variants that the tests have rejected.
    blamed: usize,
}

impl Totals {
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
                self.first_seed += usize::from(seed == Some(1));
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
pub fn describe_totals(results: &[BugResult]) -> String {
    let mut totals = Totals::default();
    for result in results {
        totals.add(result.verdict(), &result.cause_named());
    }

    let Totals { bugs, caught, first_seed, named, hinted, harmless, blamed } = totals;
    let percent = |part: usize, whole: usize| 100 * part / whole.max(1);
    format!(
        "{caught} of {bugs} bugs are caught ({} %), {first_seed} of them under the first seed \
         ({} %). The first line of the report names the rule or the cause for {named} of {caught} \
         ({} %), and a hint for {hinted} more. {blamed} of {harmless} harmless variants are \
         rejected.",
        percent(caught, bugs),
        percent(first_seed, bugs),
        percent(named, caught),
    )
}

/// The page with a new summary of score.tsv, grouped by the file that defines each bug.
pub fn with_summary(page: &str, scores: &str) -> Result<String> {
    let (head, _) =
        page.split_once(MARKER).context("maintenance/gallery/README.md has no marker")?;

    let mut counts: BTreeMap<&str, Totals> = BTreeMap::new();
    for ScoreLine { file, verdict, named, .. } in scores.lines().skip(1).map(ScoreLine::parse) {
        counts.entry(file).or_default().add(verdict, &named);
        counts.entry("together").or_default().add(verdict, &named);
    }

    let mut text = format!(
        "{head}{MARKER}\n\n| bugs of | caught | under the first seed | first line names rule or \
         cause | only a hint does | harmless, but blamed |\n|---|---|---|---|---|---|\n"
    );
    for (file, Totals { bugs, caught, first_seed, named, hinted, harmless, blamed }) in counts {
        let _ = writeln!(
            text,
            "| {file} | {caught} of {bugs} | {first_seed} | {named} | {hinted} | {blamed} of \
             {harmless} |"
        );
    }
    Ok(text)
}
