//! A handout, the learners' copy of the labs, lacks much of this repository. Every module, page,
//! command, test and link that its files mention must nevertheless exist in it.
//!
//! These tests examine a [`Plan`], which is a handout in memory. A test that searches texts also
//! requires a minimum number of hits, so that a broken search cannot pass by finding nothing.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use handout::{Plan, Track, names, root};

use crate::plans::{enclosed, has_path, plan, plans, texts};

/// Every part of every lab, in the syntax of `--labs`.
const ALL_PARTS: &str = "1-kv3";

/// The names in the lines `mod name;`, except for modules with a `#[path]`.
fn declared_modules(source: &str) -> impl Iterator<Item = &str> {
    source
        .lines()
        .zip(source.lines().skip(1))
        .filter(|(previous, _)| !previous.starts_with("#[path"))
        .map(|(_, line)| line.trim_start_matches("pub(crate) ").trim_start_matches("pub "))
        .filter_map(|line| line.strip_circumfix("mod ", ';'))
}

/// Whether the handout has the module `name` that the file `parent` declares.
fn has_module(plan: &Plan, parent: &Path, name: &str) -> bool {
    let is_root = ["lib.rs", "main.rs", "mod.rs"].iter().any(|root| parent.ends_with(root));
    let folder = if is_root { parent.with_file_name("") } else { parent.with_extension("") };
    let files = [format!("{name}.rs"), format!("{name}/mod.rs")];
    files.iter().any(|file| plan.files.contains_key(&folder.join(file)))
}

/// Finds without a build what `make handout-check` would report as a compile error.
#[test]
fn a_handout_has_the_modules_that_it_declares() {
    let solved = Track::ALL.map(|track| (track, plan(track, ALL_PARTS, Some(ALL_PARTS))));
    let mut all = Vec::from_iter(plans());
    all.extend(solved.iter().map(|(track, plan)| (*track, plan)));
    for (track, plan) in all {
        let mut missing = Vec::new();
        let mut checked = 0;
        for (path, source) in texts(plan, "rs") {
            for name in declared_modules(source) {
                if !has_module(plan, path, name) {
                    missing.push(format!("{} declares {name}", path.display()));
                }
                checked += 1;
            }
        }

        assert!(missing.is_empty(), "{}: {missing:#?}", track.name());
        assert!(checked > 200, "only {checked} declarations were found");
    }
}

/// The paths of the form `docs/….md` in any kind of text.
fn mentioned_pages(text: &str) -> impl Iterator<Item = String> {
    text.split("docs/")
        .skip(1)
        .filter_map(|rest| rest.split_once(".md"))
        .filter(|(name, _)| name.chars().all(|c| c.is_ascii_alphanumeric() || "-/".contains(c)))
        .map(|(name, _)| format!("docs/{name}.md"))
}

#[test]
fn a_handout_has_the_pages_that_it_names() {
    for (track, plan) in plans() {
        let mut missing = BTreeSet::new();
        for (path, file) in &plan.files {
            for page in mentioned_pages(file.text()) {
                if !plan.files.contains_key(Path::new(&page)) {
                    missing.insert(format!("{} names {page}", path.display()));
                }
            }
        }
        assert_eq!(missing, BTreeSet::new(), "{}", track.name());
    }
}

/// Whether a text in backticks is a path or a command that the handout lacks. It counts as a path
/// if it begins with a folder of the handout.
fn names_something_missing(plan: &Plan, quoted: &str) -> bool {
    if let Some((folder, _)) = quoted.split_once('/')
        && !folder.is_empty()
        && has_path(plan, folder)
    {
        let is_single_path = !quoted.contains([' ', '*']);
        let learner_may_create_it = plan.is_editable(Path::new(quoted));
        return is_single_path && !has_path(plan, quoted) && !learner_may_create_it;
    }
    if let Some(arguments) = quoted.strip_prefix("make ") {
        let mut goals = arguments.split_whitespace().filter(|word| !word.contains('='));
        return !goals.all(|goal| can_make(plan, goal));
    }
    quoted.starts_with("cargo handout")
}

/// Whether the handout has a rule for this goal, or the tests of the part that it names.
fn can_make(plan: &Plan, goal: &str) -> bool {
    if let Some(part) = goal.strip_prefix("test-") {
        let Ok(parts) = names(&root().unwrap(), part) else { return false };
        let signature = format!("_{}()", parts[0]);
        return texts(plan, "rs").any(|(_, source)| source.contains(&signature));
    }
    let rules = plan.files[Path::new("lab/commands.mk")].text().lines();
    let mut targets = rules.filter_map(|line| line.split_once(": ;"));
    targets.any(|(names, _)| names.split(' ').any(|name| name == goal))
}

#[test]
fn documents_name_no_command_and_no_file_that_the_handout_lacks() {
    for (track, plan) in plans() {
        let mut missing = BTreeSet::new();
        for (path, page) in texts(plan, "md") {
            let after_prompts = page.lines().filter_map(|line| line.strip_prefix("$ "));
            for quoted in enclosed(page, '`', '`').chain(after_prompts) {
                if names_something_missing(plan, quoted) {
                    missing.insert((path, quoted));
                }
            }
        }
        assert_eq!(missing, BTreeSet::new(), "{}", track.name());
    }
}

