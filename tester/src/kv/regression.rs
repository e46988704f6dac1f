//! Notices when the version of a key goes backwards.
//!
//! If one call has returned version 5, a call that begins afterwards must not see version 4. The
//! linearizability check would find that too, but only at the end of the test. So the
//! [`OpLog`](super::OpLog) passes each answer here, and the test fails at the very call.

use std::collections::BTreeMap;

use kvapi::{Error, Version};

use super::op_log::{Answer, Op, Request};

/// For each key, the newest version that an answer has shown.
#[derive(Debug, Default)]
pub(super) struct NewestVersions {
    by_key: BTreeMap<String, NewestVersion>,
}

#[derive(Debug)]
struct NewestVersion {
    version: Version,
    /// The index of the first operation whose answer showed it.
    shown_by: usize,
}

impl NewestVersions {
    /// Records the `answer` to `ops[index]`, and returns the regression that it shows, if any.
    pub(super) fn record(
        &mut self,
        ops: &[Op],
        index: usize,
        answer: &Answer,
    ) -> Option<VersionRegression> {
        let op = &ops[index];
        let key = op.request.key();
        let version = shown_version(&op.request, answer)?;
        let Some(newest) = self.by_key.get_mut(key) else {
            self.by_key.insert(key.to_owned(), NewestVersion { version, shown_by: index });
            return None;
        };

        if version < newest.version {
            return VersionRegression::between(&ops[newest.shown_by], newest.version, op, answer);
        }
        if version > newest.version {
            *newest = NewestVersion { version, shown_by: index };
        }
        None
    }
}

/// The version that the key had just after this operation, if its answer tells.
fn shown_version(request: &Request, answer: &Answer) -> Option<Version> {
    match (request, answer) {
        (Request::Get { .. }, Answer::Value(_, version)) => Some(*version),
        (Request::Get { .. }, Answer::Failed(Error::NoKey)) => Some(Version::ZERO),
        (Request::Put { version, .. }, Answer::Done) => Some(version.next()),
        _ => None,
    }
}

/// An answer that reports an older version of its key than an earlier answer did.
pub(crate) struct VersionRegression {
    /// A description of both answers, for the failure message.
    pub(crate) observed: String,
    /// Whether the answer pairs its old version with the value that belongs to the newer version.
    pub(crate) has_current_value: bool,
    /// Whether the outdated answer was given to a Get.
    pub(crate) is_read: bool,
}

impl VersionRegression {
    /// Describes how the `answer` to `op` falls behind the version `newest`, which `earlier` has
    /// shown. Returns `None` if the two operations overlap, because either may then come first.
    fn between(
        earlier: &Op,
        newest: Version,
        op: &Op,
        answer: &Answer,
    ) -> Option<VersionRegression> {
        let (returned_at, earlier_answer) = earlier.returned.as_ref()?;
        if *returned_at >= op.call {
            return None;
        }

        let newest_value = match (&earlier.request, earlier_answer) {
            (Request::Put { value, .. }, _) | (_, Answer::Value(value, _)) => Some(value),
            _ => None,
        };
        let has_current_value =
            matches!(answer, Answer::Value(value, _) if Some(value) == newest_value);
        let is_read = matches!(op.request, Request::Get { .. });

        let observed = format!(
            "{} gave {} although the key had already reached version {newest}{}; {} had returned \
             at {:.3} s",
            op.request.brief(),
            answer.brief(),
            if has_current_value { "; the value is current, but its version is stale" } else { "" },
            earlier.request.brief(),
            returned_at.as_nanos() as f64 / 1e9
        );
        Some(VersionRegression { observed, has_current_value, is_read })
    }
}
