//! The command `restore`, which the operator runs on each server to begin a cluster from a backup.

use anyhow::{bail, ensure};

use super::running_cluster::find_running_cluster;
use crate::config::Config;
use crate::identity::{Backup, Unfit, clear, data_dir, fill, is_vacant};

/// Fills the empty data directory in `config` from a backup. The server then belongs to a new
/// cluster of the members in `config`, all of which must begin with the same backup.
///
/// # Errors
/// If the directory has data, if the backup cannot be read or lacks data, or if a server of the
/// cluster is running.
pub fn restore(config: &Config, backup: Backup<'_>) -> anyhow::Result<()> {
    let (content, roster) = backup.into_content()?;

    let dir = data_dir(config)?;
    ensure!(
        is_vacant(dir)?,
        "{} has data: stop all servers, and move the data directory aside on each of them",
        dir.display()
    );
    let Some(cluster) = find_running_cluster(config)? else { return fill(config, content, roster) };

    clear(dir)?;
    bail!(Unfit(format!(
        "server {} of the cluster {:?} is running, and a restore would begin a second cluster. If \
         most servers still have their data, start server {} without `restore`, and it receives \
         the data from them. To go back to the backup instead, stop all servers, and run `restore` \
         on each, with all members in --cluster",
        cluster.server, config.name, config.id
    )))
}
