//! Decides when each commit counts as submitted.
//!
//! A commit has an author time and a commit time, which differ once it has been rewritten:
//!
//! * A rebase gives old work a new commit time, so the author time should count.
//! * `--amend` adds new work under the old author time, so the commit time should count.
//!
//! Git does not record which of the two happened, so we guess, and keep a [`Doubt`] for the report.

use super::repository::Commit;
use crate::grade::lateness::calendar::Moment;

/// Why the time of a commit is uncertain.
pub struct Doubt {
    /// Explains the guess to the student.
    pub note: String,
    /// The other possible time, in seconds since 1970.
    pub other_time: u64,
}

/// When a commit counts as submitted.
pub(super) struct Date {
    pub time: Moment,
    pub doubt: Option<Doubt>,
}

/// How a commit came to have two different times.
#[derive(Clone, Copy)]
enum Rewrite {
    Rebased,
    Amended,
}

/// Returns a date for each commit, in the same order.
pub(super) fn submission_dates(commits: &[Commit]) -> Vec<Date> {
    commits
        .iter()
        .zip(guess_rewrites(commits))
        .map(|(commit, rewrite)| date_of(commit, rewrite))
        .collect()
}

/// Guesses how each commit was rewritten, if it was. Without signs of a rebase, it was amended.
fn guess_rewrites(commits: &[Commit]) -> Vec<Rewrite> {
    let mut rewrites = vec![Rewrite::Amended; commits.len()];
    for (index, commit) in commits.iter().enumerate() {
        let Some(&parent_index) = commit.parents.first() else { continue };
        let parent = &commits[parent_index];

        // If a commit was authored before its parent was committed, both were probably rebased.
        if commit.authored.seconds < parent.committed.seconds {
            rewrites[index] = Rewrite::Rebased;
            rewrites[parent_index] = Rewrite::Rebased;
        }

        // Students rebase their work onto the staff's corrections of the handout.
        let follows_correction = parent.is_by_staff && !parent.parents.is_empty();
        if follows_correction {
            rewrites[index] = Rewrite::Rebased;
        }
    }
    rewrites
}

fn date_of(commit: &Commit, rewrite: Rewrite) -> Date {
    let Commit { id, authored, committed, .. } = commit;
    let was_rewritten = authored.seconds < committed.seconds;
    if !was_rewritten {
        return Date { time: committed.clone(), doubt: None };
    }

    let (time, other, guess) = match rewrite {
        Rewrite::Rebased => (authored, committed, "It looks rebased, so the first time counts."),
        Rewrite::Amended => (committed, authored, "It looks amended, so the second time counts."),
    };
    let note = format!(
        "Commit {id:.12} was made at {} and rewritten at {}. {guess}",
        authored.text, committed.text
    );
    Date { time: time.clone(), doubt: Some(Doubt { note, other_time: other.seconds }) }
}

/// Corrects a date that precedes `base`, the time of the files that the commit builds on. If
/// Monday's commit is rebased onto Wednesday's, it contains Wednesday's work, and so it counts as
/// submitted on Wednesday.
pub(super) fn not_before_base(commit: &Commit, date: Date, base: Option<&Moment>) -> Date {
    let Some(base) = base.filter(|base| base.seconds > date.time.seconds) else { return date };
    let note = format!(
        "Commit {:.12} of {} builds on a commit of {}. The later time counts.",
        commit.id, date.time.text, base.text
    );
    Date { time: base.clone(), doubt: Some(Doubt { note, other_time: date.time.seconds }) }
}
