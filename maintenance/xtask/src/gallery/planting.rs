//! Builds the lab tests in a copy of the workspace that has all bugs of a Raft behind switches.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{Context as _, Result};
use lab::binaries::{OPTIMISED, Selection, Test};

use super::{Bug, Kind, Raft};

/// The test program that interleaves the tasks of the library's rsm as threads would.
const RACES: &str = "races";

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

    let packages: BTreeSet<String> =
        chosen.iter().flat_map(|&number| bugs[number].tests.clone()).collect();
    let mut command = raft.cargo_test(root, &bugs)?;
    if matches!(raft, Raft::Own) && packages.contains("rsm") {
        command.args(["--test", RACES]);
    }
    let selection = Selection::Packages(packages.into_iter().collect());
    let built = selection.build_labs_with(profile, command)?;

    // Beside the lab tests of their package, a sweep would leave the tests of races out.
    let (races, labs): (Vec<_>, Vec<_>) =
        built.binaries.into_iter().partition(|binary| binary.target == RACES);
    let for_sweep = true;
    let mut tests = selection.tests(&labs, None, for_sweep)?;
    if !races.is_empty() {
        let races = selection.tests(&races, None, for_sweep)?;
        tests.extend(races.into_iter().filter(|test| !test.path.ends_with("_on_threads")));
    }
    tests.retain(|test| !measures_limit(test));
    Ok(Some(Planted { bugs, chosen, tests }))
}
