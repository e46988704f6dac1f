//! The edition of the book that goes into a *handout*, the students' copy of the labs.
//!
//! It is made from the same pages as the full one, by leaving out:
//!
//! - the text from a line `<!-- solution -->` to a line `<!-- /solution -->`, except for what it
//!   has between the lines `<!-- instead` and `-->`, which the full edition does not show;
//! - the change that an experiment makes to the solutions, but not its report;
//! - each *aside*, a sentence in parentheses, that names a command or a file that the handout
//!   lacks.
//!
//! No other sentence is left out automatically, because the next one might refer to it. It only
//! loses its dead links. An excerpt from the solutions that is not marked as such is an error, and
//! so is a sentence with a command that the handout lacks.

use std::path::{Component, Path, PathBuf};

use anyhow::{Result, bail, ensure};

const CHAPTERS: &str = "docs/how-it-works/";
const GLOSSARY: &str = "docs/reference/glossary.md";

/// The sources that hold solutions and that the book quotes. `kvapi` has two functions of lab 2.
const SOLUTIONS: [&str; 2] = ["solutions/", "kvapi/"];

/// Commands that the book names, and that not every handout has.
const UNAVAILABLE_COMMANDS: [&str; 4] =
    ["make experiment", "make explore", "make torture", "--bin porcupine"];

/// The width to which a shortened paragraph is wrapped again.
const LINE_WIDTH: usize = 100;

/// Follows the title of each chapter.
const NOTE: &str = "\
> This edition leaves out the code of the solutions. An *experiment* is a run of our *model
> solution* with one deliberate mistake, and *the library* is our version for real servers. Neither
> is in your handout, where `cargo lab` runs your own code and needs the lab to be solved.";

/// Whether the file is a page of the book that needs [`without_solutions`].
pub(crate) fn is_page(path: &str) -> bool {
    path == GLOSSARY || (path.starts_with(CHAPTERS) && path.ends_with(".md"))
}

/// The page at `path` as a handout has it. `has` says whether the handout has a file or a folder.
pub(crate) fn without_solutions(
    path: &str,
    page: &str,
    has: impl Fn(&Path) -> bool,
) -> Result<String> {
    let folder = Path::new(path).parent().unwrap_or(Path::new(""));
    let is_dead_link = |address: &str| {
        let file = address.split('#').next().unwrap_or_default();
        !file.is_empty() && !file.contains("://") && !has(&resolve(folder, file))
    };

    let mut kept: Vec<String> = Vec::new();
    for block in blocks(&remove_marked_solutions(page)?) {
        let text = adapt_block(&block, &is_dead_link)?;
        if !text.is_empty() {
            kept.push(text);
        }
    }

    if path != GLOSSARY {
        let after_title = kept.len().min(1);
        kept.insert(after_title, NOTE.to_owned());
    }
    Ok(kept.join("\n\n") + "\n")
}

/// The students' version of one of the [`blocks`] of a page. It is empty if nothing remains.
fn adapt_block(block: &str, is_dead_link: &impl Fn(&str) -> bool) -> Result<String> {
    if block.starts_with("```console\n$ make experiment") {
        Ok(experiment_report(block))
    } else if block.starts_with("```") {
        Ok(adapt_code(block))
    } else if block.starts_with('|') {
        Ok(adapt_table(block, is_dead_link))
    } else if let Some(list) = block.strip_prefix("- ") {
        adapt_list(list, is_dead_link)
    } else {
        adapt_prose(block, "", is_dead_link)
    }
}

fn has_unavailable_command(text: &str) -> bool {
    UNAVAILABLE_COMMANDS.iter().any(|command| text.contains(command))
}

/// Removes the marked solutions, and all other HTML comments.
fn remove_marked_solutions(page: &str) -> Result<String> {
    let mut text = String::new();
    let mut solution_start = None;
    let mut lines = (1..).zip(page.lines());
    while let Some((number, line)) = lines.next() {
        match (line, solution_start) {
            ("<!-- solution -->", None) => solution_start = Some(number),
            ("<!-- /solution -->", Some(_)) => solution_start = None,
            ("<!-- instead", Some(_)) => {
                let instead = lines.by_ref().take_while(|(_, line)| *line != "-->");
                text.extend(instead.map(|(_, line)| format!("{line}\n")));
            }
            ("<!-- solution -->" | "<!-- /solution -->" | "<!-- instead", _) => {
                bail!("line {number}: `{line}` is out of place; see maintenance/book.md")
            }
            (_, Some(_)) => {} // a line of a solution
            (_, None) if line.starts_with("<!--") => {
                ensure!(
                    !introduces_solution_excerpt(line),
                    "line {number}: put this excerpt between `<!-- solution -->` and \
                     `<!-- /solution -->`, with the text that refers to it"
                );

                // Skip the rest of a comment that has several lines.
                if !line.ends_with("-->") {
                    lines.find(|(_, line)| line.ends_with("-->"));
                }
                text.push('\n');
            }
            (_, None) => text.extend([line, "\n"]),
        }
    }

    if let Some(number) = solution_start {
        bail!("line {number}: this solution has no `<!-- /solution -->`");
    }
    Ok(text)
}

