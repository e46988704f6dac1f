//! `lab grade`: points for submissions that may want to cheat.
//!
//! ```text
//!   submission ─▶ intake.rs ─▶ tree.rs ──────────▶ session.rs ──────▶ points.rs ─▶ report.rs
//!    folder, ZIP   the learner's  built on a        each test under    all, rate    for people
//!    or tar        files; rules   clean handout     public and secret  or steps     and programs
//!                  (../rules.rs)                    seeds (sandbox.rs)              (results.rs)
//! ```
//!
//! Each step assumes that the one before it was deceived: forbidden names are searched for in the
//! source, and the tests still run where a forbidden call achieves nothing. docs/STAFF.md describes
//! the use.

mod calendar;
mod choice;
mod gallery;
mod intake;
mod names;
mod points;
mod report;
mod repository;
mod results;
mod sandbox;
mod scope;
mod session;
mod stage;
mod term;
mod tree;

use std::collections::{BTreeMap, VecDeque};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::Arc;
use std::sync::atomic::AtomicU32;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use handout::Track;
use lab::binaries::{Selection, Test};
use lab::options::jobs_or_cores;
use lab::seeds::Key;
use labrt::Mutex;

use choice::Assignment;
use intake::Submission;
use points::{Points, Scored};
use report::{Report, Status};
use results::{Counted, Results};
use sandbox::{Kind, Limits, Sandbox};
use session::{Graded, Wanted};
use stage::Stage;
use term::Term;
use tree::Tree;

#[derive(clap::Args)]
pub struct GradeArgs {
    /// The file that names the graded parts and their points (docs/STAFF.md)
    #[arg(long, required_unless_present = "again")]
    points: Option<PathBuf>,
    /// The track of the handout; default: that of the grade.toml
    #[arg(long, value_enum)]
    track: Option<Track>,
    /// Folders, ZIP or tar.gz files, one for each student
    #[arg(long, num_args = 1.., required_unless_present_any = ["again", "binary", "gallery"])]
    submission: Vec<PathBuf>,
    /// Repeat the grading of this student in --out, with the files and points that it kept
    #[arg(long, value_name = "NAME", conflicts_with_all = ["points", "submission", "term"])]
    again: Option<String>,
    /// The file with deadlines, late days, extensions and teams (docs/STAFF.md)
    #[arg(long)]
    term: Option<PathBuf>,
    /// The file with the key of the secret seeds, as @FILE
    #[arg(long)]
    secret: Option<String>,
    /// The folder for the results; those of earlier commands are kept
    #[arg(long)]
    out: PathBuf,
    /// Leave out submissions that were graded as they are: to continue after an interruption
    #[arg(long)]
    new: bool,
    /// Test processes at once; default: one a core
    #[arg(long, value_parser = lab::options::number(1))]
    jobs: Option<u64>,
    /// The table of all submissions; default: class.csv in the folder for the results
    #[arg(long)]
    csv: Option<PathBuf>,
    /// Only read the submissions and search them for forbidden names
    #[arg(long)]
    read_only: bool,
    /// Fail unless all submissions get all points: to check a grade.toml with a solution
    #[arg(long)]
    full: bool,
    /// Take this sandbox; default: the strongest one that works here
    #[arg(long, value_enum)]
    sandbox: Option<Kind>,
    /// Grade the planted bugs of gallery/ whose names contain this: they must lose points
    #[arg(long, value_name = "BUG")]
    gallery: Option<String>,
    /// Grade this test binary instead of building any
    #[arg(long, hide = true)]
    binary: Option<PathBuf>,
}

/// Runs that one worker takes at a time.
const CHUNK: usize = 25;

/// Bytes of a test's output that are written.
const PRINTED: usize = 256 << 10;

/// The settings for all submissions, and their results.
struct Grader {
    points: Points,
    key: Option<Key>,
    sandbox: Sandbox,
    jobs: usize,
    results: Results,
    /// See [`Report::release`].
    release: String,
    term: Option<Term>,
}

