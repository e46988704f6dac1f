//! Finds the mistakes in a lab's entry, or in its crate, that would otherwise reach the class as a
//! handout that does not build, has nothing to write, or is graded on the wrong files.
//!
//! These checks only read text, so they take no time. `lab handout --check` also builds the lab.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result, bail, ensure};
use lab_arguments::labs::{self, Lab, Labs};

use crate::chosen::modules_of;
use crate::dropped::read_setting;
use crate::plan::{Plan, lies_in};
use crate::sources::{read_source, tracked};

/// What stands before the name in the declaration of an item that other crates can use.
const DECLARATIONS: [&str; 7] = [
    "pub fn ",
    "pub mod ",
    "pub struct ",
    "pub enum ",
    "pub trait ",
    "pub const ",
    "macro_rules! ",
];

impl Plan {
    /// Checks the labs of this handout against their entries in the repository at `root`.
    ///
    /// # Errors
    /// The first mistake, with its lab and its remedy.
    pub fn check_labs(&self, root: &Path) -> Result<()> {
        let list = crate::parts::read_labs(root)?;
        let tracked = tracked(root)?;
        for lab in list.labs.iter().filter(|lab| !self.omitted.contains(&lab.name)) {
            let checker = LabChecker { root, tracked: &tracked, plan: self, list: &list, lab };
            checker.check().with_context(|| format!("{}: lab {}", labs::FILE, lab.name))?;
        }
        Ok(())
    }
}

struct LabChecker<'a> {
    root: &'a Path,
    /// The files of the repository.
    tracked: &'a [String],
    plan: &'a Plan,
    list: &'a Labs,
    lab: &'a Lab,
}

impl LabChecker<'_> {
    fn check(&self) -> Result<()> {
        self.check_parts()?;
        // The other labs are tailored by `handout.toml`, which drops their tests of the libraries.
        if self.lab.stubs.is_some() {
            self.check_membership()?;
            self.check_modules()?;
            self.check_dependencies()?;
        }
        Ok(())
    }

    /// Each part has a test, and a stub unless it is solved.
    fn check_parts(&self) -> Result<()> {
        for part in &self.lab.parts {
            let name = &part.name;
            let folders: Vec<String> =
                part.packages.iter().map(|package| format!("{package}/tests/lab")).collect();
            let signature = format!("{}(", part.filter);
            let mut tests = folders.iter().flat_map(|folder| self.code_in(folder));
            ensure!(
                tests.any(|code| code.contains(&signature)),
                "part {name} has no tests: {}/main.rs or one of its modules needs a test whose \
                 name ends with {}",
                folders[0],
                part.filter
            );

            let mut editable = self.plan.editable.iter().flat_map(|place| self.code_in(place));
            ensure!(
                self.plan.solved.contains(name) || editable.any(|code| part.has_stub_in(code)),
                "part {name} has no stubs: `stubs` must name a folder in which a file has \
                 `todo!(\"{0}: …\")` or a comment `// {0}: …`",
                name.to_uppercase()
            );
        }
        Ok(())
    }

    /// Other labs' handouts can leave out the crate only if it is alone on its line.
    fn check_membership(&self) -> Result<()> {
        let package = &self.lab.package;
        let line = format!("\"{package}\",");
        let manifest = fs::read_to_string(self.root.join("Cargo.toml"))?;
        ensure!(
            manifest.lines().any(|other| other.trim() == line),
            "add `{line}` to the members in Cargo.toml, on a line of its own"
        );

        let name = read_setting(self.root, &format!("{package}/Cargo.toml"), "package", "name")?;
        ensure!(
            name.as_str() == Some(package),
            "the package in the folder {package} has another name: give both the same name"
        );
        Ok(())
    }

    /// The handout has the crate's root and each module that its files declare, and no stub is a
    /// copy of the solution.
    fn check_modules(&self) -> Result<()> {
        let folder = Path::new(&self.lab.package).join("src");
        let remedy = "is neither among the stubs nor listed under `given`";
        let crate_root = folder.join("lib.rs");
        ensure!(self.plan.files.contains_key(&crate_root), "{} {remedy}", crate_root.display());

        for (path, file) in self.plan.files.iter().filter(|(path, _)| path.starts_with(&folder)) {
            // The handout's own text has lost the declarations of missing modules already.
            let source = fs::read_to_string(self.root.join(&file.source)).unwrap_or_default();
            for places in modules_of(path, &source).chunks(2) {
                let exists = places.iter().any(|place| self.plan.files.contains_key(place));
                ensure!(exists, "{} {remedy}", places[0].display());
            }

            let solution = fs::read_to_string(self.root.join(path)).ok();
            ensure!(
                file.source == *path || solution != Some(source),
                "the stub {} is a copy of the solution: take the solution out of it, or delete it \
                 and list the file under `given`",
                file.source.display()
            );
        }
        Ok(())
    }

    /// The crate uses only what this handout has, and what the grader takes from a submission.
    fn check_dependencies(&self) -> Result<()> {
        let path = format!("{}/Cargo.toml", self.lab.package);
        let manifest: toml::Table = fs::read_to_string(self.root.join(&path))?.parse()?;
        let tables = ["dependencies", "dev-dependencies"].map(|key| manifest.get(key));
        let dependencies: toml::Table =
            tables.into_iter().filter_map(|table| table?.as_table()).flatten().map(owned).collect();
        ensure!(
            dependencies.contains_key("tester"),
            "{path} lacks `tester.workspace = true` under [dev-dependencies], which lab tests need"
        );

        let of_workspace = read_setting(self.root, "Cargo.toml", "workspace", "dependencies")?;
        let code = self.code_of_crate()?;
        for (name, own_entry) in &dependencies {
            let own_path = own_entry.get("path").and_then(toml::Value::as_str);
            let shared_path = of_workspace.get(name).and_then(|entry| entry.get("path")?.as_str());
            let Some(folder) = own_path.map(|path| path.trim_start_matches("../")).or(shared_path)
            else {
                continue; // from a registry
            };

            self.check_builds_on(folder)?;
            ensure!(
                self.plan.files.contains_key(&Path::new(folder).join("Cargo.toml")),
                "{path} depends on {name}, which handouts do not contain"
            );
            self.check_names_in(&code, name, folder)?;
        }
        Ok(())
    }

    /// If students write in `folder` for another lab, the entry says that it builds on that one.
    /// Otherwise the grader would test this lab on the other's stubs.
    fn check_builds_on(&self, folder: &str) -> Result<()> {
        let has_folder = |lab: &&Lab| lab.packages().any(|package| package == folder);
        if let Some(other) = self.list.labs.iter().find(has_folder)
            && !self.list.below(self.lab).iter().any(has_folder)
        {
            bail!(
                "{} depends on {folder}, in which students write lab {}: add that lab to \
                 `builds_on`",
                self.lab.package,
                other.name
            );
        }
        Ok(())
    }

    /// Refuses `code` that names an item or a method which the crate `dependency` in `folder` has
    /// in the repository, but not in this handout.
    fn check_names_in(&self, code: &str, dependency: &str, folder: &str) -> Result<()> {
        let sources = format!("{folder}/src");
        let mut declared = BTreeSet::new();
        for path in self.tracked.iter().filter(|path| lies_in(path, &sources)) {
            let text = fs::read_to_string(self.root.join(path)).unwrap_or_default();
            declared.extend(text.lines().filter_map(declared_name).map(str::to_owned));
        }

        let in_paths = names_in_paths(code, &dependency.replace('-', "_"));
        let methods = called_methods(code);
        for name in declared.iter().map(String::as_str) {
            // A method of this name may belong to any type, so the whole handout is searched.
            let place = match (in_paths.contains(name), methods.contains(name)) {
                (true, _) => sources.as_str(),
                (false, true) => "",
                (false, false) => continue,
            };
            let own = &self.lab.package;
            let mut others = self.plan.files.iter().filter(|(path, _)| {
                path.starts_with(place) && !path.starts_with(own) && is_rust(path)
            });
            ensure!(
                others.any(|(_, file)| mentions(file.text(), name)),
                "{own} uses `{name}` of {dependency}, which this handout does not contain. \
                 docs/teaching/own-lab.md says what students have"
            );
        }
        Ok(())
    }

    /// The Rust files in a file or folder of the handout.
    fn code_in(&self, place: &str) -> Vec<&str> {
        let files = self.plan.files.iter();
        let wanted = files.filter(|(path, _)| path.starts_with(place) && is_rust(path));
        wanted.map(|(_, file)| file.text()).collect()
    }

    /// The crate's stubs, given code, tests and solution, without lines of comment.
    fn code_of_crate(&self) -> Result<String> {
        let mut code = self.code_in(&self.lab.package).concat();
        for source in self.plan.behind_stubs.get(&self.lab.name).into_iter().flatten() {
            code += &String::from_utf8_lossy(&read_source(self.root, source)?);
        }
        Ok(code.split_inclusive('\n').filter(|line| !is_comment(line)).collect())
    }
}

