//! Generates uploads by omitting, renaming, splitting and nesting files.
//!
//! The oracle knows nothing of how the grader chooses. Each file has a text of its own, so the
//! saved `submission` shows whether it was graded, and the notes must name exactly the others.

use std::fs;
use std::ops::Range;
use std::path::Path;

use super::{
    Files, LAB_2, Lab, MISSING, NOT_GRADED, SHIPPED_LABS, add_to_export, listed, paragraph, tar_of,
    write_files, zip_of,
};
use crate::course::Course;
use crate::environment::has_git;
use crate::random_histories::Random;
use crate::repository::History;

#[test]
fn every_file_of_30_uploads_is_accounted_for() {
    if !has_git() {
        return;
    }
    assert_no_differences(&grade_class(&LAB_2, 0..30));
}

#[test]
#[ignore = "endurance"]
fn every_file_of_1000_uploads_is_accounted_for() {
    if !has_git() {
        return;
    }
    let mut differences = Vec::new();
    for (first_seed, lab) in (0..1000).step_by(125).zip(SHIPPED_LABS.iter().cycle()) {
        differences.extend(grade_class(lab, first_seed..first_seed + 125));
    }
    assert_no_differences(&differences);
}

fn assert_no_differences(differences: &[String]) {
    assert!(differences.is_empty(), "{} students:\n{}", differences.len(), differences.join("\n"));
}

/// Grades a student for each seed, and describes those whose notes are wrong.
fn grade_class(lab: &Lab, seeds: Range<u64>) -> Vec<String> {
    let course = lab.course();
    course.write_term("[teams]");
    let students: Vec<Student> = seeds.map(|seed| Student::submit(&course, lab, seed)).collect();
    course.grade("--term @/term.toml");
    course.update_tables();

    let mut differences = Vec::new();
    let mut refused = 0;
    for student in &students {
        let paragraph = paragraph(&course, &student.name);
        if paragraph.contains("): unreadable") {
            refused += 1;
        } else if let Err(difference) = check_notes(&course, lab, student) {
            differences.push(format!("{}: {difference}\n{paragraph}", student.name));
        }
    }
    assert!(refused < students.len() / 2, "{refused} uploads were refused, which proves little");
    differences
}

// The oracle.

/// In lab 4, a lone `lib.rs` may be graded as this file, with a note on that guess.
const OPTIONAL_NAMESAKE: &str = "kvraft/src/lib.rs";

fn check_notes(course: &Course, lab: &Lab, student: &Student) -> Result<(), String> {
    let saved = course.path(&format!("out/{}/submission", student.name));
    let mut missing = lab.files.to_vec();
    missing.retain(|file| !saved.join(file).exists());
    if listed(course, &student.name, MISSING) != missing {
        return Err(format!("the handout supplies {missing:?}"));
    }

    // No generated file declares a module, so only those at the handout's paths would be compiled.
    let paths = lab.files.iter().chain([&OPTIONAL_NAMESAKE]);
    let graded_texts: Vec<String> =
        paths.filter_map(|file| fs::read_to_string(saved.join(file)).ok()).collect();
    let named = listed(course, &student.name, NOT_GRADED);
    let paragraph = paragraph(course, &student.name);
    let mut justified_names = Vec::new();
    for source in student.sources.iter().filter(|source| !graded_texts.contains(&source.text)) {
        // A note may leave out the name of the upload, or report that upload as a whole.
        let (upload, inner_path) = source.path.split_once('/').unwrap_or((&source.path, ""));
        let is_listed = named.iter().any(|name| name == inner_path || *name == source.path)
            || paragraph.contains(&format!("{upload} is not graded"))
            || paragraph.contains(&format!("is graded, and not {upload}"));
        if !is_listed && !source.may_be_older {
            return Err(format!("{} is neither graded nor listed", source.path));
        }
        justified_names.extend([inner_path, &source.path]);
    }

    match named.iter().find(|name| !justified_names.contains(&name.as_str())) {
        Some(name) => Err(format!("{name} is listed without a reason")),
        None => Ok(()),
    }
}

// The generator.

/// A Rust file that a student has written.
#[derive(Clone)]
struct Source {
    /// Its path in a [`Bundle`], through any archives.
    path: String,
    text: String,
    /// Whether a later upload replaces the one with this file.
    may_be_older: bool,
}