/// Grades the submissions, one after the other. A bad submission is a result and no error. Returns
/// whether they got what was expected of them.
pub fn grade(args: &GradeArgs) -> Result<bool> {
    let results = Results::open(&args.out)?;
    let again = args.again.as_ref().map(|student| results.name_of(student).to_owned());
    let kept = again.as_ref().map(|name| args.out.join(name).join("grade.toml"));
    let mut points = Points::read(&args.points.clone().or(kept).unwrap_or_default())?;
    points.track = args.track.unwrap_or(points.track);
    let key = match (&args.secret, points.secret) {
        (Some(secret), _) => Some(Key::read(secret)?),
        (None, 0) => None,
        (None, _) if args.read_only => None,
        (None, _) => bail!("secret seeds need a key: --secret @FILE"),
    };
    let sandbox = Sandbox::find(args.sandbox)?;
    for weakness in sandbox.weaknesses() {
        println!("WEAKER HERE: {weakness}");
    }
    let term = args.term.as_ref().map(|path| Term::read(path, &points.title)).transpose()?;
    let mut submissions = names::of_all(&args.submission, &args.out, term.as_ref())?;
    submissions.extend(again.map(|name| {
        let kept = args.out.join(&name).join("submission");
        (name, vec![kept])
    }));
    let jobs = jobs_or_cores(args.jobs);
    let release = lab::code::version().unwrap_or_default();
    let mut grader = Grader { points, key, sandbox, jobs, results, release, term };
    if let Some(binary) = &args.binary {
        let selection = Selection::Binary(binary.clone());
        let tests = selection.tests(&selection.build("", true)?.binaries, None, true)?;
        grader.check_items(&tests)?;
        let mut report = grader.report("binary");
        grader.run_tests(&tests, &mut report, &grader.results.begin("binary")?)?;
        grader.results.end("binary", None)?;
        println!("{}", report.line());
        return Ok(true);
    }
    if let Some(part) = &args.gallery {
        return grader.grade_bugs(part);
    }
    let tree = Tree::new(&grader.points, args.read_only)?;
    let (mut all_full, mut runs_s, mut builds_s) = (true, 0.0, 0.0);
    for (name, paths) in &submissions {
        let before = grader.results.counted.get(name).map(|counted| counted.report.clone());
        let before = before.filter(|it| !args.read_only && it.status != Status::Unfinished);
        let report = grader.submission(&tree, name, paths, args)?;
        println!("{}", report.line());
        report.notes.iter().for_each(|note| println!("  {note}"));
        if let Some(before) = before.filter(|it| it.digest == report.digest) {
            print!("{}", report.differences(&before));
        }
        (runs_s, builds_s) = (runs_s + report.cpu_s, builds_s + report.build_s);
        all_full &= report.points >= report.max_points - 1e-6;
        // After each one: what is done is not lost.
        grader.results.end(name, args.csv.as_deref())?;
        if let Some(Counted { report: counted, .. }) = grader.results.counted.get(name)
            && counted.status == Status::Graded
            && report.status != Status::Graded
        {
            println!("  an earlier grading counts: {}", counted.grade());
        }
    }
    if !args.read_only {
        let count = submissions.len();
        println!("{count} submissions: {runs_s:.0} CPU seconds of runs, {builds_s:.0} s of builds");
    }
    let (_, open) = grader.results.needs_a_look();
    if open > 0 {
        println!("{open} need a look: {}", args.out.join("needs-a-look.txt").display());
    }
    Ok(!args.full || all_full)
}

impl Grader {
    fn report(&self, name: &str) -> Report {
        let members = self.term.as_ref().and_then(|term| term.teams.get(name));
        Report {
            title: self.points.title.clone(),
            name: name.to_owned(),
            members: members.cloned().unwrap_or_default(),
            max_points: self.points.item.iter().map(|item| item.points).sum(),
            weaknesses: self.sandbox.weaknesses().into_iter().map(str::to_owned).collect(),
            release: format!("{}, {}", self.release, self.points.digest),
            ..Report::default()
        }
    }

    /// Grades a submission as far as possible, and writes its report.
    fn submission(
        &self,
        tree: &Tree,
        name: &str,
        paths: &[PathBuf],
        args: &GradeArgs,
    ) -> Result<Report> {
        let mut report = self.report(name);
        let known = self.results.counted.get(name);
        let read = match known.filter(|_| args.again.is_some()) {
            Some(Counted { report: before, .. }) => {
                report.state.clone_from(&before.state);
                report.members.clone_from(&before.members);
                (report.late_days, report.late_cost) = (before.late_days, before.late_cost);
                report.late.clone_from(&before.late);
                report.notes.clone_from(&before.notes);
                intake::read(&paths[0], &tree.plan)
            }
            None => self.read(tree, paths, &mut report),
        };
        let submission = match read {
            Ok(submission) => submission,
            Err(problem) => {
                report.problem = format!("the submission {problem:#}.");
                report.write(&self.results.begin(name)?)?;
                return Ok(report);
            }
        };
        report.digest = submission.digest();
        report.findings.clone_from(&submission.findings);
        report.ignored.clone_from(&submission.ignored);
        report.costs = self.points.costs(&report.findings);
        let is_rejected = report.findings.iter().any(|finding| self.points.rejects(finding));
        report.status = if is_rejected { Status::Rejected } else { Status::Unfinished };
        if let Some(known) = known {
            let newest = known.later.as_ref().unwrap_or(&known.report);
            let is_same = newest.digest == report.digest
                && newest.late == report.late
                && newest.release.ends_with(&self.points.digest);
            if args.new && is_same && newest.status != Status::Unfinished {
                return Ok(newest.clone());
            }
            // A search that has found nothing adds nothing to a grade.
            if args.read_only && !is_rejected && known.report.status == Status::Graded {
                return Ok(report);
            }
        }
        let folder = self.results.begin(name)?;
        results::keep(&folder, &submission.files, &self.points.text)?;
        // After an interruption, the table has it as unfinished.
        report.write(&folder)?;
        if !is_rejected && !args.read_only {
            let begin = labrt::now();
            let built = tree.build(&submission)?;
            report.build_s = begin.elapsed().as_secs_f64();
            match built {
                Ok(tests) => {
                    self.check_items(&tests)?;
                    let stage = self.run_tests(&tests, &mut report, &folder)?;
                    self.draw(&stage, &mut report, &folder)?;
                }
                Err(problem) => (report.status, report.problem) = (Status::Unbuilt, problem),
            }
            report.write(&folder)?;
        }
        Ok(report)
    }

