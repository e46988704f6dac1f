//! What the name of a submitted file says, and how names of students are compared.
//!
//! Each learning platform wraps the student's file name in its own pattern, which [`Label`] takes
//! apart. Names are stored as [`safe_name`] writes them, and compared as [`fold`] writes them.

use unicode_normalization::UnicodeNormalization as _;

/// What a learning platform has put into the name of a file or folder.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Label {
    /// The student, as [`safe_name`] writes it. The platform's number is kept, because two students
    /// may have the same name.
    pub student: String,
    /// The name that the student gave the file.
    pub file: String,
    /// Larger for a later attempt of the same student.
    pub attempt: Option<u64>,
    pub is_from_canvas: bool,
    /// Whether the platform has marked the file as late.
    pub is_late: bool,
}

/// What Moodle adds to the name of a student.
const MOODLE_MARKER: &str = "_assignsubmission_";

/// Where a name comes from. This matters because Moodle gives a student a new number for each
/// assignment, whereas other numbers are permanent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    Moodle,
    Other,
}

impl Origin {
    /// Judges by the full name of an uploaded file or folder.
    pub fn of(name: &str) -> Origin {
        if name.contains(MOODLE_MARKER) { Origin::Moodle } else { Origin::Other }
    }
}

impl Label {
    /// Reads the name of a file. Unless a platform has named it, its stem is the student's name.
    pub fn of_file(name: &str) -> Label {
        Label::of_platform(name).unwrap_or_else(|| Label::new(file_stem(name), name))
    }

    /// Reads the name of a folder, in which a dot begins no extension, except in `ada.git`.
    pub fn of_folder(name: &str) -> Label {
        let stem = name.strip_suffix(".git").filter(|stem| !stem.is_empty()).unwrap_or(name);
        Label::of_platform(name).unwrap_or_else(|| Label::new(stem, name))
    }

    fn new(student: &str, file: &str) -> Label {
        Label { student: safe_name(student), file: file.to_owned(), ..Label::default() }
    }

    fn of_platform(name: &str) -> Option<Label> {
        // Try Canvas first, because its file names end with a name that the student chose, which
        // could resemble any other form.
        Label::of_canvas(name)
            .or_else(|| Label::of_moodle(name))
            .or_else(|| Label::of_autolab(name))
    }

    /// Reads the names of Canvas, in which `LATE` is optional:
    ///
    /// ```text
    ///   byronada_LATE_1234_98765_labs-2.zip    student, user id, upload id, file
    ///   byronada_1234_text.html                a text or link that was entered on the page
    ///   LATE_anon_x7Kq2_98765_labs.zip         anonymous grading
    /// ```
    fn of_canvas(name: &str) -> Option<Label> {
        let mut parts: Vec<&str> = name.split('_').collect();
        let is_late = remove_late_mark(&mut parts);

        let [student, user_id, rest @ ..] = &parts[..] else { return None };
        if !is_number(user_id) && *student != "anon" {
            return None;
        }
        let (file, attempt) = match rest {
            [upload_id, file @ ..] if is_number(upload_id) && !file.is_empty() => {
                (without_counter(&file.join("_")), upload_id.parse().ok())
            }
            [file @ ("text.html" | "link.html")] => ((*file).to_owned(), None),
            _ => return None,
        };
        let student = safe_name(&format!("{student}_{user_id}"));
        Some(Label { student, file, attempt, is_from_canvas: true, is_late })
    }

    /// Reads `Ada Byron_1234_assignsubmission_file_labs.zip`.
    fn of_moodle(name: &str) -> Option<Label> {
        let (student, rest) = name.split_once(MOODLE_MARKER)?;
        let file = rest.split_once('_').map_or("", |(_kind, file)| file);
        Some(Label::new(student, file))
    }

    /// Reads `ada@example.org_2_handin.zip`, which is Ada's second attempt.
    fn of_autolab(name: &str) -> Option<Label> {
        let (user, rest) = name.split_once('@')?;
        let (host, rest) = rest.split_once('_')?;
        let (attempt, file) = rest.split_once('_')?;
        if !is_number(attempt) {
            return None;
        }
        Some(Label { attempt: attempt.parse().ok(), ..Label::new(&format!("{user}@{host}"), file) })
    }
}

/// Removes Canvas's `LATE` from the parts of a name, and returns whether it was there. It follows
/// the student's name, but precedes `anon`.
fn remove_late_mark(parts: &mut Vec<&str>) -> bool {
    let position = if parts.get(1) == Some(&"anon") { 0 } else { 1 };
    let is_late = parts.get(position).is_some_and(|part| part.eq_ignore_ascii_case("late"));
    if is_late {
        parts.remove(position);
    }
    is_late
}

/// A file's name without its extension: `ada.zip` and `ada.tar.gz` both become `ada`.
pub fn file_stem(name: &str) -> &str {
    const DOUBLE_EXTENSIONS: [&str; 4] = [".tar.gz", ".tar.xz", ".tar.bz2", ".tar.zst"];
    let lowercase = name.to_ascii_lowercase();
    match DOUBLE_EXTENSIONS.into_iter().find(|extension| lowercase.ends_with(extension)) {
        Some(extension) => &name[..name.len() - extension.len()],
        None => name.rsplit_once('.').map_or(name, |(stem, _)| stem),
    }
}

