//! The file format of a key/value history, with one JSON object for each operation:
//!
//! ```text
//! {"client":1,"op":"put","key":"k","value":"v","version":0,"err":"OK","call":1,"return":2}
//! ```
//!
//! The README of porcupine, which also reads these files, describes the fields.

use std::io::{self, BufRead as _, BufReader};
use std::path::Path;

use kvapi::Version;
use labrt::Instant;
use serde::{Deserialize, Serialize};

use super::op_log::{Answer, Op, Request};
use super::text::Text;

/// Why a history file cannot be read.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ReadError {
    /// The file cannot be read.
    #[error("cannot read the history: {0}")]
    Io(#[from] io::Error),
    /// A line that is not an operation.
    #[error("line {number}: {reason}")]
    Line {
        /// Counted from 1.
        number: usize,
        reason: String,
    },
}

impl Op {
    /// Reads a history that [`OpLog::write_json_lines`](super::OpLog::write_json_lines) has
    /// written. Blank lines and unknown fields are skipped.
    ///
    /// # Errors
    /// [`ReadError`], with the number of the first bad line.
    pub fn read_json_lines(path: &Path) -> Result<Vec<Op>, ReadError> {
        let mut ops = Vec::new();
        for (index, line) in BufReader::new(std::fs::File::open(path)?).lines().enumerate() {
            let line = line?;
            if line.trim().is_empty() {
                continue;
            }
            let bad_line = |reason| ReadError::Line { number: index + 1, reason };
            let parsed: Line =
                serde_json::from_str(&line).map_err(|error| bad_line(error.to_string()))?;
            ops.push(parsed.into_op().map_err(bad_line)?);
        }
        Ok(ops)
    }
}

/// One line of a history file. `value` and `version` belong to the request, the `out_` fields to
/// the answer, and times are in nanoseconds.
#[derive(Serialize, Deserialize)]
pub(super) struct Line {
    client: i64,
    op: String,
    key: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    value: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    version: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    out_value: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    out_version: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    err: Option<String>,
    call: u64,
    #[serde(default, rename = "return")]
    returned: Option<u64>,
}

impl Line {
    pub(super) fn of(op: &Op) -> Line {
        let (word, value, version) = match &op.request {
            Request::Get { .. } => ("get", None, None),
            Request::Put { value, version, .. } => {
                ("put", Some(value.clone()), Some(version.get()))
            }
            Request::Set { value, .. } => ("put", Some(value.clone()), None),
            Request::Append { value, .. } => ("append", Some(value.clone()), None),
        };

        let answer = op.returned.as_ref().map(|(_, answer)| answer);
        let (out_value, out_version) = match answer {
            Some(Answer::Value(value, version)) => (Some(value.clone()), Some(version.get())),
            Some(Answer::Text(value)) => (Some(value.to_string()), None),
            _ => (None, None),
        };
        let err = answer.map(|answer| match answer {
            Answer::Value(..) | Answer::Text(_) | Answer::Done => "OK".to_owned(),
            Answer::Failed(error) => error.to_string(),
        });

        Line {
            client: op.client,
            op: word.to_owned(),
            key: op.request.key().to_owned(),
            value,
            version,
            out_value,
            out_version,
            err,
            call: op.call.as_nanos(),
            returned: op.returned.as_ref().map(|(at, _)| at.as_nanos()),
        }
    }

    /// The operation on this line, or the reason why it is invalid.
    fn into_op(self) -> Result<Op, String> {
        let request = self.request()?;
        let returned = match self.returned {
            None => None,
            Some(at) if at < self.call => return Err("it returns before its call".to_owned()),
            Some(at) => Some((Instant::from_nanos(at), self.answer()?)),
        };
        Ok(Op { client: self.client, request, call: Instant::from_nanos(self.call), returned })
    }

    fn request(&self) -> Result<Request, String> {
        let key = self.key.clone();
        let value = self.value.clone().unwrap_or_default();
        match (self.op.as_str(), self.version.map(Version::new)) {
            ("get", _) => Ok(Request::Get { key }),
            ("put", Some(version)) => Ok(Request::Put { key, value, version }),
            ("put", None) => Ok(Request::Set { key, value }),
            ("append", _) => Ok(Request::Append { key, value }),
            (other, _) => Err(format!("{other:?} is not an operation of a key/value service")),
        }
    }

    fn answer(&self) -> Result<Answer, String> {
        // The service without versions has no errors, so the field may be empty.
        let status = self.err.as_deref().unwrap_or_default();
        if !matches!(status, "" | "OK") {
            return status.parse().map(Answer::Failed).map_err(|error| error.to_string());
        }
        if self.op != "get" {
            return Ok(Answer::Done);
        }

        let value = self.out_value.as_deref().unwrap_or_default();
        Ok(match self.out_version {
            Some(version) => Answer::Value(value.to_owned(), Version::new(version)),
            None => Answer::Text(Text::from(value)),
        })
    }
}
