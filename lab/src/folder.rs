//! A sweep in parts: each part is one file in a folder, which several machines can share.
//!
//! A file is written under another name and then renamed, so it is complete or absent. Any
//! scheduler can therefore start a part again, or start it twice.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail};

use crate::report::{Report, Scope};
use crate::seed_slice::SeedSlice;

/// The folder of a sweep in `of` parts.
pub struct Folder {
    path: PathBuf,
    of: u64,
}

impl Folder {
    /// Creates the folder if it is missing, and checks that it is writable.
    pub fn open(path: &Path, of: u64) -> Result<Folder> {
        let name = path.display();
        fs::create_dir_all(path).with_context(|| format!("cannot create {name}"))?;
        let tried = new_file(path, ".trial").and_then(fs::remove_file);
        tried.with_context(|| format!("cannot write in {name}"))?;
        Ok(Folder { path: path.to_path_buf(), of })
    }

    fn file(&self, number: u64) -> PathBuf {
        let width = self.of.to_string().len();
        self.path.join(format!("part-{number:0width$}-of-{}.json", self.of))
    }

    /// Whether part `number` is finished, which means that its report has the same code version,
    /// profile, back end and scope as `like`. A report for another code version will be replaced.
    ///
    /// # Errors
    /// If the file belongs to another sweep, whose results must not be overwritten.
    pub fn has(&self, number: u64, like: &Report) -> Result<bool> {
        let path = self.file(number);
        if !path.exists() {
            return Ok(false);
        }
        let found = Report::read(&path)?;
        if found.scope != like.scope {
            let name = |scope: &Option<Scope>| scope.as_ref().map_or("?".into(), Scope::to_string);
            bail!(
                "{} belongs to another sweep ({}, not {}): choose another directory",
                path.display(),
                name(&found.scope),
                name(&like.scope)
            );
        }
        let same =
            |report: &Report| (report.code.clone(), report.profile.clone(), report.backend.clone());
        Ok(found.complete && found.code.is_some() && same(&found) == same(like))
    }

    /// Writes the report of a part atomically.
    pub fn write(&self, number: u64, report: &Report) -> Result<()> {
        let path = self.file(number);
        let failed = || format!("cannot write {}", path.display());
        let new = new_file(&self.path, &format!(".part-{number}")).with_context(failed)?;
        report.write(&new)?;
        fs::rename(&new, &path).with_context(failed)
    }
}

/// Creates an empty file that no other process uses, with a name made of `stem` and a number. A
/// process id would not be unique, because all containers of a sweep may have the same one.
fn new_file(folder: &Path, stem: &str) -> io::Result<PathBuf> {
    let mut number = 0;
    loop {
        let path = folder.join(format!("{stem}-{number}"));
        match File::create_new(&path) {
            Ok(_) => return Ok(path),
            Err(error) if error.kind() == ErrorKind::AlreadyExists => number += 1,
            Err(error) => return Err(error),
        }
    }
}

/// The existing and the missing parts of a folder.
pub struct Reports {
    /// Each report with the name of its file.
    pub reports: Vec<(String, Report)>,
    pub missing: Vec<SeedSlice>,
}

pub fn read(folder: &Path) -> Result<Reports> {
    let name = folder.display();
    let entries = fs::read_dir(folder).with_context(|| format!("cannot read {name}"))?;
    let mut paths = Vec::new();
    for entry in entries {
        let path = entry.with_context(|| format!("cannot read {name}"))?.path();
        let file = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        if file.starts_with("part-") && file.ends_with(".json") {
            paths.push(path);
        }
    }
    paths.sort();
    let mut reports: Vec<(String, Report)> = Vec::new();
    for path in paths {
        reports.push((path.display().to_string(), Report::read(&path)?));
    }
    let Some((first, Some(SeedSlice { of, .. }))) = reports.first().map(|it| (&it.0, it.1.part))
    else {
        bail!("{name} has no parts of a sweep");
    };
    if let Some((other, _)) = reports.iter().find(|it| it.1.part.is_none_or(|it| it.of != of)) {
        bail!("{first} is one of {of} parts, and {other} is not");
    }
    let there =
        |number: &u64| reports.iter().any(|it| it.1.part.is_some_and(|it| it.number == *number));
    let missing = (1..=of).filter(|number| !there(number)).map(|number| SeedSlice { number, of });
    let missing = missing.collect();
    Ok(Reports { reports, missing })
}

/// The numbers of parts, with ranges: `3, 7 to 9 of 16`.
pub fn names(parts: &[SeedSlice]) -> String {
    let mut ranges: Vec<(u64, u64)> = Vec::new();
    for part in parts {
        match ranges.last_mut() {
            Some(range) if range.1 + 1 == part.number => range.1 = part.number,
            _ => ranges.push((part.number, part.number)),
        }
    }
    let name = |(first, last): &(u64, u64)| match last - first {
        0 => first.to_string(),
        1 => format!("{first}, {last}"),
        _ => format!("{first} to {last}"),
    };
    let names: Vec<String> = ranges.iter().map(name).collect();
    let of = parts.first().map_or(0, |part| part.of);
    format!("{} of {of}", names.join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Kubernetes pods all have process id 1, so a file name based on it would collide.
    #[test]
    fn two_machines_never_write_the_same_new_file() {
        let temporary = tempfile::tempdir().unwrap();
        let folder = temporary.path();
        let [one, other] = [(), ()].map(|()| new_file(folder, ".part-1").unwrap());
        assert_ne!(one, other);
    }
}
