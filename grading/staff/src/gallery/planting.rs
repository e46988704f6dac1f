//! Plants the gallery's bugs in a copy of the workspace, and builds the lab tests there.
//!
//! All bugs of a Raft go into one copy, each behind a numbered switch that an environment variable
//! turns on. So one build serves the whole gallery.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use handout::IsolatedBuild;
use lab::binaries::{OPTIMISED, Selection, Test, mark_versions};

use super::bugs::{self, Bug, Kind};

/// The switch that hides the steps of our Raft from the checker.
const BLACK_BOX: &str = "black-box";

/// The Raft into which bugs are planted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Raft {
    /// This repository's Raft, with the bugs of `maintenance/gallery/`.
    Own,
    /// The solution of the course track, with the bugs of `maintenance/gallery/course/`.
    Course,
}

impl Raft {
    /// The folder with its bugs.
    fn folder(self) -> &'static str {
        match self {
            Raft::Own => "maintenance/gallery",
            Raft::Course => "maintenance/gallery/course",
        }
    }

    pub fn bugs(self, root: &Path) -> Result<Vec<Bug>> {
        bugs::read(&root.join(self.folder()))
    }

    /// The text files of its workspace with `bugs` behind switches, by their paths.
    pub fn planted_files(self, root: &Path, bugs: &[Bug]) -> Result<BTreeMap<String, String>> {
        let mut files = match self {
            Raft::Own => tracked_files(root)?,
            Raft::Course => solved_handout(root)?,
        };
        let edits = bugs.iter().map(|bug| (bug.id.as_str(), bug.edits.as_slice()));
        handout::plant::plant(&mut files, edits).context(self.folder())?;
        Ok(files)
    }
}

/// The bugs of both Rafts.
pub fn all_bugs(root: &Path) -> Result<Vec<Bug>> {
    Ok([Raft::Own.bugs(root)?, Raft::Course.bugs(root)?].concat())
}

/// The tests, built on a copy of the workspace that has all bugs behind switches.
pub struct Planted {
    /// All bugs, whether selected or not. A bug's position is the number of its switch.
    pub bugs: Vec<Bug>,
    /// The positions of the selected bugs.
    pub chosen: Vec<usize>,
    /// The lab tests of the packages that the selected bugs name.
    pub tests: Vec<Test>,
}

/// Whether the test measures a limit of our Raft: its speed, the longest link, or the cost of a
/// read. Such tests are left out, because a harmless variant may have other limits.
fn measures_limit(test: &Test) -> bool {
    let paths = ["slow_disk::", "distant::", "reads::read_index_writes_nothing"];
    test.package == "kvraft" && paths.iter().any(|path| test.path.starts_with(path))
}

/// Plants the bugs of `maintenance/gallery/` and builds the tests for the selected ones.
pub fn plant_own(root: &Path, wanted: impl Fn(&Bug) -> bool) -> Result<Planted> {
    plant(root, Raft::Own, &wanted)?.context("maintenance/gallery/ has no such bug")
}

/// Plants the bugs of one of the two Rafts, and builds the tests. `None` if no bug is selected
/// there.
pub fn plant(root: &Path, raft: Raft, wanted: &dyn Fn(&Bug) -> bool) -> Result<Option<Planted>> {
    plant_with_profile(OPTIMISED, root, raft, wanted)
}

/// [`plant`] with this cargo profile.
pub fn plant_with_profile(
    profile: &str,
    root: &Path,
    raft: Raft,
    wanted: &dyn Fn(&Bug) -> bool,
) -> Result<Option<Planted>> {
    let bugs = raft.bugs(root)?;
    let is_chosen = |bug: &Bug| bug.kind != Kind::Switch && wanted(bug);
    let chosen: Vec<usize> = (0..bugs.len()).filter(|&number| is_chosen(&bugs[number])).collect();
    if chosen.is_empty() {
        return Ok(None);
    }

    let copy = write_copy(root, raft, &bugs)?;
    let packages: BTreeSet<String> =
        chosen.iter().flat_map(|&number| bugs[number].tests.clone()).collect();
    let selection = Selection::Packages(packages.into_iter().collect());
    let build = IsolatedBuild { root, copy: &copy, target: &root.join("target") };
    let built = selection.build_labs_with(profile, build.cargo("test")?)?;
    let for_sweep = true;
    let mut tests = selection.tests(&built.binaries, None, for_sweep)?;
    tests.retain(|test| !measures_limit(test));
    Ok(Some(Planted { bugs, chosen, tests }))
}

/// Writes the workspace with all bugs to a folder in `target`, and returns that folder.
fn write_copy(root: &Path, raft: Raft, bugs: &[Bug]) -> Result<PathBuf> {
    let name = raft.folder().trim_start_matches("maintenance/").replace('/', "-");
    let copy = root.join("target").join(&name);
    // Unchanged files keep their modification time, so cargo builds only the changed ones.
    handout::write(&raft.planted_files(root, bugs)?, &copy)?;
    // With equal version numbers, cargo would mistake the copy's build for the original's.
    mark_versions(&copy, &name)?;
    Ok(copy)
}

/// The text files of the workspace, by their paths.
fn tracked_files(folder: &Path) -> Result<BTreeMap<String, String>> {
    let names = handout::tracked(folder)?.into_iter();
    let text = |name: &str| String::from_utf8(handout::read_source(folder, name).ok()?).ok();
    Ok(names.filter_map(|name| Some((name.clone(), text(&name)?))).collect())
}

/// The handout of the course track in which all parts are solved.
pub fn solved_plan(root: &Path) -> Result<handout::Plan> {
    let all = handout::names(root, "2-5c,kv3")?;
    let asked = handout::Asked { track: handout::Track::Course, labs: all.clone(), solved: all };
    handout::Plan::new(root, asked)
}

/// The text files of [that handout](solved_plan).
fn solved_handout(root: &Path) -> Result<BTreeMap<String, String>> {
    let plan = solved_plan(root)?;
    let text = |(path, file): (&PathBuf, &handout::File)| {
        Some((path.to_str()?.to_owned(), file.text().to_owned()))
    };
    Ok(plan.files.iter().filter_map(text).collect())
}

/// The position of the switch that hides the steps of our Raft from the checker.
pub fn black_box(bugs: &[Bug]) -> Result<usize> {
    let position = bugs.iter().position(|bug| bug.id == BLACK_BOX);
    position.with_context(|| format!("maintenance/gallery/ has no {BLACK_BOX}"))
}

#[cfg(test)]
mod tests {
    use lab::binaries::workspace;

    use super::*;

    /// A change of the sources may remove or repeat a text that a bug replaces. `make gallery`
    /// would find this only after an hour.
    #[test]
    fn all_bugs_fit_the_sources() {
        let root = workspace().unwrap();
        for raft in [Raft::Own, Raft::Course] {
            let planted = raft.planted_files(&root, &raft.bugs(&root).unwrap());
            planted.unwrap_or_else(|problem| panic!("{problem:#}"));
        }
    }
}