    /// Reads the state of a submission that counts.
    fn read(&self, tree: &Tree, paths: &[PathBuf], report: &mut Report) -> Result<Submission> {
        let [path] = paths else {
            let names: Vec<String> = paths.iter().map(|path| path.display().to_string()).collect();
            bail!("is there {} times: {}. Send or grade only one", names.len(), names.join(", "));
        };
        report.state = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        let due = self.term.as_ref().map(|term| term.due(&self.points.title, &report.name));
        let due = due.transpose()?;
        let arrived = due.as_ref().and_then(|due| due.arrived.clone());
        let assignment =
            Assignment { handout: &tree.plan, own: &tree.own, tags: &self.points.tags() };
        // A repository with a time of arrival is graded like an archive.
        let chosen = choice::choose(path, &assignment, due.as_ref().filter(|_| arrived.is_none()))?;
        (report.state, report.notes) = (chosen.state, chosen.notes);
        if let Some((due, time)) = due.zip(arrived.or(chosen.time)) {
            let late = due.late(time.seconds);
            (report.late_days, report.late_cost, report.late) = (late.days, late.cost, late.text);
        }
        Ok(chosen.submission)
    }

    /// The runs of a test: public seeds, then secret ones.
    fn runs(&self, test: &Test) -> Vec<Wanted> {
        let public = (1..=self.points.public).map(|seed| (seed, true));
        let secret = self.key.iter().flat_map(|key| {
            (1..=self.points.secret)
                .map(|number| (key.seed(&test.package, test.name(), number), false))
        });
        let wanted = |(at, (seed, public)): (usize, (u64, bool))| {
            let twice = (at as u64) < self.points.twice;
            Wanted { seed, public, twice }
        };
        public.chain(secret).enumerate().map(wanted).collect()
    }

    /// Runs the tests that give points. The report is written after each of them.
    fn run_tests(&self, tests: &[Test], report: &mut Report, folder: &Path) -> Result<Stage> {
        let stage = Stage::new(tests)?;
        let item_of = |test: &Test| self.points.item_of(test);
        let mut graded = stage.tests.clone();
        graded.retain(|test| item_of(test).is_some());
        graded.sort_by_key(item_of);
        report.status = Status::Unfinished;
        let all: Vec<Vec<Wanted>> = graded.iter().map(|test| self.runs(test)).collect();
        // By test: its runs, by their number.
        let mut open: Vec<BTreeMap<usize, Graded>> = vec![BTreeMap::new(); graded.len()];
        let results = self.start(&graded, &all);
        for result in results.iter() {
            let Done { test: number, first, runs, printed } = result?;
            let (test, done) = (&graded[number], &mut open[number]);
            write_printed(folder, test, &printed)?;
            done.extend((first..).zip(runs));
            if done.len() < all[number].len() {
                continue;
            }
            let runs = std::mem::take(done).into_values().collect();
            report.tests.push(self.score(test, runs, &graded));
            report
                .tests
                .sort_by_key(|scored| graded.iter().position(|test| test.name() == scored.test));
            report.safety = self.points.weigh(&mut report.tests);
            report.add_up();
            report.write(folder)?;
        }
        report.status = Status::Graded;
        report.write(folder)?;
        Ok(stage)
    }

    /// Each item must have a test, or nobody could get its points.
    fn check_items(&self, tests: &[Test]) -> Result<()> {
        for (at, item) in self.points.item.iter().enumerate() {
            if !tests.iter().any(|test| self.points.item_of(test) == Some(at)) {
                bail!("grade.toml: no test belongs to the item {:?}", item.tests);
            }
        }
        Ok(())
    }

