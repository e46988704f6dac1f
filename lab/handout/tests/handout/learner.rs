//! A handout as a learner gets it, and the corrections that `--update` merges into it later.
//!
//! A *handout* is a git repository with the labs, from which the rules in `lab/handout/data/*.cuts`
//! have removed the solutions. Most of these tests run the real program and the real git.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use handout::{Asked, Plan, Track};

use crate::git;
use crate::project::{Project, handout_in};

/// Git's options for a commit that is not the generator's.
const LEARNER: [&str; 4] = ["-c", "user.name=a", "-c", "user.email=a@localhost"];

/// The git repository of a handout. It stays on disk after a failed test, for inspection.
struct Repository {
    folder: PathBuf,
    /// The project from which it is made and updated.
    project: PathBuf,
}

impl Repository {
    /// Chooses a folder that does not exist yet.
    fn new(name: &str, project: PathBuf) -> Repository {
        let folder = rig::temporary_folder().join(name);
        let _ = fs::remove_dir_all(&folder);
        Repository { folder, project }
    }

    /// The program `handout`, with this folder as the value of `--out` or `--update`.
    fn handout(&self, mode: &str, options: &[&str]) -> Command {
        let mut handout = handout_in(&self.project);
        handout.args(options).arg(mode).arg(&self.folder);
        handout
    }

    fn generate(&self, options: &[&str]) {
        run(&mut self.handout("--out", options));
    }

    fn update(&self, options: &[&str]) -> String {
        run(&mut self.handout("--update", options))
    }

    /// Runs git, which must succeed. Returns all its output, including warnings.
    fn git(&self, arguments: &[&str]) -> String {
        let output = git::isolated("git").args(arguments).current_dir(&self.folder).output();
        let output = output.unwrap();
        assert!(output.status.success(), "git {arguments:?}: {output:?}");
        String::from_utf8_lossy_owned([output.stdout, output.stderr].concat())
    }

    fn commit_all(&self, options: &[&str]) {
        self.git(&["add", "--all"]);
        self.git(&[&LEARNER[..], &["commit", "--quiet", "--message=x"], options].concat());
    }

    /// Runs the `git … >correction.patch` that an update has suggested, and returns the patch.
    fn suggested_patch(&self, update_output: &str) -> String {
        let (_, command) = update_output.split_once("run: git ").unwrap();
        let arguments: Vec<&str> =
            command.split(' ').take_while(|word| !word.starts_with('>')).collect();
        self.git(&arguments)
    }

    fn has(&self, file: &str) -> bool {
        self.folder.join(file).exists()
    }

    fn read(&self, file: &str) -> String {
        fs::read_to_string(self.folder.join(file)).unwrap()
    }

    fn write(&self, file: &str, text: &str) {
        fs::write(self.folder.join(file), text).unwrap();
    }

    fn remove(self) {
        fs::remove_dir_all(self.folder).unwrap();
    }
}

/// Runs a command that must succeed, and returns its stdout.
fn run(command: &mut Command) -> String {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{command:?}: {output:?}");
    String::from_utf8_lossy_owned(output.stdout)
}

/// Fails if the sources have changed so that a rule in `lab/handout/data/*.cuts` no longer applies.
#[test]
fn the_lists_fit_the_sources() {
    let root = handout::root().unwrap();
    let labs = handout::names(&root, "1-5c,kv3").unwrap();
    for track in Track::ALL {
        for solved in [Vec::new(), labs.clone()] {
            let plan = Plan::new(&root, Asked { track, labs: labs.clone(), solved });
            plan.unwrap_or_else(|error| panic!("{error:#}"));
        }
    }
}

/// solutions/README.md invites readers to edit the model solutions. That may break the rules which
/// quote them, but must not keep the reader from testing the edit.
#[test]
fn an_edited_model_solution_can_be_tested() {
    let project = Project::copy_of_ours();
    project.write("solutions/raft/src/raft.rs", "// mine\n");

    let files = handout::solutions::in_handout(&project.root()).unwrap();
    assert_eq!(files[Path::new("raft/src/raft.rs")].text(), "// mine\n");

    // A handout for learners does need those rules, so it is refused.
    let asked = Asked { track: Track::Course, labs: vec!["3a".into()], solved: Vec::new() };
    assert!(
        Plan::new(&project.root(), asked).unwrap_err().to_string().contains("no longer matches")
    );
}

const TEST: &str = "raft/tests/lab/main.rs";
const CHAPTER: &str = "docs/exactly-once.md";
const NEW_PAGE: &str = "docs/errata.md";

