//! Handing in a git repository is never worse than handing in an archive of the same work.
//!
//! These tests generate random histories, and compare the grader with a model that knows nothing of
//! git. Days are those of January 2040. A [`Course`] is a temporary folder, written `@/` in
//! commands, with submissions in `in`.

use std::collections::BTreeMap;

use crate::course::{Course, SERVER};
use crate::environment::has_git;
use crate::repository::{BEST_VERSION_NOTE, History, LOCK};

// The rules in the term file of a `Course`.
const DEADLINE: u64 = 15;
const LAST_FREE_LATE_DAY: u64 = DEADLINE + 3;
const PENALTY_PER_DAY: f64 = 0.1;
/// One day later, the penalty reaches 100 %.
const LAST_DAY_WITH_POINTS: u64 = LAST_FREE_LATE_DAY + 9;

/// A linear congruential generator.
pub struct Random {
    pub state: u64,
}

impl Random {
    pub fn below(&mut self, bound: u64) -> u64 {
        self.state = self.state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(12_345);
        // The high bits are the most random ones.
        (self.state >> 40) % bound
    }

    pub fn choose<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len() as u64) as usize]
    }
}

// One student.

/// A model that knows only the days of the work chooses an archive, which must get the same grade
/// as the repository.
#[test]
#[ignore = "endurance"]
fn a_repository_and_an_archive_with_the_same_work_get_the_same_grade() {
    if !has_git() {
        return;
    }
    let course = Course::new();
    let mut arrivals = Vec::new();
    let mut has_newer_work = Vec::new();
    for seed in 0..10 {
        let history = History::new(&course, &format!("repository{seed}"));
        let work_days = play_student(&history, seed);

        // The archive has the newest work without a penalty, or else the newest of all.
        let newest = work_days.last().unwrap();
        let chosen = work_days.iter().rfind(|day| **day <= LAST_FREE_LATE_DAY).unwrap_or(newest);
        course.write(&format!("in/archive{seed}/{SERVER}"), text_of_day(*chosen));
        arrivals.push(format!("archive{seed} = 2040-01-{chosen:02}T12:00:00Z"));
        has_newer_work.push(chosen != newest);
    }
    assert!(has_newer_work.contains(&true) && has_newer_work.contains(&false));

    course.write_term(&format!("arrived = {{ {} }}", arrivals.join(", ")));
    course.grade("--term @/term.toml");
    for (seed, needs_note) in has_newer_work.into_iter().enumerate() {
        let name = format!("repository{seed}");
        let notes = course.notes(&name);
        assert_eq!(course.outcome(&name), course.outcome(&format!("archive{seed}")), "{name}");
        assert!(!needs_note || notes.contains(BEST_VERSION_NOTE), "{name}: {notes}");
    }
}

/// What a student does on one day. A correction is one that the staff makes to the handout.
#[derive(Clone, Copy)]
enum StudentStep {
    Work,
    WorkOnBranch,
    OtherLab,
    MergeCorrection,
    RebaseOnCorrection,
}

/// Takes five random steps, one or two days apart. Returns the days with work on this assignment,
/// which always include the first.
fn play_student(history: &History, seed: u64) -> Vec<u64> {
    use StudentStep::{MergeCorrection, OtherLab, RebaseOnCorrection, Work, WorkOnBranch};
    const STEPS: [StudentStep; 5] =
        [Work, WorkOnBranch, OtherLab, MergeCorrection, RebaseOnCorrection];

    let mut random = Random { state: seed };
    history.git(1, "branch staff");

    // The student may begin well in time, or only after the free late days.
    let mut day = DEADLINE - 6 + random.below(12);
    let mut work_days = Vec::new();
    for _ in 0..5 {
        let text = text_of_day(day);
        let step = if work_days.is_empty() { Work } else { random.choose(&STEPS) };
        match step {
            Work => history.work(day, &text),
            WorkOnBranch => {
                history.git(day, "checkout -B side").work(day, &text).git(day, "checkout main");
                history.git(day, "merge --no-ff side")
            }
            OtherLab => history.commit(day, "raft/src/raft.rs", &text),
            MergeCorrection => history.correction(day).git(day, "merge staff"),
            RebaseOnCorrection => history.correction(day).git(day, "rebase staff"),
        };
        if matches!(step, Work | WorkOnBranch) {
            work_days.push(day);
        }
        day += 1 + random.below(2);
    }
    work_days
}

fn text_of_day(day: u64) -> String {
    format!("// day {day}")
}

// Two teammates.