    fn score(&self, test: &Test, runs: Vec<Graded>, all: &[Test]) -> Scored {
        let number = self.points.item_of(test).expect("tests without points are not run");
        let item = &self.points.item[number];
        let siblings = all.iter().filter(|other| self.points.item_of(other) == Some(number));
        Scored {
            package: test.package.clone(),
            part: test.part.clone(),
            test: test.name().to_owned(),
            points: 0.0, // see `weigh`
            max_points: item.points / siblings.count() as f64,
            item: number,
            share: item.share(&runs, self.points.unrepeatable),
            passed: runs.iter().filter(|run| run.is_pass()).count(),
            runs,
        }
    }

    /// Starts the workers. Each takes a few runs of a test at a time.
    fn start(&self, tests: &[Test], all: &[Vec<Wanted>]) -> labrt::channel::Receiver<Result<Done>> {
        let (to, results) = labrt::channel::unbounded();
        let chunks = all.iter().enumerate().flat_map(|(test, runs)| {
            let chunks = runs.chunks(CHUNK).enumerate();
            chunks.map(move |(at, runs)| (test, at * CHUNK, runs.to_vec()))
        });
        let left: Arc<Mutex<VecDeque<_>>> = Arc::new(Mutex::new(chunks.collect()));
        let endless: Arc<Vec<AtomicU32>> =
            Arc::new(tests.iter().map(|_| AtomicU32::new(0)).collect());
        for _ in 0..self.jobs {
            let (left, to, tests) = (Arc::clone(&left), to.clone(), tests.to_vec());
            let endless = Arc::clone(&endless);
            let (sandbox, limits) = (self.sandbox.clone(), self.points.limits.clone());
            labrt::spawn_named("grader", move || {
                loop {
                    let Some((test, first, runs)) = left.lock().pop_front() else { break };
                    let done = session::run(&tests[test], &runs, &sandbox, &limits, &endless[test]);
                    let done = done.map(|(runs, printed)| Done { test, first, runs, printed });
                    if to.send(done).is_err() {
                        break;
                    }
                }
            });
        }
        results
    }

    /// Repeats the first failing run of each test for the student's page. A run that students can
    /// repeat is preferred; the seed of another is left out.
    fn draw(&self, stage: &Stage, report: &mut Report, folder: &Path) -> Result<()> {
        for scored in &report.tests {
            let failed = || scored.runs.iter().filter(|run| !run.is_pass());
            let run = failed().find(|run| run.wanted.public).or_else(|| failed().next());
            let test = stage.tests.iter().find(|test| test.name() == scored.test);
            let Some((run, test)) = run.zip(test) else { continue };
            let seed = run.wanted.seed.to_string();
            self.replay(test, &seed, &stage.written)?;
            let page = stage.written.join(format!("{}-{seed}", test.name())).join(view::PAGE_FILE);
            if fs::symlink_metadata(&page).is_ok_and(|data| data.is_file())
                && let Ok(mut text) = fs::read_to_string(&page)
            {
                if !run.wanted.public {
                    text = text.replace(&seed, "secret");
                }
                let name = format!("pictures/{}.html", test.name());
                fs::create_dir_all(folder.join("pictures"))?;
                fs::write(folder.join(&name), text).with_context(|| name.clone())?;
                report.pictures.insert(scored.test.clone(), name);
            }
        }
        Ok(())
    }

    /// Repeats a run, which writes its page below `written`.
    fn replay(&self, test: &Test, seed: &str, written: &Path) -> Result<()> {
        let limits = Limits { cpu_s: 5 * self.points.limits.cpu_s, ..self.points.limits.clone() };
        let mut command = self.sandbox.test(test, Some(written), &limits);
        command.env("LAB_SEED", seed).env("LAB_REPLAY", "1").env("LAB_SHRINK", "0");
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        let mut child = command.spawn().context("cannot start a test")?;
        let begin = labrt::now();
        while child.try_wait()?.is_none() {
            if begin.elapsed() > Duration::from_secs(self.points.limits.silent_s) {
                break;
            }
            labrt::sleep(Duration::from_millis(10));
        }
        // All processes that it has started end, too.
        session::kill(&child);
        child.wait()?;
        Ok(())
    }
}

struct Done {
    /// Its number among the graded tests.
    test: usize,
    first: usize,
    runs: Vec<Graded>,
    printed: Vec<u8>,
}

/// Adds to the output of a test, up to its limit.
fn write_printed(folder: &Path, test: &Test, printed: &[u8]) -> Result<()> {
    use std::io::Write as _;

    let folder = folder.join("output");
    fs::create_dir_all(&folder)?;
    let path = folder.join(format!("{}.txt", test.name()));
    let mut file = fs::OpenOptions::new().create(true).append(true).open(&path)?;
    let room = PRINTED.saturating_sub(usize::try_from(file.metadata()?.len())?);
    file.write_all(&printed[..printed.len().min(room)]).with_context(|| path.display().to_string())
}