/// Changes a test, as the staff do in the middle of a term.
fn correct_the_test(project: &Project) {
    project.edit(TEST, "basic_3a", "corrected_3a");
}

/// A correction in the middle of a term changes nothing that the learner has written.
#[test]
fn a_handout_takes_corrections() {
    if git::is_missing() {
        return;
    }
    let project = Project::small();
    project.add("docs/old.png", "\0");
    let repo = Repository::new("corrected", project.root());
    let options = ["--labs", "3", "--solved", "2"];
    repo.generate(&options);
    assert!(repo.has("docs/old.png"));

    // The learner writes some code, and the staff add a file.
    repo.write("raft/src/lib.rs", "// mine");
    repo.write("syllabus.md", "ours");
    repo.commit_all(&[]);

    // The next release has another test, one file less and one file more.
    correct_the_test(&project);
    fs::remove_file(project.root().join("docs/old.png")).unwrap();
    project.add(NEW_PAGE, "# Errata\n");

    // The update corrects our files, and keeps everybody else's, whatever the settings of git.
    repo.write(".git/config", &(repo.read(".git/config") + git::AWKWARD_SETTINGS));
    let printed = repo.update(&[]);
    assert!(repo.read(TEST).contains("corrected_3a"));
    assert_eq!(repo.read("raft/src/lib.rs"), "// mine");
    assert_eq!(repo.read("syllabus.md"), "ours");
    assert!(!repo.has("docs/old.png") && repo.has(NEW_PAGE));
    assert!(repo.has("Makefile"));
    assert_eq!(repo.git(&["status", "--porcelain"]), "");

    // The patch for learners without a clone applies, although a file in it is binary.
    repo.write(".git/correction.patch", &repo.suggested_patch(&printed));
    repo.git(&["apply", "--check", "--reverse", ".git/correction.patch"]);

    // A second update changes nothing, and one for other parts is refused.
    let again = repo.update(&options);
    assert!(again.contains("up to date"), "{again}");
    for other in [["--labs", "2"], ["--solved", "2-3a"], ["--track", "rules"]] {
        let output = repo.handout("--update", &other).output().unwrap();
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(error.contains("leave out --track, --labs and --solved"), "{other:?}: {output:?}");
    }
    repo.remove();
}

/// Withholds a chapter, adds a page and edits the README, all in the handout's own commit.
fn amend(repo: &Repository) {
    fs::remove_file(repo.folder.join(CHAPTER)).unwrap();
    repo.write("COURSE.md", "ours");
    repo.write("README.md", "See COURSE.md.");
    repo.commit_all(&["--amend"]);
}

#[track_caller]
fn assert_amended_and_corrected(repo: &Repository) {
    assert_eq!([repo.read("COURSE.md"), repo.read("README.md")], ["ours", "See COURSE.md."]);
    assert_eq!(repo.git(&["log", "--full-history", "--", CHAPTER]), "");
    assert!(repo.read(TEST).contains("corrected_3a"));
    assert_eq!(repo.git(&["status", "--porcelain"]), "");
}

#[test]
fn amendments_survive_a_correction() {
    if git::is_missing() {
        return;
    }
    let project = Project::small();
    project.add(CHAPTER, "# Exactly once\n");
    let repo = Repository::new("amended", project.root());
    repo.generate(&["--labs", "3", "--solved", "2"]);

    // An amendment alone is no reason for a commit, even if git has forgotten the original.
    amend(&repo);
    repo.git(&["reflog", "expire", "--expire=now", "--all"]);
    assert!(repo.update(&[]).contains("up to date"));

    // The next release also changes the README and the chapter.
    correct_the_test(&project);
    project.write("README.md", "Begin here.\n");
    project.write(CHAPTER, "# At most once\n");

    let printed = repo.update(&[]);
    assert_amended_and_corrected(&repo);
    assert!(printed.contains("README.md stays as you have amended it"), "{printed}");
    assert!(!printed.contains(CHAPTER) && !printed.contains("COURSE.md"), "{printed}");

    // The next update starts from a commit that nobody has amended.
    assert!(repo.update(&[]).contains("up to date"));
    repo.remove();
}

#[test]
fn an_amended_file_takes_a_correction_of_its_other_lines() {
    const GUIDE: &str = "docs/labs/raft.md";
    if git::is_missing() {
        return;
    }
    let project = Project::small();
    project.add(CHAPTER, "# Exactly once\n");
    project.write(GUIDE, "Wrong.\n\nUnchanged.\n");
    let repo = Repository::new("amended-guide", project.root());
    repo.generate(&["--labs", "3", "--solved", "2"]);
    repo.write(GUIDE, "Wrong.\n\nUnchanged.\nOurs.\n");
    amend(&repo);

    correct_the_test(&project);
    project.edit(GUIDE, "Wrong", "Right");
    project.add(NEW_PAGE, "# Errata\n");

    let printed = repo.update(&[]);
    assert_amended_and_corrected(&repo);
    assert!(printed.contains(&format!("{NEW_PAGE} is new. Check whether")), "{printed}");
    assert_eq!(repo.read(GUIDE), "Right.\n\nUnchanged.\nOurs.\n");
    assert!(repo.update(&[]).contains("up to date"));
    repo.remove();
}

