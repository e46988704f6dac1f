//! Reads and updates the [`Record`] that all controllers share.
//!
//! The record is the JSON value of one key on a `kvsrv` server, the *store*. A Put succeeds only if
//! it names the key's present version, so an update is a compare-and-swap: if another controller
//! has written in the meantime, the Put is rejected and the update starts again.

use kvapi::{Clerk as _, Error, Version};
use labrpc::NEVER;
use labrt::Instant;

use super::record::{KEY, Next, Record};
use super::{ControllerError, ShardController};

impl ShardController {
    /// Reads the record, however long the store takes to answer.
    pub(super) fn read(&self) -> Result<Record, ControllerError> {
        let (record, _) = self.read_versioned(NEVER)?;
        Ok(record)
    }

    /// Reads the record, and the version that a Put must name to replace it.
    pub(super) fn read_versioned(
        &self,
        deadline: Instant,
    ) -> Result<(Record, Version), ControllerError> {
        let (text, version) = self.store.get_until(deadline, KEY).map_err(|error| match error {
            Error::TimedOut => ControllerError::TimedOut,
            _ => ControllerError::NotInitialised,
        })?;
        let record = serde_json::from_str(&text)
            .map_err(|error| ControllerError::BadRecord(error.to_string()))?;
        Ok((record, version))
    }

    /// Reads the record, and returns whether its change in progress is no longer exactly `next`.
    pub(super) fn is_overtaken(&self, next: &Next) -> Result<bool, ControllerError> {
        Ok(self.read()?.next.as_ref() != Some(next))
    }

    /// Replaces the record by the result of `edit`. Returns the new record, or the stored one if
    /// `edit` returns `None`.
    pub(super) fn update(
        &self,
        edit: impl Fn(&Record) -> Option<Record>,
    ) -> Result<Record, ControllerError> {
        self.try_update(|record| Ok(edit(record)))
    }

    /// Like [`update`](Self::update), for an edit that can fail.
    ///
    /// After a Put that was rejected or may have taken effect, it starts again with a fresh read.
    /// So `edit` must return `None` for a record that already has its effect.
    pub(super) fn try_update(
        &self,
        edit: impl Fn(&Record) -> Result<Option<Record>, ControllerError>,
    ) -> Result<Record, ControllerError> {
        loop {
            let (record, version) = self.read_versioned(NEVER)?;
            let Some(changed) = edit(&record)? else { return Ok(record) };
            let text = changed.to_json();
            if self.store.put(KEY, &text, version).is_ok() {
                return Ok(changed);
            }
        }
    }
}