/// Whether this comment, such as `<!-- excerpt solutions/a.rs -->`, precedes code of a solution.
fn introduces_solution_excerpt(comment: &str) -> bool {
    let Some(path) = comment.strip_prefix("<!-- excerpt ") else { return false };
    SOLUTIONS.iter().any(|folder| path.starts_with(folder))
}

/// The paragraphs, lists, tables and code blocks of a page.
fn blocks(page: &str) -> Vec<String> {
    let mut blocks = Vec::new();
    let mut block = Vec::new();
    let mut is_code = false;

    // The extra empty line ends the last block.
    for line in page.lines().chain([""]) {
        if line.starts_with("```") {
            is_code = !is_code;
        }
        if is_code || !line.is_empty() {
            block.push(line);
        } else if !block.is_empty() {
            blocks.push(std::mem::take(&mut block).join("\n"));
        }
    }
    blocks
}

/// An experiment's output without the command, the change, and the lines that name files.
fn experiment_report(block: &str) -> String {
    const UNWANTED_STARTS: [&str; 5] = ["+", "-", "Running ", "explained in:", "page:"];
    let is_unwanted = |line: &&str| UNWANTED_STARTS.iter().any(|start| line.starts_with(start));

    // The first two lines are the fence and the command.
    let lines: Vec<&str> = block.lines().skip(2).filter(|line| *line != "```").collect();
    let paragraphs: Vec<String> = lines
        .split(|line| line.is_empty())
        .filter(|paragraph| !paragraph.iter().any(is_unwanted))
        .map(|paragraph| paragraph.join("\n"))
        .collect();
    format!("```text\n{}\n```", paragraphs.join("\n\n"))
}

/// A code block without the commands that the handout lacks.
fn adapt_code(block: &str) -> String {
    let lines =
        block.lines().filter(|line| !(line.starts_with("$ ") && has_unavailable_command(line)));
    lines.collect::<Vec<_>>().join("\n")
}

/// A list without the items of which nothing remains. `list` begins after the first dash.
fn adapt_list(list: &str, is_dead_link: &impl Fn(&str) -> bool) -> Result<String> {
    let mut items = Vec::new();
    for item in list.split("\n- ") {
        let item = adapt_prose(item, "  ", is_dead_link)?;
        if !item.is_empty() {
            items.push(format!("- {item}"));
        }
    }
    Ok(items.join("\n"))
}

/// A table without its column of experiments, and with plain text in the place of dead links.
fn adapt_table(block: &str, is_dead_link: &impl Fn(&str) -> bool) -> String {
    let mut rows: Vec<&str> = block.lines().collect();
    if rows.first().is_some_and(|header| header.ends_with("| experiment |")) {
        rows = rows.into_iter().map(without_last_cell).collect();
    }
    remove_dead_links(&rows.join("\n"), is_dead_link)
}

/// `| a | b |` becomes `| a |`.
fn without_last_cell(row: &str) -> &str {
    row.trim_end_matches('|').rfind('|').map_or(row, |border| &row[..=border])
}

/// A paragraph or an item of a list, without dead links and without the asides that lead nowhere.
/// If an aside is dropped, the rest is wrapped again, with `indent` before each line but the first.
fn adapt_prose(block: &str, indent: &str, is_dead_link: &impl Fn(&str) -> bool) -> Result<String> {
    let words: Vec<&str> = block.split_whitespace().collect();
    let ends_sentence = |word: &&str| word.trim_end_matches([')', '*', '"']).ends_with(['.', '?']);

    let mut kept = Vec::new();
    let mut has_dropped = false;
    for sentence in words.split_inclusive(ends_sentence).map(|words| words.join(" ")) {
        let unlinked = remove_dead_links(&sentence, is_dead_link);
        let is_aside = sentence.starts_with('(') && sentence.ends_with(')');
        if is_aside && (has_unavailable_command(&sentence) || unlinked != sentence) {
            has_dropped = true;
            continue;
        }
        ensure!(
            !has_unavailable_command(&sentence),
            "handouts lack the command in this sentence, so put it in parentheses, or between \
             `<!-- solution -->` and `<!-- /solution -->`: {sentence}"
        );
        kept.push(unlinked);
    }

    Ok(if has_dropped { wrap(&kept, indent) } else { remove_dead_links(block, is_dead_link) })
}