/// Files on their way into an upload, and the sources that they are or contain.
#[derive(Clone, Default)]
struct Bundle {
    files: Files,
    sources: Vec<Source>,
}

impl Bundle {
    fn of_source(path: String, text: String) -> Bundle {
        let files = Files::from([(path.clone(), text.clone().into())]);
        Bundle { files, sources: vec![Source { path, text, may_be_older: false }] }
    }

    /// Adds `other`, unless it would overwrite a file, even where the case of names is ignored.
    fn merge(mut self, other: Bundle) -> Bundle {
        let is_taken = |new: &String| self.files.keys().any(|old| old.eq_ignore_ascii_case(new));
        if !other.files.keys().any(is_taken) {
            self.files.extend(other.files);
            self.sources.extend(other.sources);
        }
        self
    }

    fn in_folder(mut self, folder: &str) -> Bundle {
        for source in &mut self.sources {
            source.path = format!("{folder}/{}", source.path);
        }
        let files = self.files.into_iter().map(|(path, bytes)| (format!("{folder}/{path}"), bytes));
        Bundle { files: files.collect(), sources: self.sources }
    }

    fn in_archive(self, name: &str) -> Bundle {
        let bytes = if name.ends_with(".zip") { zip_of(&self.files) } else { tar_of(&self.files) };
        Bundle { files: Files::from([(name.to_owned(), bytes)]), ..self.in_folder(name) }
    }

    /// Wraps the files in up to two folders or archives, which are named after `stem`.
    fn nested(mut self, stem: &str, random: &mut Random) -> Bundle {
        if self.files.is_empty() {
            return self;
        }
        for _ in 0..random.below(3) {
            self = match random.choose(&["", "", ".zip", ".tar"]) {
                "" => self.in_folder(stem),
                extension => self.in_archive(&format!("{stem}{extension}")),
            };
        }
        self
    }
}

/// A student's files, in two parts that she packs separately.
#[derive(Default)]
struct Work {
    project: Bundle,
    addition: Bundle,
}

/// What a student does with one file of the lab.
#[derive(Clone, Copy)]
enum Handling {
    Keep,
    Omit,
    Misplace,
    SendSeparately,
    AddCopy,
    AddCorrection,
}

fn generate_work(lab: &Lab, random: &mut Random) -> Work {
    use Handling::{AddCopy, AddCorrection, Keep, Misplace, Omit, SendSeparately};
    const WEIGHTED_HANDLINGS: [Handling; 10] = [
        Keep,
        Keep,
        Keep,
        Keep,
        Omit,
        Misplace,
        SendSeparately,
        AddCopy,
        AddCorrection,
        AddCorrection,
    ];

    let Work { mut project, mut addition } = Work::default();
    for path in lab.files {
        let proper = Bundle::of_source(path.to_string(), format!("// {path}"));
        let copy = Bundle::of_source(misplace(path, random), format!("// {path}"));
        let correction = Bundle::of_source(misplace(path, random), format!("// corrected {path}"));
        match random.choose(&WEIGHTED_HANDLINGS) {
            Keep => project = project.merge(proper),
            Omit => {}
            Misplace => project = project.merge(copy),
            SendSeparately => addition = addition.merge(proper),
            AddCopy => project = project.merge(proper).merge(copy),
            AddCorrection => {
                project = project.merge(proper);
                addition = addition.merge(correction);
            }
        }
    }
    Work { project, addition }
}

/// Gives a file another folder, another name, or both.
fn misplace(path: &str, random: &mut Random) -> String {
    let (folder, name) = path.split_at(path.rfind('/').unwrap() + 1);
    let backup = format!("old/{folder}");
    let subfolder = format!("{folder}new/");
    let without_src = folder.replace("src/", "");
    let copied_crate = folder.replace("/src", " copy/src");
    let folder = random.choose(&[
        folder,
        folder,
        "",
        "src/",
        &backup,
        &subfolder,
        &without_src,
        &copied_crate,
    ]);
    let end = random.choose(&[".rs", ".rs", " (1).rs", "-3f2b8c1e.rs", "_v2.rs", ".rs.txt", ".RS"]);
    format!("{folder}{}", name.replace(".rs", end))
}