#[test]
fn the_release_of_a_handout_changes_only_with_its_code() {
    let project = Project::copy_of_ours();
    let release_after_edit = |name: &str| {
        let text = fs::read_to_string(project.root().join(name)).unwrap_or_default();
        project.write(name, &(text + "\n"));
        handout::release(&project.root()).unwrap()
    };

    let mut before = handout::release(&handout::root().unwrap()).unwrap();
    for name in [
        "docs/how-it-works/8-exactly-once.md",
        "grading/raft.toml",
        "cluster/kvd/src/main.rs",
        "inbox/ada/raft.rs",
    ] {
        assert_eq!(release_after_edit(name), before, "{name}");
    }
    for name in [
        "raft/tests/lab/election_3a.rs",
        "solutions/rsm/src/reader.rs",
        "solutions/kvraft/src/versioned/clerk.rs",
        "solutions/shardkv/src/group.rs",
        "labrt/src/lib.rs",
        "lab/handout/data/raft.cuts",
    ] {
        let after = release_after_edit(name);
        assert_ne!(after, before, "{name}");
        before = after;
    }
}

/// Learners may edit the given Raft and the stubs, and both can have mistakes of ours.
#[test]
fn a_correction_reaches_the_learners_files_and_keeps_their_edits() {
    const UNTOUCHED: &str = "raft/src/lib.rs";
    const EDITED: &str = "rsm/src/lib.rs";
    const REWRITTEN: &str = "rsm/src/reader.rs";
    const DELETED: &str = "rsm/src/pending.rs";
    if git::is_missing() {
        return;
    }
    let project = Project::small();
    project.add(REWRITTEN, "// 4: read\n");
    project.add(DELETED, "// 4: wait\n");
    let raft = project.read(UNTOUCHED);
    let rsm = project.read(EDITED);

    // In the release that is handed out, each file begins with a mistake.
    let files = [UNTOUCHED, EDITED, REWRITTEN, DELETED];
    for file in files {
        project.write(file, &format!("// wrong\n{}", project.read(file)));
    }
    let repo = Repository::new("corrected-given-code", project.root());
    repo.generate(&["--labs", "4", "--solved", "2-3"]);
    for file in files {
        project.edit(file, "// wrong\n", "");
    }

    // Work that is not committed stops the update.
    let edited = repo.read(EDITED) + "// mine\n";
    repo.write(EDITED, &edited);
    assert!(!repo.handout("--update", &[]).output().unwrap().status.success());
    assert_eq!(repo.read(EDITED), edited);

    repo.write(REWRITTEN, "// mine\n");
    fs::remove_file(repo.folder.join(DELETED)).unwrap();
    repo.commit_all(&[]);
    let printed = repo.update(&[]);

    assert_eq!(repo.read(UNTOUCHED), raft);
    assert_eq!(repo.read(EDITED), rsm + "// mine\n");
    assert_eq!(repo.read(REWRITTEN), "// mine\n");
    assert!(!repo.has(DELETED));
    assert!(printed.contains(&format!("{REWRITTEN} stays as it is")), "{printed}");
    assert_eq!(repo.git(&["status", "--porcelain"]), "");

    // An option that is left out keeps its original value.
    assert!(repo.update(&["--labs", "4"]).contains("up to date"));
    repo.remove();
}

/// Without these records, an update could reveal a solution or undo an amendment.
#[test]
fn a_handout_from_before_release_0_3_is_refused() {
    if git::is_missing() {
        return;
    }
    let project = Project::small();
    for record in [handout::ORIGIN, handout::CHECKSUMS] {
        let repo = Repository::new("without-record", project.root());
        repo.generate(&["--labs", "4", "--solved", "2-3"]);
        repo.git(&["rm", "--quiet", record]);
        repo.commit_all(&["--amend"]);
        let before = repo.git(&["rev-parse", "HEAD"]);

        let output = repo.handout("--update", &[]).output().unwrap();
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success(), "{output:?}");
        assert!(error.contains(record) && error.contains("older than release 0.3.0"), "{error}");
        assert_eq!(repo.git(&["rev-parse", "HEAD"]), before);
        repo.remove();
    }
}

