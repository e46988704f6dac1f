//! Decides what files a handout has, from the labs' entries and the layers of `handout.toml`.
//!
//! A *handout* is the learners' copy of this repository. Its list of files begins with the
//! crate and the guides of every lab. Each *layer* whose conditions hold then adds, drops and
//! replaces files, in this order. Finally, the labs that are left out lose their files, and those
//! that are not solved get the stubs that their entries name.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::{Context as _, Result, bail, ensure};
use lab_arguments::labs::{self, Lab};
use serde::Deserialize;

use crate::plan::lies_in;
use crate::settings::{Conditions, SETTINGS};

/// A set of changes to the file list. Layers are applied in order.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Layer {
    /// The conditions under which the layer applies, such as `course 3B`. See [`crate::cuts`].
    when: String,
    /// Files and folders of the repository that the handout has under the same path.
    #[serde(default)]
    keep: Vec<String>,
    /// Files and folders of the handout that are taken out again.
    #[serde(default)]
    drop: Vec<String>,
    /// Maps a path in the handout to the file or directory of the repository that supplies its
    /// content.
    #[serde(default)]
    replace: BTreeMap<String, String>,
    /// Files and folders that learners write. Grading takes these from a submission, and no others.
    #[serde(default)]
    editable: Vec<String>,
}

impl Layer {
    /// The files and folders of the repository that it takes.
    pub(crate) fn sources(&self) -> impl Iterator<Item = &String> {
        self.keep.iter().chain(self.replace.values())
    }
}

/// The files of a handout, without their content.
#[derive(Debug, Default)]
pub(crate) struct FileList {
    /// Maps each path in the handout to its source file in the repository.
    pub(crate) sources: BTreeMap<String, String>,
    /// Files and folders that learners write.
    pub(crate) editable: Vec<String>,
    /// Files of the repository that were replaced, or that only some handouts drop.
    withheld: BTreeSet<String>,
    /// By lab, those of them that have given way to the `stubs` of its entry.
    pub(crate) behind_stubs: BTreeMap<String, Vec<String>>,
}

impl FileList {
    /// Chooses among the `tracked` files of the repository.
    pub(crate) fn new(
        layers: &[Layer],
        tracked: &[String],
        handout: &Conditions<'_>,
    ) -> Result<FileList> {
        let entry = |lab: &Lab| format!("{}: lab {}", labs::FILE, lab.name);
        let mut list = FileList::default();
        for lab in &handout.list.labs {
            list.add_lab(lab, tracked).with_context(|| entry(lab))?;
        }
        for layer in layers {
            if handout.hold(&layer.when).context(SETTINGS)? {
                list.apply(layer, tracked).context(SETTINGS)?;
            }
        }
        for lab in &handout.list.labs {
            list.tailor_lab(lab, tracked, handout).with_context(|| entry(lab))?;
        }
        list.prune_editable();
        Ok(list)
    }

    /// Whether the handout has this file or folder.
    pub(crate) fn contains(&self, wanted: &Path) -> bool {
        self.sources.keys().any(|path| Path::new(path).starts_with(wanted))
    }

    /// Removes the entries of `editable` that are missing from the handout or redundant.
    fn prune_editable(&mut self) {
        // A folder may be empty until learners add a file.
        self.editable.retain(|path| path.ends_with('/') || self.sources.contains_key(path));

        // A folder inside another editable folder would be listed, and graded, twice.
        let all = self.editable.clone();
        self.editable.retain(|path| !all.iter().any(|other| other != path && lies_in(path, other)));
    }

    /// Adds the crates and the guides of a lab.
    fn add_lab(&mut self, lab: &Lab, tracked: &[String]) -> Result<()> {
        for package in lab.packages() {
            ensure!(!package.contains('/'), "its crate must be a folder at the top, not {package}");
            self.keep(package, tracked).context("its crate is missing")?;
        }
        for part in &lab.parts {
            ensure!(tracked.contains(&part.guide), "its guide {} is missing", part.guide);
            self.keep(&part.guide, tracked)?;
        }
        Ok(())
    }

    /// Takes out what the `handout` must not have of a lab, and puts in its stubs.
    fn tailor_lab(
        &mut self,
        lab: &Lab,
        tracked: &[String],
        handout: &Conditions<'_>,
    ) -> Result<()> {
        for package in lab.packages() {
            self.take(&format!("{package}/tests/lab/library"));
        }
        if let Some(stubs) = &lab.stubs {
            let others = handout.list.labs.iter().filter(|other| other.name != lab.name);
            let is_shared = others.flat_map(Lab::packages).any(|other| *other == lab.package);
            ensure!(
                !is_shared,
                "another lab has the crate {} too, but `stubs` needs its own",
                lab.package
            );
            let sources = format!("{}/src", lab.package);
            ensure!(
                !lies_in(stubs, &sources) && !lies_in(&sources, stubs),
                "its stubs need a folder apart from the solution, such as {}/stubs",
                lab.package
            );
            self.take(stubs);
        }

        let is_solved = |part: &&labs::Part| handout.asked.solved.contains(&part.name);
        let solved_parts = lab.parts.iter().filter(is_solved).count();
        if handout.omitted.contains(&lab.name.as_str()) {
            self.omit_lab(lab, handout);
        } else if let Some(stubs) = &lab.stubs
            && solved_parts < lab.parts.len()
        {
            ensure!(
                solved_parts == 0,
                "it can only be solved as a whole, because its parts share one set of stubs"
            );
            self.put_in_stubs(lab, stubs, tracked)?;
        }
        Ok(())
    }