#[derive(Clone, Copy)]
enum Delivery {
    Folder,
    Archive,
    Moodle,
    Gradescope,
    CanvasFiles,
    CanvasArchiveAndFiles,
    TwoAttempts,
    Team,
    Git,
}

struct Student {
    /// The name of her results, which has the seed.
    name: String,
    /// Their paths begin with the name of an upload.
    sources: Vec<Source>,
}

impl Student {
    fn submit(course: &Course, lab: &Lab, seed: u64) -> Student {
        use Delivery::{
            Archive, CanvasArchiveAndFiles, CanvasFiles, Folder, Git, Gradescope, Moodle, Team,
            TwoAttempts,
        };
        const DELIVERIES: [Delivery; 9] = [
            Folder,
            Archive,
            Moodle,
            Gradescope,
            CanvasFiles,
            CanvasArchiveAndFiles,
            TwoAttempts,
            Team,
            Git,
        ];

        let name = format!("seed_{seed}");
        let random = &mut Random { state: seed };
        let Work { project, addition } = generate_work(lab, random);
        // With a report, no upload is empty.
        let report =
            Bundle { files: Files::from([("report.md".into(), Vec::new())]), sources: Vec::new() };
        let packed = project.clone().merge(report).nested("labs", random);
        let whole = packed.clone().merge(addition.clone().nested("fix", random));

        let uploads = match DELIVERIES[seed as usize % DELIVERIES.len()] {
            Folder => whole.in_folder(&name),
            Archive => whole.in_archive(&format!("{name}.zip")),
            Moodle => whole.in_folder(&format!("{name}_assignsubmission_file")),
            Gradescope => {
                add_to_export(course, "in", &name, seed);
                whole.in_folder(&format!("submission_{seed}"))
            }
            CanvasFiles => canvas_files(&name, lab, &project.merge(addition)),
            CanvasArchiveAndFiles => packed
                .in_archive(&format!("{name}_1_labs.zip"))
                .merge(canvas_files(&name, lab, &addition)),
            TwoAttempts => {
                let mut first = packed.in_archive(&format!("{name}_1_labs.zip"));
                for source in &mut first.sources {
                    source.may_be_older = true;
                }
                first.merge(whole.in_archive(&format!("{name}_2_labs-1.zip")))
            }
            Team => {
                let team = format!("{name} = ['ada{seed}', 'bob{seed}']\n");
                course.write("term.toml", course.read("term.toml") + &team);
                whole
                    .in_folder(&format!("ada{seed}"))
                    .merge(packed.in_folder(&format!("bob{seed}")))
            }
            Git => {
                commit_in_turn(course, &name, [&packed, &whole]);
                return Student { sources: whole.in_folder(&name).sources, name };
            }
        };
        write_files(course, "in", &uploads.files);
        Student { name, sources: uploads.sources }
    }
}

/// Uploads each source on its own, and a report. Of two files with one name, the first is an older
/// attempt, unless the lab has several of that name.
fn canvas_files(student: &str, lab: &Lab, bundle: &Bundle) -> Bundle {
    let names: Vec<&str> =
        bundle.sources.iter().map(|source| source.path.rsplit('/').next().unwrap()).collect();

    let mut uploads = Bundle::default();
    uploads.files.insert(format!("{student}_9_report.pdf"), "%PDF".into());
    for (index, (source, name)) in bundle.sources.iter().zip(&names).enumerate() {
        let namesakes = lab.files.iter().filter(|path| Path::new(path).ends_with(name)).count();
        let mut upload =
            Bundle::of_source(format!("{student}_1{index}_{name}"), source.text.clone());
        upload.sources[0].may_be_older = namesakes <= 1 && names[index + 1..].contains(name);
        uploads = uploads.merge(upload);
    }
    uploads
}

/// Makes a bare repository, as `--collect` would, with a punctual commit for each bundle.
fn commit_in_turn(course: &Course, name: &str, bundles: [&Bundle; 2]) {
    let history = History::new(course, name);
    history.git(1, "rm -r .");
    for (day, bundle) in (10..).zip(bundles) {
        write_files(course, &history.folder, &bundle.files);
        history.git(day, "add --all").git(day, "commit --allow-empty --message=x");
    }

    let folder = course.path(&history.folder);
    fs::rename(folder.join(".git"), folder.with_extension("git")).unwrap();
    fs::remove_dir_all(folder).unwrap();
}
