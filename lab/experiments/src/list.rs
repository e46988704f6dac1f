//! Reads the definitions of the experiments from `lab/experiments/*.bugs`.
//!
//! ```text
//! experiment NAME
//!     design: the mistake, in a few words
//!     chapter: docs/how-it-works/2-raft.md
//!     test: PACKAGE TEST
//!     fails with: a phrase for the cause & one for the harm
//!     file: raft/src/raft.rs
//!     - the correct code
//!     + the wrong code
//! ```
//!
//! The wrong code is compiled in behind a *switch*, which turns it on at run time. A scripted test
//! of the same name, the *scene*, then provokes the failure and tells its *story*. "Add an
//! experiment" in maintenance/book.md has the details, and [`edits`] describes the syntax.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result, bail, ensure};
use handout::edits::{self, Edit, Entry};

/// Relative to the repository.
const FOLDER: &str = "lab/experiments";

const PROPERTIES: [&str; 5] = ["design", "chapter", "test", "seed", "fails with"];

/// A wrong design, and the runs that show what is wrong with it.
#[derive(Debug)]
pub struct Experiment {
    pub name: String,
    /// The mistake, in a few words.
    pub design: String,
    /// The page that explains the failure, relative to the repository.
    pub chapter: String,
    pub lab_test: LabTest,
    /// Phrases that the story of the scene must all contain. The page marks the step with the
    /// first one as the cause, so that step must not occur with the correct code.
    pub fails_with: Vec<String>,
    /// The edits behind the experiment's switch.
    pub edits: Vec<Edit>,
    /// Edits of declarations, such as a new function, which cannot be put behind a switch. They
    /// are always in force, so they must not change what the code does.
    pub support: Vec<Edit>,
}

/// A lab test that must pass with the correct code, and fail with the change.
#[derive(Debug)]
pub struct LabTest {
    pub package: String,
    pub name: String,
    pub seed: u64,
}

/// All experiments, in the order of their chapters.
pub fn read(root: &Path) -> Result<Vec<Experiment>> {
    let entries = fs::read_dir(root.join(FOLDER)).context(FOLDER)?;
    let mut paths = entries.map(|entry| Ok(entry?.path())).collect::<Result<Vec<_>>>()?;
    paths.retain(|path| path.extension().is_some_and(|extension| extension == "bugs"));
    paths.sort();

    let mut all: Vec<Experiment> = Vec::new();
    for path in paths {
        let place = || path.display().to_string();
        let text = fs::read_to_string(&path).with_context(place)?;
        for experiment in parse(&text).with_context(place)? {
            let is_new = all.iter().all(|other| other.name != experiment.name);
            ensure!(is_new, "{}: there are two experiments {}", place(), experiment.name);
            all.push(experiment);
        }
    }

    all.sort_by(|a, b| a.chapter.cmp(&b.chapter));
    Ok(all)
}

/// Parses one file. An entry `support NAME` adds its edits to the experiment just before it.
pub fn parse(text: &str) -> Result<Vec<Experiment>> {
    let mut all: Vec<Experiment> = Vec::new();
    for entry in edits::parse(text, &["experiment", "support"])? {
        let name = entry.text.clone();
        if entry.word == "experiment" {
            all.push(parse_experiment(entry).with_context(|| format!("experiment {name}"))?);
            continue;
        }
        match all.last_mut() {
            Some(experiment) if experiment.name == name => experiment.support.extend(entry.edits),
            _ => bail!("`support {name}` must follow `experiment {name}`"),
        }
    }
    Ok(all)
}

/// Interprets the properties of an entry. All are required except for `seed`, which defaults to 1.
fn parse_experiment(entry: Entry) -> Result<Experiment> {
    let Entry { text: name, properties, edits, .. } = entry;
    for (key, _) in &properties {
        let is_known = PROPERTIES.contains(&key.as_str());
        ensure!(is_known, "there is no property `{key}`; use {}", PROPERTIES.join(", "));
    }
    ensure!(!edits.is_empty(), "it changes nothing");

    let lab_test = parse_lab_test(&properties)?;
    let phrases = value_of(&properties, "fails with")?.split(" & ");
    Ok(Experiment {
        name,
        design: value_of(&properties, "design")?.to_owned(),
        chapter: value_of(&properties, "chapter")?.to_owned(),
        lab_test,
        fails_with: phrases.map(|phrase| phrase.trim().to_owned()).collect(),
        edits,
        support: Vec::new(),
    })
}

fn parse_lab_test(properties: &[(String, String)]) -> Result<LabTest> {
    let test = value_of(properties, "test")?;
    let (package, name) = test.split_once(' ').context("`test:` needs a package and a test")?;
    let seed = value_of(properties, "seed").unwrap_or("1");
    let seed = seed.parse().context("`seed:` needs a number")?;
    Ok(LabTest { package: package.to_owned(), name: name.trim().to_owned(), seed })
}

/// The value of a property. An empty one counts as missing.
fn value_of<'a>(properties: &'a [(String, String)], name: &str) -> Result<&'a str> {
    let found = properties.iter().find(|(key, value)| key == name && !value.is_empty());
    found.map(|(_, value)| value.as_str()).with_context(|| format!("`{name}:` is missing"))
}

#[cfg(test)]
pub mod tests {
    use super::*;

    pub const ENTRY: &str = "experiment a\n design: vote again\n chapter: 2.md\n test: raft t_3a\n \
                             fails with: two leaders & votes twice\n file: f.rs\n - old\n + new\n";

    #[test]
    fn a_mistake_in_an_entry_is_named() {
        let problem = |old, new| format!("{:#}", parse(&ENTRY.replace(old, new)).unwrap_err());
        assert_eq!(problem(" design: vote again\n", ""), "experiment a: `design:` is missing");
        assert!(problem("chapter", "page").contains("there is no property `page`"));
        assert!(problem("raft t_3a", "t_3a").contains("needs a package and a test"));
        assert!(problem("+ new\n", "+ new\nsupport b\n").contains("must follow `experiment b`"));
    }
}