/// Removes the counter that Canvas adds when a name is uploaded again: `raft-2.rs` becomes
/// `raft.rs`.
fn without_counter(file: &str) -> String {
    match file.strip_suffix(".rs").and_then(|stem| stem.rsplit_once('-')) {
        Some((stem, counter)) if is_number(counter) => format!("{stem}.rs"),
        _ => file.to_owned(),
    }
}

/// Whether a text consists of one or more digits and nothing else.
pub fn is_number(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

/// Splits off the platform's number: `Ada_Byron_1234` gives `Ada_Byron` and `1234`.
pub fn split_number(name: &str) -> Option<(&str, &str)> {
    name.rsplit_once('_').filter(|(_, number)| is_number(number))
}

/// Removes the assignment from a name: `lab2-ada`, `cs1-lab-2-ada` and `ada_lab3b_report` all
/// become `ada`.
pub fn without_assignment(name: &str) -> String {
    let words: Vec<&str> = name.split(['-', '_']).collect();
    let Some(start) = words.iter().position(|word| is_assignment_word(word)) else {
        return name.to_owned();
    };
    let (before, rest) = words.split_at(start);
    let after: Vec<&str> = rest
        .iter()
        .copied()
        .skip_while(|word| is_assignment_word(word) || is_lab_number(word))
        .collect();

    // If there are words on both sides, those before the assignment name the course.
    let student = if after.is_empty() { before } else { &after };
    if student.is_empty() { name.to_owned() } else { student.join("-") }
}

/// Whether a word names an assignment, as `Lab`, `hw2` and `lab3b` do. `Labib` is a student.
fn is_assignment_word(word: &str) -> bool {
    const WORDS: [&str; 7] = ["lab", "labs", "hw", "assignment", "handin", "report", "final"];
    let word = word.to_lowercase();
    WORDS
        .iter()
        .filter_map(|prefix| word.strip_prefix(prefix))
        .any(|rest| rest.is_empty() || is_lab_number(rest))
}

/// Whether a word is like `2` or `3b`. A longer number, such as `1003`, identifies a student.
fn is_lab_number(word: &str) -> bool {
    word.len() <= 2 && is_number(word.trim_end_matches(['a', 'b', 'c', 'd']))
}

/// The last two components of a git URL, as in `git@host:OWNER/NAME.git`.
pub struct RepositoryPath<'a> {
    pub owner: &'a str,
    pub name: &'a str,
}

impl RepositoryPath<'_> {
    pub fn of(url: &str) -> RepositoryPath<'_> {
        let mut components = url.trim_end_matches('/').trim_end_matches(".git").rsplit(['/', ':']);
        let name = components.find(|component| !component.is_empty()).unwrap_or_default();
        RepositoryPath { owner: components.next().unwrap_or_default(), name }
    }
}

/// The letters and digits of a name, in lower case and without accents.
pub fn fold(name: &str) -> String {
    // Normalising is slow, and each table compares every name of the term several times.
    if name.is_ascii() {
        let mut folded = name.to_ascii_lowercase();
        folded.retain(|c| c.is_ascii_alphanumeric());
        return folded;
    }
    let letters = name.nfkd().filter(|c| c.is_alphanumeric());
    letters.flat_map(char::to_lowercase).collect()
}

/// Makes a name safe to use as a folder name. It is normalised because macOS writes `ë` as two
/// characters, other systems as one.
pub fn safe_name(name: &str) -> String {
    let safe = |c: char| if c.is_alphanumeric() || "-_.@+".contains(c) { c } else { '_' };
    let is_plain =
        |byte| matches!(byte, b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'_' | b'.' | b'@');
    let name: String = if name.bytes().all(is_plain) {
        name.to_owned()
    } else if name.is_ascii() {
        name.chars().map(safe).collect()
    } else {
        name.nfc().map(safe).collect()
    };
    if name.starts_with('.') { format!("_{name}") } else { name }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_student_has_one_name_in_all_downloads() {
        for (file, expected) in [
            ("ada.zip", "ada"),
            ("ada.tar.gz", "ada"),
            ("lab-3-ada.b.zip", "lab-3-ada.b"),
            ("Ada Byron_1234_assignsubmission_file_labs.zip", "Ada_Byron_1234"),
            ("byronada_1234_98765_labs.zip", "byronada_1234"),
            ("byronada_LATE_1234_98777_labs-2.zip", "byronada_1234"),
            ("byronada_LATE_1234_text.html", "byronada_1234"),
            ("a_b@example.org_2_handin.tar.gz", "a_b@example.org"),
            ("kim_LATE_12_34_lab2-ada_assignsubmission_.zip", "kim_12"),
            ("lab_3_2026.zip", "lab_3_2026"),
            ("ada_late.zip", "ada_late"),
            ("Zoe\u{308} A\u{30a}ngstro\u{308}m.zip", "Zoë_Ångström"),
            ("..zip", "_."),
        ] {
            assert_eq!(Label::of_file(file).student, expected, "{file}");
        }
    }

    #[test]
    fn the_assignment_is_no_part_of_a_name() {
        for name in ["ada", "lab2-ada", "cs1-Lab-3b-ada", "ada_lab3_report"] {
            assert_eq!(without_assignment(name), "ada");
        }
        assert_eq!(
            ["labib", "lab2", "lab2-1003"].map(without_assignment),
            ["labib", "lab2", "1003"]
        );
    }
}
