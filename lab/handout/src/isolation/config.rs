//! Reads cargo's configuration files, and keeps what [`policy`] allows.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Map, Value};

use super::policy::{self, Treatment};

/// The names of a configuration file. Cargo reads the first that exists.
pub(super) const FILE_NAMES: [&str; 2] = ["config", "config.toml"];

/// How deeply files may include each other. This only ends a cycle.
const MAX_INCLUDE_DEPTH: usize = 16;

/// The last words of the settings that name a file or folder.
const PATHS: [&str; 4] = ["directory", "local-registry", "cainfo", "proxy-cainfo"];
/// The same for programs, which are searched for unless they have a slash.
const PROGRAMS: [&str; 2] = ["linker", "rustc"];

/// Who has written a file.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Owner {
    /// The profiles in the copy's own file belong to its code, and students have them too.
    Project,
    Machine,
}

/// The name of a setting, such as `["net", "offline"]`.
type Key = Vec<String>;

/// The settings that are kept from some files.
#[derive(Default)]
pub(super) struct Config {
    /// The values are JSON, whose strings, numbers and lists are written like those of TOML.
    settings: BTreeMap<Key, Value>,
    /// Names one of the settings that were not kept, and its file.
    hidden: Option<String>,
}

impl Config {
    /// Reads the file in a folder such as `.cargo`, if there is one.
    pub(super) fn read(folder: &Path, owner: Owner) -> Result<Config> {
        match FILE_NAMES.iter().map(|name| folder.join(name)).find(|path| path.is_file()) {
            Some(path) => Config::read_file(&path, owner, 0),
            None => Ok(Config::default()),
        }
    }

    fn read_file(path: &Path, owner: Owner, depth: usize) -> Result<Config> {
        let name = || path.display().to_string();
        ensure!(depth <= MAX_INCLUDE_DEPTH, "{} includes itself", name());
        let text = fs::read_to_string(path).with_context(name)?;
        let mut table: Map<String, Value> = toml::from_str(&text).with_context(name)?;
        let includes = table.remove("include").unwrap_or_default();
        // An alias cannot replace a command of cargo itself, and we run no others.
        table.remove("alias");

        let mut config = Config::default();
        config.add_table(&[], table, path, owner);

        // Later files take precedence. One that is missing is optional, or cargo would not have
        // built this program.
        for include in includes.as_array().into_iter().flatten().rev() {
            let relative = include.as_str().or(include["path"].as_str()).unwrap_or_default();
            let included = path.with_file_name(relative);
            if included.is_file() {
                config.add_defaults(Config::read_file(&included, owner, depth + 1)?);
            }
        }
        Ok(config)
    }

    /// Adds the settings of the table `prefix` in `file`.
    fn add_table(
        &mut self,
        prefix: &[String],
        table: Map<String, Value>,
        file: &Path,
        owner: Owner,
    ) {
        let is_relative_variable = table.get("relative") == Some(&Value::Bool(true));
        for (word, value) in table {
            let names_path = PATHS.contains(&&*word)
                || (PROGRAMS.contains(&&*word) && value.to_string().contains('/'))
                || (word == "value" && is_relative_variable);
            let key = [prefix, &[word]].concat();

            match value {
                Value::Object(inner) => self.add_table(&key, inner, file, owner),
                Value::String(path) if names_path => {
                    // It is relative to the folder above `.cargo`.
                    let base = file.ancestors().nth(2).unwrap_or(file);
                    self.add_setting(key, base.join(path).to_string_lossy().into(), file, owner);
                }
                value => self.add_setting(key, value, file, owner),
            }
        }
    }

    fn add_setting(&mut self, key: Key, value: Value, file: &Path, owner: Owner) {
        let kept = match treatment_of(&key, owner) {
            Treatment::Keep => Some(value.clone()),
            Treatment::KeepLinkerFlags => linker_flags_in(&value),
            Treatment::Hide => None,
        };
        if kept.as_ref() != Some(&value) {
            self.hidden = Some(format!("`{}` in {}", key.join("."), file.display()));
        }
        if let Some(kept) = kept {
            self.settings.insert(key, kept);
        }
    }

    /// Adds the settings of files with a lower precedence. Lists are joined, as cargo does it.
    pub(super) fn add_defaults(&mut self, defaults: Config) {
        self.hidden = self.hidden.take().or(defaults.hidden);
        for (key, default) in defaults.settings {
            match (self.settings.get_mut(&key), default) {
                (None, default) => _ = self.settings.insert(key, default),
                (Some(Value::Array(list)), Value::Array(start)) => _ = list.splice(..0, start),
                (Some(_), _) => {}
            }
        }
    }

    /// One of the settings that cargo must not see, with its file.
    pub(super) fn hidden_setting(&self) -> Option<&str> {
        self.hidden.as_deref()
    }

    /// The text of a file for `--config`. Unlike other files, that one would take precedence over
    /// the environment, so it leaves out a setting whose variable is kept and `is_set`.
    pub(super) fn to_toml(&self, is_set: impl Fn(&str) -> bool) -> String {
        let mut text = String::new();
        for (key, value) in &self.settings {
            let variable = variable_of(key);
            if !is_set(&variable) || policy::treatment_of(&variable) != Treatment::Keep {
                let quoted: Vec<String> =
                    key.iter().map(|word| Value::from(word.as_str()).to_string()).collect();
                text += &format!("{} = {value}\n", quoted.join("."));
            }
        }
        text
    }
}

fn treatment_of(key: &[String], owner: Owner) -> Treatment {
    match key {
        [table, ..] if table == "profile" && owner == Owner::Project => Treatment::Keep,
        [table, variable, ..] if table == "env" && !policy::is_for_cargo_or_rustc(variable) => {
            Treatment::Keep
        }
        _ => policy::treatment_of(&variable_of(key)),
    }
}

/// `CARGO_BUILD_TARGET_DIR` for `build.target-dir`.
fn variable_of(key: &[String]) -> String {
    format!("CARGO_{}", key.join("_").replace(['-', '.'], "_").to_uppercase())
}

/// Flags for rustc are a list of words, or a string of them.
fn linker_flags_in(flags: &Value) -> Option<Value> {
    Some(match flags {
        Value::String(text) => policy::linker_flags(text.split_whitespace()).join(" ").into(),
        _ => policy::linker_flags(flags.as_array()?.iter().filter_map(Value::as_str)).into(),
    })
}
