//! The names under which submissions are graded.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use unicode_normalization::UnicodeNormalization as _;

use super::term::Term;

/// The submissions by a name for each student or team. It is safe as the name of a folder, and the
/// same in each download.
pub fn of_all(
    paths: &[PathBuf],
    results: &Path,
    term: Option<&Term>,
) -> Result<BTreeMap<String, Vec<PathBuf>>> {
    let mut all: BTreeMap<String, Vec<PathBuf>> = BTreeMap::new();
    for path in paths {
        let full = match path.canonicalize() {
            // A link that leads nowhere is the matter of one student.
            Err(_) if path.is_symlink() => path.clone(),
            full => full.with_context(|| format!("cannot read {}", path.display()))?,
        };
        // A link may have the name of the student, and `..` has none.
        let named = std::path::absolute(path)?;
        let file = named.file_name().or(full.file_name()).unwrap_or_default().to_string_lossy();
        let file = if full.is_dir() { &file } else { without_extension(&file) };
        // Earlier releases kept what the learning platform adds.
        let whole = safe(file);
        let name = if results.join(&whole).exists() { whole } else { safe(&student(file)) };
        let name = term.map_or(&*name, |term| term.team_of(&name)).to_owned();
        all.entry(name).or_default().push(path.clone());
    }
    Ok(all)
}

fn without_extension(file: &str) -> &str {
    const ENDS: [&str; 4] = [".tar.gz", ".tar.xz", ".tar.bz2", ".tar.zst"];
    let is_end = |end: &&&str| file.to_ascii_lowercase().ends_with(**end);
    match ENDS.iter().find(is_end) {
        Some(end) => &file[..file.len() - end.len()],
        None => file.rsplit_once('.').map_or(file, |(stem, _)| stem),
    }
}

/// The student in the name of a file that Moodle (`Ada Byron_1234_assignsubmission_file`) or Canvas
/// (`byronada_LATE_1234_98765_labs-2`) has made. Their numbers stay: names may be equal.
fn student(file: &str) -> String {
    if let Some((student, _)) = file.split_once("_assignsubmission_") {
        return student.to_owned();
    }
    let parts: Vec<&str> = file.split('_').collect();
    let is_number = |part: &str| !part.is_empty() && part.bytes().all(|it| it.is_ascii_digit());
    match parts[..] {
        [name, "LATE", user, file, _, ..] | [name, user, file, _, ..]
            if is_number(user) && is_number(file) =>
        {
            format!("{name}_{user}")
        }
        _ => file.to_owned(),
    }
}

/// The letters and digits of a name, in lower case and without accents.
pub fn fold(name: &str) -> String {
    let letters = name.nfkd().filter(|c| c.is_alphanumeric());
    letters.flat_map(char::to_lowercase).collect()
}

/// macOS writes `ë` as two characters, other systems as one.
fn safe(name: &str) -> String {
    let safe = |c: char| if c.is_alphanumeric() || "-_.@+".contains(c) { c } else { '_' };
    let name: String = name.nfc().map(safe).collect();
    format!("{}{}", if name.starts_with('.') { "_" } else { "" }, name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_student_has_one_name_in_all_downloads() {
        let name = |file: &str| safe(&student(without_extension(file)));
        for (file, expected) in [
            ("ada.zip", "ada"),
            ("ada.tar.gz", "ada"),
            ("lab-3-ada.b.zip", "lab-3-ada.b"),
            ("Ada Byron_1234_assignsubmission_file_labs.zip", "Ada_Byron_1234"),
            ("byronada_1234_98765_labs.zip", "byronada_1234"),
            ("byronada_LATE_1234_98777_labs-2.zip", "byronada_1234"),
            ("lab_3_2026.zip", "lab_3_2026"),
            ("Zoe\u{308} A\u{30a}ngstro\u{308}m.zip", "Zoë_Ångström"),
            ("..zip", "_."),
        ] {
            assert_eq!(name(file), expected, "{file}");
        }
    }

    #[test]
    fn submissions_of_one_student_come_together() {
        let folder = std::env::temp_dir().join(format!("lab-names-{}", std::process::id()));
        std::fs::create_dir_all(&folder).unwrap();
        let paths = ["ada.zip", "ada.tar.gz", "eve.zip"].map(|file| folder.join(file));
        paths.iter().for_each(|path| std::fs::write(path, "").unwrap());
        let nowhere = folder.join("kim.zip");
        #[cfg(unix)]
        std::os::unix::fs::symlink("nowhere", &nowhere).unwrap();
        let all = of_all(&[&paths[..], &[nowhere]].concat(), &folder, None);
        let missing = of_all(&[folder.join("missing.zip")], &folder, None);
        std::fs::remove_dir_all(&folder).unwrap();
        assert!(missing.is_err());
        let all = all.unwrap();
        assert!(all.contains_key("kim"), "its link leads nowhere, and the others are graded");
        assert_eq!((&all["ada"][..], &all["eve"][..]), (&paths[..2], &paths[2..]));
    }
}
