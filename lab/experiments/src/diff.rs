//! Shows the reader how an experiment changes the code. An [`Edit`] may replace only a part of a
//! line, such as `b && c`, but its diff has whole lines and names the function around them:
//!
//! ```text
//! f.rs, in two:
//! - let a = b && c;
//! + let a = b;
//! ```

use anyhow::Result;
use handout::edits::Edit;
use handout::plant::locate;

/// The text with the edit applied. The new lines get the indentation of the first old one.
pub fn applied(text: &str, edit: &Edit) -> Result<String> {
    let span = locate(text, edit)?;
    let line_start = text[..span.start].rfind('\n').map_or(0, |end| end + 1);
    let before_edit = &text[line_start..span.start];
    let indent = &before_edit[..indentation(before_edit)];

    let new = edit.new.trim_end().replace('\n', &format!("\n{indent}"));
    Ok([&text[..span.start], &new, &text[span.end..]].concat())
}

/// The lines that the edit removes and adds, below a heading with the place in the file `path`.
pub fn diff(path: &str, text: &str, edit: &Edit) -> Result<String> {
    let changed = applied(text, edit)?;
    let old: Vec<&str> = text.lines().collect();
    let new: Vec<&str> = changed.lines().collect();

    // The edit is in one place, so the versions differ only between a common start and end.
    let common_start = common_prefix_length(&old, &new);
    let common_end = common_suffix_length(&old[common_start..], &new[common_start..]);

    let removed = old[common_start..old.len() - common_end].iter().map(|line| ('-', *line));
    let added = new[common_start..new.len() - common_end].iter().map(|line| ('+', *line));
    let lines: Vec<(char, &str)> =
        removed.chain(added).filter(|(_, line)| !line.trim().is_empty()).collect();

    let indent = lines.iter().map(|(_, line)| indentation(line)).min().unwrap_or(0);
    // The heading has no line number, so the book's quotations of it outlast other changes.
    let mut output = match enclosing_function(&old[..common_start], indent) {
        Some(name) => format!("{path}, in {name}:\n"),
        None => format!("{path}:\n"),
    };
    for (sign, line) in lines {
        output += &format!("{sign} {}\n", &line[indent..]);
    }
    Ok(output)
}

fn common_prefix_length(old: &[&str], new: &[&str]) -> usize {
    old.iter().zip(new).take_while(|(old, new)| old == new).count()
}

fn common_suffix_length(old: &[&str], new: &[&str]) -> usize {
    old.iter().rev().zip(new.iter().rev()).take_while(|(old, new)| old == new).count()
}

fn indentation(line: &str) -> usize {
    line.len() - line.trim_start().len()
}

/// The name of the function around code that follows the lines `above` and has this `indent`.
fn enclosing_function<'a>(above: &[&'a str], indent: usize) -> Option<&'a str> {
    let start = above
        .iter()
        .rposition(|line| indentation(line) < indent && function_name(line).is_some())?;

    // The nearest function may have ended already, for example if the code is a field of a struct.
    let closing_brace = " ".repeat(indentation(above[start])) + "}";
    let has_ended = above[start..].contains(&closing_brace.as_str());
    if has_ended { None } else { function_name(above[start]) }
}

/// The name of the function that this line declares.
fn function_name(line: &str) -> Option<&str> {
    let (visibility, rest) = line.trim_start().split_once("fn ")?;
    let name = rest.split(['(', '<']).next()?;
    (visibility.is_empty() || visibility.starts_with("pub")).then_some(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_diff_has_whole_lines_and_names_their_function() {
        let text = "fn one() {}\n\nfn two() {\n    let a = b && c;\n    d(a);\n}\n\
                    struct Three {\n    x: u8,\n}\n";
        let diff = |old: &str, new: &str| {
            let edit = Edit { old: old.to_owned(), new: new.to_owned(), ..Edit::default() };
            diff("f.rs", text, &edit).unwrap()
        };
        assert_eq!(diff("b && c\n", "b\n"), "f.rs, in two:\n- let a = b && c;\n+ let a = b;\n");
        assert_eq!(diff("d(a);\n", ""), "f.rs, in two:\n- d(a);\n");
        assert_eq!(diff("d(a);\n", "e();\nd(a);\n"), "f.rs, in two:\n+ e();\n");
        assert_eq!(diff("x: u8,\n", "y: u8,\n"), "f.rs:\n- x: u8,\n+ y: u8,\n");
    }
}