/// Learners may have written their makefile in a clone that the staff cannot see, and a change to
/// it would then stop their `git pull`.
#[test]
fn a_correction_neither_adds_nor_removes_a_makefile() {
    if git::is_missing() {
        return;
    }
    let project = Project::small();
    let repo = Repository::new("with-renamed-makefile", project.root());
    repo.generate(&["--labs", "2"]);
    repo.git(&["mv", "Makefile", "GNUmakefile"]);
    repo.commit_all(&["--amend"]);

    correct_the_test(&project);
    repo.update(&[]);
    assert!(repo.read(TEST).contains("corrected_3a"));
    assert!(repo.has("GNUmakefile") && !repo.has("Makefile"));
    assert!(repo.update(&[]).contains("up to date"));
    repo.remove();
}

/// An update can add the optional lab `kv3`. It must then declare that lab's module in
/// `kvraft/src/lib.rs`, without losing what the learner has written in that file.
#[test]
fn a_correction_adds_the_classic_lab() {
    if git::is_missing() {
        return;
    }
    let repo = Repository::new("with-classic-lab", handout::root().unwrap());

    // Hand out lab 4, and let the learner change the crate's root.
    repo.generate(&["--labs", "4", "--solved", "2-3"]);
    let mine = format!("// mine\n{}", repo.read("kvraft/src/lib.rs"));
    repo.write("kvraft/src/lib.rs", &mine);
    repo.commit_all(&[]);

    repo.update(&["--labs", "kv3"]);

    // The crate's root has both changes.
    let crate_root = repo.read("kvraft/src/lib.rs");
    assert!(crate_root.starts_with("// mine\n"), "{crate_root}");
    assert_eq!(crate_root.matches("\npub mod append;\n").count(), 1, "{crate_root}");

    // The new lab comes with its stubs, its tests and its rows in the README.
    assert!(repo.read("kvraft/src/append/machine.rs").contains("todo!(\"KV3A: "));
    assert!(repo.read("kvraft/tests/lab/main.rs").contains("mod append;"));
    assert!(repo.read("README.md").contains("`cargo lab test kv3b`"));
    assert!(repo.update(&[]).contains("up to date"));
    assert!(repo.update(&["--labs", "4,kv3", "--solved", "2-3"]).contains("up to date"));
    repo.remove();
}

/// A handout of release 0.3.0 may have more labs than its options ask for, if it is the update of
/// one that came with all labs.
#[test]
fn a_correction_keeps_the_labs_that_a_handout_came_with() {
    if git::is_missing() {
        return;
    }
    let project = Project::small();
    let repo = Repository::new("with-all-labs", project.root());
    repo.generate(&["--labs", "3,5,kv3"]);
    repo.write(handout::ORIGIN, "track = 'course'\nlabs = ['3a', '3b']\nsolved = []\nrelease = ''");
    repo.commit_all(&["--amend"]);

    repo.update(&["--labs", "3"]);
    for name in ["shardkv", "classic"] {
        assert!(repo.has(&format!("{name}/Cargo.toml")), "{name} was removed");
    }
    repo.remove();
}

/// `git diff` should show only what learners have written, so cargo must find nothing to remove
/// from `Cargo.lock`.
#[test]
fn the_first_build_changes_no_file() {
    if git::is_missing() {
        return;
    }
    let repo = Repository::new("handout", handout::root().unwrap());
    repo.generate(&[]);

    // As a build does, this writes a `Cargo.lock` that fits.
    let mut cargo = Command::new(env!("CARGO"));
    run(cargo.args(["update", "--workspace", "--offline"]).current_dir(&repo.folder));
    assert_eq!(repo.git(&["status", "--short"]), "");
    repo.remove();
}

#[test]
fn a_handout_limits_the_memory_of_a_run() {
    for (_, plan) in crate::plans::plans() {
        let config = plan.files[Path::new(".cargo/config.toml")].text();
        assert!(config.contains("\nLAB_MEMORY_MB = \"1024\"\n"), "{config}");
    }
}

/// An editor passes cargo a runner of its own, and cargo refuses a second one.
#[test]
fn the_settings_for_editors_are_those_for_a_debugger_without_its_runner() {
    let plan = crate::plans::plan(Track::Course, "3", None);
    let settings = |path: &str| plan.files[Path::new(path)].text().parse::<toml::Table>().unwrap();

    let mut for_debugger = settings(".cargo/debug.toml");
    assert!(for_debugger.remove("target").is_some());
    assert_eq!(settings(".cargo/editor.toml"), for_debugger);
}