/// The ways in which a guide names a test.
enum TestName<'a> {
    /// A name that ends with a part of the labs, such as `basic_4b`.
    Full(&'a str),
    /// `basic_…`
    Prefix(&'a str),
    /// `…_4b`
    Suffix(&'a str),
}

impl<'a> TestName<'a> {
    /// Returns `None` if the text does not look like the name of a test.
    fn parse(text: &'a str, parts: &[String]) -> Option<TestName<'a>> {
        if text.contains([' ', '\n', '(']) {
            return None;
        }
        if let Some(prefix) = text.strip_suffix("_…") {
            return Some(TestName::Prefix(prefix));
        }
        if let Some(suffix) = text.strip_prefix("…_") {
            return Some(TestName::Suffix(suffix));
        }
        let ends_with_part = parts.iter().any(|part| text.ends_with(&format!("_{part}")));
        ends_with_part.then_some(TestName::Full(text))
    }

    fn is_among(&self, words: &BTreeSet<&str>) -> bool {
        match *self {
            TestName::Full(name) => words.contains(name),
            TestName::Prefix(prefix) => words.iter().any(|word| word.starts_with(prefix)),
            TestName::Suffix(suffix) => words.iter().any(|word| word.ends_with(suffix)),
        }
    }
}

/// All words in the files below any folder `tests`, which include the names of the tests.
fn words_in_tests(plan: &Plan) -> BTreeSet<&str> {
    let sources = plan.files.iter().filter(|(path, _)| path.iter().any(|name| name == "tests"));
    sources.flat_map(|(_, file)| file.text().split([' ', '(', ':', ',', '\n'])).collect()
}

#[test]
fn the_tests_that_the_guides_name_exist() {
    let plan = plan(Track::Course, ALL_PARTS, None);
    let words = words_in_tests(&plan);
    let parts = names(&root().unwrap(), ALL_PARTS).unwrap();

    let mut checked = 0;
    for (path, guide) in plan.files.iter().filter(|(path, _)| path.starts_with("docs/labs")) {
        for text in guide.text().split('`') {
            let Some(name) = TestName::parse(text, &parts) else { continue };
            assert!(name.is_among(&words), "{}: there is no test {text}", path.display());
            checked += 1;
        }
    }
    assert!(checked > 50, "only {checked} names of tests were found in the guides");
}

/// The leak check of `lab handout --check` looks for the solutions' lines. This test makes sure
/// that there is a book for it to look at, and that the book gives no answer away.
#[test]
fn a_handout_has_the_book_with_its_predictions_folded() {
    for (track, plan) in plans() {
        let raft = plan.files[Path::new("docs/how-it-works/2-raft.md")].text();
        assert!(raft.contains("(../pictures/figure-8/") && raft.contains("\nWrong design: "));

        let mut predictions = 0;
        let book = plan.files.iter().filter(|(path, _)| path.starts_with("docs/how-it-works"));
        for (path, file) in book {
            let place = format!("{}: {}", track.name(), path.display());
            for unwanted in ["<!--", "solutions/", "lab experiment", "this change:"] {
                assert!(!file.text().contains(unwanted), "{place} has {unwanted}");
            }
            for prediction in file.text().split("**Predict").skip(1) {
                assert_answer_is_folded(prediction, &place);
                predictions += 1;
            }
        }
        assert!(predictions > 10, "only {predictions} predictions were found");
    }
}

/// The book asks its reader to predict how a wrong design fails. The answer, which has the line
/// "The harm", must be hidden in a `<details>` element.
fn assert_answer_is_folded(prediction: &str, place: &str) {
    let (before, _) = prediction.split_once("The harm").unwrap();
    let is_folded = before.contains("<details>") && !before.contains("</details>");
    assert!(is_folded, "{place}: the answer is open:{before}");
}

/// The targets of a page's Markdown links, except for those on the web.
fn local_links(page: &str) -> impl Iterator<Item = &str> {
    let links = page.split("](").skip(1).filter_map(|rest| rest.split(')').next());
    links.filter(|link| !link.contains("://"))
}

/// The path from the root to which `address` leads on `page`. An empty one means the page itself.
fn resolve(page: &Path, address: &str) -> PathBuf {
    let mut target = if address.is_empty() { page } else { page.parent().unwrap() }.to_owned();
    for step in address.split('/') {
        match step {
            "" | "." => {}
            ".." => assert!(target.pop(), "{}: {address} leads outside", page.display()),
            _ => target.push(step),
        }
    }
    target
}

/// Whether a link on `page` leads to a file, a folder or a heading of the handout.
fn has_link_target(plan: &Plan, page: &Path, link: &str) -> bool {
    let (address, anchor) = link.split_once('#').unwrap_or((link, ""));
    let target = resolve(page, address);
    if anchor.is_empty() {
        // Paths are sorted, so the files of a folder directly follow the folder's own path.
        let first_below = plan.files.range(target.clone()..).next();
        return first_below.is_some_and(|(file, _)| file.starts_with(&target));
    }

    // An anchor differs from its heading in case and punctuation, so both are ignored.
    let Some(file) = plan.files.get(&target) else { return false };
    let letters = |text: &str| text.to_lowercase().replace(|c: char| !c.is_alphanumeric(), "");
    file.text().lines().any(|line| line.starts_with('#') && letters(line) == letters(anchor))
}

/// `scripts/book.py` checks the links of the repository. A handout has other files and headings.
#[test]
fn the_links_of_a_handout_lead_to_its_files_and_headings() {
    for (track, plan) in plans() {
        let mut dead = Vec::new();
        let mut checked = 0;
        for (path, page) in texts(plan, "md") {
            for link in local_links(page) {
                if !has_link_target(plan, path, link) {
                    dead.push(format!("{}: {link}", path.display()));
                }
                checked += 1;
            }
        }

        assert!(dead.is_empty(), "{}: dead links: {dead:#?}", track.name());
        assert!(checked > 100, "only {checked} links were found");
    }
}
