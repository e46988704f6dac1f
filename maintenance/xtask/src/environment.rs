//! Hides environment variables from all programs that a command starts.

use std::env;
use std::process::Command;

use anyhow::Result;

/// If one of these `variables` is set, runs this command again without them, and returns whether it
/// has passed. On Unix, the new process replaces this one.
pub fn repeat_without(variables: &[&str]) -> Result<Option<bool>> {
    if variables.iter().all(|name| env::var_os(name).is_none()) {
        return Ok(None);
    }

    let mut command = Command::new(env::current_exe()?);
    command.args(env::args_os().skip(1));
    for name in variables {
        command.env_remove(name);
    }
    cfg_select! {
        unix => Err(std::os::unix::process::CommandExt::exec(&mut command).into()),
        _ => Ok(Some(command.status()?.success())),
    }
}
