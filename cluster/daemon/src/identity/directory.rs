//! The open data directory of a server.
//!
//! A path can change its meaning while a server runs: a volume is mounted a few seconds late, or
//! somebody moves the directory. A server that went through the path for each new file would then
//! write into somebody else's data. So the log and `identity.json` share one handle, and the server
//! exits as soon as the path no longer leads to that directory.

use std::io;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context as _, anyhow};
use labrt::Persister;
use labrt::files::{self, Folder};

use super::errors::Unfit;
use super::filesystem::{
    cannot, check_location, check_restored, has_log, is_data, is_log, make_private,
};
use crate::config::Config;

/// The limits for the size of one log file. Within them, a file is a quarter of `log-bytes`, so
/// that the directory is not much larger than the log.
const FILE_BYTES: RangeInclusive<usize> = 64 << 10..=64 << 20;

/// A data directory, held by its handle.
pub(crate) struct DataDir {
    /// Where the directory was when it was opened.
    pub(super) path: PathBuf,
    /// The handle, through which all files are accessed.
    pub(super) files: Arc<dyn Folder>,
    /// The files that a restart would need. Empty until the log is opened.
    needed: wal::NeededFiles,
}

/// Opens and locks the data directory in `config`, and reads its log. The directory is `None` if
/// the server keeps everything in memory.
pub(crate) fn open_data(
    config: &Config,
    after_sync: wal::AfterSync,
) -> anyhow::Result<(Option<DataDir>, Persister)> {
    let Some(path) = &config.data else {
        log::warn!(target: "server", "everything is in memory: never restart this server alone");
        return Ok((None, Persister::new()));
    };
    let (directory, persister) = DataDir::with_log(path, config.log_bytes, after_sync)?;
    Ok((Some(directory), persister))
}

impl DataDir {
    /// Opens a directory that exists.
    pub(super) fn open(path: &Path) -> io::Result<DataDir> {
        Ok(DataDir::new(path, files::open(path)?))
    }

    fn new(path: &Path, files: Arc<dyn Folder>) -> DataDir {
        DataDir { path: path.to_owned(), files, needed: wal::NeededFiles::default() }
    }

    /// Opens a directory, and creates it first if it is missing.
    pub(super) fn create(path: &Path) -> anyhow::Result<DataDir> {
        let files = files::create(path).map_err(|error| {
            let hint = match error.kind() {
                io::ErrorKind::PermissionDenied => ". Give it to the user of the server (chown -R)",
                _ => "",
            };
            anyhow!("cannot open or create the data directory {}: {error}{hint}", path.display())
        })?;
        Ok(DataDir::new(path, files))
    }

    /// Opens or creates a directory, and locks and reads its log. `log_bytes` is the size of the
    /// log at which the server takes a snapshot.
    pub(super) fn with_log(
        path: &Path,
        log_bytes: usize,
        after_sync: wal::AfterSync,
    ) -> anyhow::Result<(DataDir, Persister)> {
        check_restored(path)?;
        check_location(path)?;
        let directory = DataDir::create(path)?;

        let file_bytes = (log_bytes / 4).clamp(*FILE_BYTES.start(), *FILE_BYTES.end()) as u64;
        let options =
            wal::Options { after_sync, file_bytes, waits_for_room: true, ..Default::default() };
        let persister = directory.open_log(options)?;
        make_private(path);
        Ok((directory, persister))
    }

    /// Locks and reads the log, which from then on records the files that it needs.
    pub(super) fn open_log(&self, options: wal::Options) -> anyhow::Result<Persister> {
        let options = wal::Options { needed_files: Some(self.needed.clone()), ..options };
        let log = wal::open_on(Arc::clone(&self.files), options);
        log.with_context(|| self.path.display().to_string())
    }

    /// The content of a file in the directory.
    pub(super) fn read(&self, name: &str) -> io::Result<Vec<u8>> {
        let file = self.files.open_read_only(name)?;
        let mut bytes = vec![0; usize::try_from(file.len()?).map_err(io::Error::other)?];
        file.read_at(0, &mut bytes)?;
        Ok(bytes)
    }

    /// The names of the files that the server or its commands have created.
    pub(super) fn own_files(&self) -> anyhow::Result<Vec<String>> {
        let names = self.files.list().with_context(|| cannot("list", &self.path))?;
        Ok(names.into_iter().filter(|name| is_data(name)).collect())
    }

    /// Checks the next part of the log files and the snapshot for damage.
    pub(super) fn verify_files(&self) {
        self.needed.verify(&*self.files);
    }

    /// The log files and the snapshot that a restart would need, but that were deleted or damaged.
    pub(super) fn missing_files(&self) -> Vec<String> {
        self.needed.missing_in(&*self.files).unwrap_or_default()
    }

    /// Checks that a restart would find this directory with its log. The log makes the same check
    /// after each write, but an idle server does not write.
    pub(super) fn check(&self) -> Result<(), String> {
        self.files.check_path().map_err(|problem| problem.to_string())?;

        // List twice, because a listing is not atomic: while the log moves to a new file, a single
        // one can miss both the old file and the new one.
        for _ in 0..2 {
            if !self.lacks_log() {
                return Ok(());
            }
        }
        Err("its log was deleted".to_owned())
    }

    /// Whether the directory can be listed, and shows no log file.
    fn lacks_log(&self) -> bool {
        self.files.list().is_ok_and(|names| !names.iter().any(|name| is_log(name)))
    }

    /// The error with which a server exits after [`check`](DataDir::check) has found `problem`.
    ///
    /// An automatic restart (exit code 1) is right when the real volume has just arrived. If the
    /// data has vanished instead, a restart would make that copy stale by recovering from the
    /// leader, so the error is [`Unfit`] and the operator decides.
    pub(super) fn exit_error(&self, problem: &str, had_data: bool) -> anyhow::Error {
        let path = self.path.display();
        let finding = format!("the data directory {path} changed while the server ran: {problem}");
        if has_log(&self.path) || !had_data {
            anyhow!("{finding}. Restart the server to use the directory that is there now")
        } else {
            anyhow!(Unfit(format!(
                "{finding}. Mount it or move it back, then start the server. If the data is \
                 permanently lost and most other servers have theirs, start the server with an \
                 empty directory, and it recovers from the leader"
            )))
        }
    }
}