/// Joins sentences into lines of at most [`LINE_WIDTH`], and indents all lines but the first.
fn wrap(sentences: &[String], indent: &str) -> String {
    let options = textwrap::Options::new(LINE_WIDTH.saturating_sub(indent.len()))
        .break_words(false)
        .word_splitter(textwrap::WordSplitter::NoHyphenation);
    textwrap::wrap(&sentences.join(" "), options).join(&format!("\n{indent}"))
}

/// Replaces each dead link `[label](address)` with its label.
fn remove_dead_links(text: &str, is_dead_link: &impl Fn(&str) -> bool) -> String {
    let mut result = String::new();
    let mut rest = text;
    while let Some((left, right)) = rest.split_once("](")
        && let Some((before_link, label)) = left.rsplit_once('[')
        && let Some((address, after_link)) = right.split_once(')')
    {
        result += before_link;
        if is_dead_link(address) {
            result += label;
        } else {
            result.extend(["[", label, "](", address, ")"]);
        }
        rest = after_link;
    }
    result + rest
}

/// The path from the root that a link in `folder` leads to.
fn resolve(folder: &Path, address: &str) -> PathBuf {
    let mut path = folder.to_path_buf();
    for step in Path::new(address).components() {
        match step {
            Component::ParentDir => _ = path.pop(),
            Component::Normal(name) => path.push(name),
            _ => {}
        }
    }
    path
}

#[cfg(test)]
mod tests {
    use super::*;

    fn edition(page: &str) -> Result<String> {
        without_solutions(GLOSSARY, page, |path| path == Path::new("docs/labs/overview.md"))
    }

    #[test]
    fn a_solution_gives_way_to_its_replacement() {
        let page = "A.\n\n<!-- solution -->\nB.\n<!-- instead\nC.\n-->\n<!-- /solution -->\n\nD.\n";
        assert_eq!(edition(page).unwrap(), "A.\n\nC.\n\nD.\n");
    }

    #[test]
    fn an_experiment_keeps_only_its_design_and_its_report() {
        let page = "<!-- output \"make experiment NAME=x\"\n  head=9 -->\n```console\n\
                    $ make experiment NAME=x\nWrong design: x\n\na.rs, in f:\n- old\n+ new\n\n\
                    Running the test t with this change:\n\nFAIL t\n  1. a\n\npage: x.html\n```\n";
        assert_eq!(edition(page).unwrap(), "```text\nWrong design: x\n\nFAIL t\n  1. a\n```\n");
    }

    #[test]
    fn only_asides_are_dropped_for_what_the_handout_lacks() {
        let page = "This [experiment](X.md) fails. (Run `make\nexperiment NAME=x`.) (See [the\n\
                    labs](../labs/overview.md#a).) Labs lack it, but [servers](../x) do not.\n\n\
                    - ([Gone](X.md).)\n- [Stays](X.md).\n\n\
                    | rule | experiment |\n|---|---|\n| [a](X.md) | `x` |\n";
        let expected = "This experiment fails. (See [the labs](../labs/overview.md#a).) Labs lack \
                        it, but servers do not.\n\n- Stays.\n\n| rule |\n|---|\n| a |\n";
        assert_eq!(edition(page).unwrap(), expected);
    }

    #[test]
    fn a_solution_that_is_not_marked_properly_is_an_error() {
        for (page, expected) in [
            ("A.\n<!-- excerpt solutions/a.rs -->\n", "line 2: put this excerpt between"),
            ("<!-- solution -->\nA.\n", "line 1: this solution has no"),
            ("A.\n<!-- /solution -->\n", "line 2: `<!-- /solution -->` is out of place"),
            ("Run `make torture`. It fails.\n", "handouts lack the command in this sentence"),
        ] {
            let error = edition(page).unwrap_err().to_string();
            assert!(error.starts_with(expected), "{error}");
        }
    }
}