    /// Takes out the crates and the guides of a lab, unless another lab of the handout has them
    /// too.
    fn omit_lab(&mut self, lab: &Lab, handout: &Conditions<'_>) {
        let is_present = |other: &&Lab| !handout.omitted.contains(&other.name.as_str());
        let in_use: Vec<&String> =
            handout.list.labs.iter().filter(is_present).flat_map(places_of).collect();
        for place in places_of(lab).filter(|place| !in_use.contains(place)) {
            self.take(place);
        }
    }

    /// Replaces the sources of a lab with the Rust files in the folder `stubs`. Of the solution,
    /// only what the entry lists as given stays, so a file that somebody forgets is withheld.
    fn put_in_stubs(&mut self, lab: &Lab, stubs: &str, tracked: &[String]) -> Result<()> {
        let folder = format!("{}/src/", lab.package);
        let mut solution = self.take(&folder);
        for name in &lab.given {
            let place = format!("{folder}{name}");
            let given: Vec<_> = solution.extract_if(.., |path, _| lies_in(path, &place)).collect();
            ensure!(!given.is_empty(), "`given` lists {name}, but there is no {place}");
            self.sources.extend(given);
        }
        self.withheld.extend(solution.values().cloned());
        self.behind_stubs.insert(lab.name.clone(), solution.into_values().collect());

        let stubs = stubs.trim_end_matches('/');
        for source in files_in(tracked, stubs).context("its stubs are missing")? {
            if source.ends_with(".rs") {
                self.replace(&source.replacen(&format!("{stubs}/"), &folder, 1), source, tracked)?;
            }
        }
        self.editable.push(folder);
        Ok(())
    }

    /// Adds a file or a folder of the repository under the same path.
    fn keep(&mut self, place: &str, tracked: &[String]) -> Result<()> {
        for path in files_in(tracked, place)? {
            self.sources.insert(path.clone(), path.clone());
        }
        Ok(())
    }

    fn apply(&mut self, layer: &Layer, tracked: &[String]) -> Result<()> {
        for kept in &layer.keep {
            self.keep(kept, tracked)?;
        }
        for unwanted in &layer.drop {
            let removed = self.take(unwanted);
            ensure!(!removed.is_empty(), "there is no {unwanted} to drop");
            // A file that every handout drops does not count as a solution.
            if layer.when != "all" {
                self.withheld.extend(removed.into_values());
            }
        }
        for (destination, origin) in &layer.replace {
            self.replace(destination, origin, tracked)?;
        }
        self.editable.extend(layer.editable.iter().cloned());
        Ok(())
    }

    /// Takes a file or a folder out of the handout. Returns the removed paths with their sources.
    fn take(&mut self, place: &str) -> BTreeMap<String, String> {
        self.editable.retain(|path| !lies_in(path, place));
        self.sources.extract_if(.., |path, _| lies_in(path, place)).collect()
    }

    /// Supplies the handout's file or folder `destination` from `origin` in the repository.
    fn replace(&mut self, destination: &str, origin: &str, tracked: &[String]) -> Result<()> {
        for source in files_in(tracked, origin)? {
            let below_origin = &source[origin.trim_end_matches('/').len()..];
            let path = format!("{}{below_origin}", destination.trim_end_matches('/'));
            if let Some(replaced) = self.sources.insert(path, source.clone()) {
                self.withheld.insert(replaced);
            }
        }
        Ok(())
    }

    /// The sources that are withheld as a whole. They count as solutions, like the lines of a task.
    pub(crate) fn solutions(&self) -> impl Iterator<Item = &String> {
        let is_unused = |source: &&String| !self.sources.values().any(|used| used == *source);
        self.withheld.iter().filter(|source| source.contains("/src/")).filter(is_unused)
    }
}

/// The folders of a lab's crates, and its guides.
fn places_of(lab: &Lab) -> impl Iterator<Item = &String> {
    lab.packages().chain(lab.parts.iter().map(|part| &part.guide))
}

/// The `tracked` files at or below `place`. If there are none, the layer is out of date.
fn files_in<'a>(tracked: &'a [String], place: &str) -> Result<Vec<&'a String>> {
    let files: Vec<_> = tracked.iter().filter(|path| lies_in(path, place)).collect();
    if files.is_empty() {
        bail!("there is no {place}");
    }
    Ok(files)
}