/// Two teammates commit, revert and pull in any order, and every state of their files earns
/// arbitrary points. On any day, either could have sent an archive instead. The repository must get
/// at least the points of each archive, and no more than one of its states earned at its own time.
///
/// `GRADE_HISTORIES=500` sets the number of histories.
#[test]
#[ignore = "endurance"]
fn a_repository_never_gets_fewer_points_than_an_archive() {
    const ROUNDING: f64 = 1e-3;
    if !has_git() {
        return;
    }
    let count = std::env::var("GRADE_HISTORIES").map_or(12, |count| count.parse().unwrap());
    let course = Course::new();
    let bounds: Vec<Bounds> = (0..count).map(|seed| play_team(&course, seed)).collect();

    course.grade("--term @/term.toml");
    for seed in 0..count {
        course.pretend_versions_graded(&format!("team{seed}"), |folder| earned(&course, folder));
    }
    course.update_tables();

    for (seed, Bounds { best_archive, best_state }) in bounds.into_iter().enumerate() {
        let report = course.report(&format!("team{seed}"));
        let points = report["points"].as_f64().unwrap();
        assert!(
            best_archive - ROUNDING < points && points < best_state + ROUNDING,
            "seed {seed}: {best_archive}..{best_state}: {report:#}"
        );
    }
}

/// The fewest and the most points that a team may get, after penalties.
struct Bounds {
    best_archive: f64,
    best_state: f64,
}

/// The branches that stand for the clones of the two teammates.
const CLONES: [&str; 2] = ["main", "two"];

/// What a teammate does in his or her clone.
#[derive(Clone, Copy)]
enum TeamStep {
    Edit(&'static str),
    EditReadme,
    Pull,
}

/// Writes the random history of the repository `teamSEED`.
fn play_team(course: &Course, seed: u64) -> Bounds {
    use TeamStep::{Edit, EditReadme, Pull};
    const WEIGHTED_STEPS: [TeamStep; 6] =
        [Edit(SERVER), Edit(SERVER), Edit(LOCK), EditReadme, Pull, Pull];
    /// This step always pulls the other clone into the default branch.
    const LAST_STEP: u32 = 8;
    /// With so few contents for a file, many edits revert an earlier one.
    const CONTENTS: [&str; 4] = ["0", "1", "2", "3"];

    let mut random = Random { state: seed };
    let history = History::new(course, &format!("team{seed}"));
    let mut day = DEADLINE - 3 + random.below(5);
    history.write(LOCK, "0").work(day, "0").git(day, "branch two");

    let mut earned_by_clone = [earned(course, &history.folder); 2];
    let mut best_state = after_penalty(earned_by_clone[0], day);
    // What the clones earn at the deadline, and at the end of each later day.
    let mut archives = BTreeMap::from([(day.max(DEADLINE), earned_by_clone)]);

    for number in 0..=LAST_STEP {
        day = (day + random.below(3)).min(LAST_DAY_WITH_POINTS);
        let teammate = if number == LAST_STEP { 0 } else { random.choose(&[0, 1]) };
        let conflict_side = random.choose(&["ours", "theirs"]);
        let step = if number == LAST_STEP { Pull } else { random.choose(&WEIGHTED_STEPS) };

        history.git(day, &format!("checkout {}", CLONES[teammate]));
        match step {
            Edit(file) => {
                history.write(file, random.choose(&CONTENTS));
                history.git(day, "commit --all --allow-empty --message=x")
            }
            EditReadme => history.commit(day, "README.md", &number.to_string()),
            Pull => history
                .git(day, &format!("merge --no-ff -X{conflict_side} {}", CLONES[1 - teammate])),
        };

        // Update the model. A later step on the same day replaces that day's archives.
        earned_by_clone[teammate] = earned(course, &history.folder);
        best_state = best_state.max(after_penalty(earned_by_clone[teammate], day));
        archives.insert(day.max(DEADLINE), earned_by_clone);
    }

    let archives = archives.into_iter().map(|(day, [one, two])| after_penalty(one.max(two), day));
    Bounds { best_archive: archives.fold(0.0, f64::max), best_state }
}

/// Stands in for the tests: arbitrary points below 100, which depend only on the files in `folder`.
fn earned(course: &Course, folder: &str) -> f64 {
    let text = [SERVER, LOCK].map(|file| course.read(&format!("{folder}/{file}"))).concat();
    let hash = text.bytes().fold(0, |hash, byte| (257 * hash + u64::from(byte)) % 999_983);
    let mut random = Random { state: hash };
    (random.below(99) + random.below(99)).div_ceil(2) as f64
}

fn after_penalty(earned: f64, day: u64) -> f64 {
    earned * (1.0 - PENALTY_PER_DAY * day.saturating_sub(LAST_FREE_LATE_DAY) as f64)
}