fn owned((key, value): (&String, &toml::Value)) -> (String, toml::Value) {
    (key.clone(), value.clone())
}

fn is_rust(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "rs")
}

fn is_comment(line: &str) -> bool {
    line.trim_start().starts_with("//")
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c: char| !c.is_alphanumeric() && c != '_')
}

/// Whether `source` has this word outside of comments and strings.
fn mentions(source: &str, name: &str) -> bool {
    let has_word = |line: &str| line.split('"').step_by(2).flat_map(words).any(|word| word == name);
    source.contains(name)
        && source.lines().any(|line| line.contains(name) && !is_comment(line) && has_word(line))
}

/// The `submit` in `pub fn submit(`.
fn declared_name(line: &str) -> Option<&str> {
    let rest = DECLARATIONS.iter().find_map(|start| line.trim_start().strip_prefix(start))?;
    words(rest).next()
}

/// The names that follow `package::`: the `a` of `package::a`, and all in `package::{a, b::C};`.
fn names_in_paths<'a>(code: &'a str, package: &str) -> BTreeSet<&'a str> {
    let mut names = BTreeSet::new();
    for rest in code.split(&format!("{package}::")).skip(1) {
        match rest.split_once(';') {
            Some((list, _)) if rest.starts_with('{') => names.extend(words(list)),
            _ => names.extend(words(rest).next()),
        }
    }
    names
}

/// The methods that `code` calls, as in `.name(` or `.name::<T>(`, and does not define itself.
fn called_methods(code: &str) -> BTreeSet<&str> {
    let defined: BTreeSet<&str> = code.split("fn ").filter_map(|rest| words(rest).next()).collect();
    let mut methods = BTreeSet::new();
    for rest in code.split('.').skip(1) {
        let name = words(rest).next().unwrap_or_default();
        let after_name = &rest[name.len()..];
        if (after_name.starts_with('(') || after_name.starts_with("::<")) && !defined.contains(name)
        {
            methods.insert(name);
        }
    }
    methods
}
