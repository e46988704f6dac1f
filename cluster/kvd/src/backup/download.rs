//! The commands `kv backup` and `kvd backup`, which fetch a backup from outside the cluster.
//!
//! Only the leader makes backups, and the command does not know which server that is. So it asks
//! each in turn, and collects their refusals for the error message in case none of them leads.

use std::io::Write as _;
use std::path::Path;

use anyhow::{Context as _, ensure};
use daemon::member_command::{Tell, with_all_members};

use super::file::{cannot, save};
use super::protocol::Wanted;
use super::transfer::{Source, Waiter, for_each_part, log_line};
use super::{RETRY_PAUSE, deadline};

/// Fetches a backup from the leader and writes it to `path`, which must not exist. Only its owner
/// can read the file. When this function returns, the file survives a power cut. If the backup has
/// to wait, `tell` receives the reason.
///
/// # Errors
/// If no server leads, or if the file cannot be written.
pub fn fetch(options: wire::Options, path: &Path, tell: Tell<'_>) -> anyhow::Result<String> {
    ensure!(!path.exists(), "{} exists already", path.display());
    // The file is created first, so that a mistyped path does not cost anybody a turn.
    save(path, |file| {
        download(options, tell, |part| file.write_all(part).with_context(|| cannot("write", path)))
    })
}

/// [`fetch`] into memory. Returns the content of the file.
///
/// # Errors
/// If no server leads, or if the leader is lost.
pub fn fetch_bytes(options: wire::Options) -> anyhow::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    download(options, &log_line, |part| Ok(bytes.write_all(part)?))?;
    Ok(bytes)
}

/// Asks the servers until a leader has made a backup, and then passes its parts to `write`.
fn download(
    mut options: wire::Options,
    tell: Tell<'_>,
    mut write: impl FnMut(&[u8]) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    options.deadlines.extend([deadline()]);
    let mut waiter = Waiter::new(tell, &|| true);
    loop {
        let endpoint = wire::Endpoint::for_operator(options.clone())?;
        let mut refusals = Vec::new();
        for (id, end) in options.members.keys().zip(endpoint.ends()) {
            let server = Source::Remote(end);
            match waiter.first_part(&server) {
                Ok(first) => {
                    let fetch_part =
                        |wanted: &Wanted| server.part(wanted).map_err(anyhow::Error::msg);
                    return for_each_part(first, fetch_part, |part, _| {
                        write(part.as_slice()).map(|()| true)
                    });
                }
                Err(reason) => refusals.push(describe_refusal(&endpoint, *id, reason)),
            }
        }
        ensure!(waiter.may_search_again(), "no server has made a backup: {}", refusals.join("; "));

        // An election may be in progress, or the leader is a member that the options do not list.
        labrt::sleep(RETRY_PAUSE);
        if let Ok((all, _)) = with_all_members(options.clone()) {
            options = all;
        }
    }
}

/// Says why server `id` has made no backup. A problem with its connection explains more than the
/// `reason` of the failed call, so it takes precedence.
fn describe_refusal(endpoint: &wire::Endpoint, id: u32, reason: String) -> String {
    let connection = endpoint.peers().into_iter().find(|connection| connection.peer == id);
    let reason = connection.and_then(|connection| connection.problem).unwrap_or(reason);
    format!("server {id}: {reason}")
}
