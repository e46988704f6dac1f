//! Writes a [`History`] to files, for the report of a failed or replayed run.
//!
//! Each file is an *artifact*: a callback that the runner calls after the run. It returns `None` if
//! it has written nothing, and otherwise a [`Highlight`], which says what the report should mark.
//! Here that is a [`Contradiction`], a few operations that no correct server could have answered in
//! this way.

use std::fmt::{Debug, Write as _};
use std::sync::{Arc, OnceLock};

use porcupine::{Model, Operation};
use runner::{Highlight, current};

use super::{History, Op, to_operations};
use crate::recording::{CHECKER_STEP, Contradiction};

impl<M> History<M>
where
    M: Model + Send + Sync + 'static,
    M::Input: Clone + Debug + Send,
    M::Output: Clone + Debug + Send,
{
    /// Arranges for two files to be written after a failed or replayed run: one for people to read,
    /// and one for the HTML page of the run.
    pub(super) fn write_after_run(&self) {
        // The search for a contradiction is expensive, so the second file reuses the first's
        // result.
        let found: Arc<OnceLock<Highlight>> = Arc::default();
        self.write_text_after_run(Arc::clone(&found));
        self.write_json_after_run(found);
    }

    /// Arranges for the file for the HTML page, which is needed only if there is a contradiction.
    fn write_json_after_run(&self, found: Arc<OnceLock<Highlight>>) {
        let log = Arc::clone(&self.log);
        current().artifact("timeline", "operations.jsonl", move |path, _| {
            let Some(highlight) = found.get() else { return Ok(None) };
            std::fs::write(path, log.ops.lock().list.iter().map(json_line).collect::<String>())?;
            Ok(Some(highlight.clone()))
        });
    }

    /// Arranges for the file for people. If it marks a contradiction, that is stored in `found`.
    fn write_text_after_run(&self, found: Arc<OnceLock<Highlight>>) {
        let log = Arc::clone(&self.log);
        let budget = current().report_budget();
        current().artifact("operations", "operations.txt", move |path, failed| {
            let operations = to_operations(&log.ops.lock());
            if operations.is_empty() {
                return Ok(None);
            }

            let contradiction = if failed {
                Contradiction::find(&log.model, &operations, &budget, CHECKER_STEP)
            } else {
                None
            };
            let explanation =
                contradiction.as_ref().map(|contradiction| contradiction.text.as_str());
            std::fs::write(path, describe_history(&log.model, &operations, explanation))?;

            let conclusion = explanation.map(checkers_finding).unwrap_or_default();
            let highlight = contradiction.map(Highlight::from).unwrap_or_default();
            if !highlight.marked.is_empty() {
                found.get_or_init(|| highlight.clone());
            }
            Ok(Some(Highlight { conclusion, ..highlight }))
        });
    }
}

/// The end of the checker's `explanation`, which names the answer that no order gets past, and the
/// states of the model in which that answer is illegal. A story knows nothing of these states.
///
/// The explanation lacks that part if no operation at all can come first, and is then given whole.
fn checkers_finding(explanation: &str) -> Vec<String> {
    let lines: Vec<&str> = explanation.lines().collect();
    let start = lines.iter().position(|line| line.starts_with("No order")).unwrap_or(0);

    let mut finding = vec!["the checker finds, with times in nanoseconds:".to_owned()];
    finding.extend(lines[start..].iter().map(|line| format!("  {line}")));
    finding
}

/// An operation as a line of the file from which the HTML page is drawn.
fn json_line<M: Model<Input: Debug, Output: Debug>>(op: &Op<M>) -> String {
    let returned_at = op.returned.as_ref().map(|(at, _)| at);
    let answer = op.returned.as_ref().map(|(_, output)| format!("{output:?}"));
    let line = serde_json::json!({
        "client": op.client,
        // The page reads the format of key/value histories, hence these two names.
        "key": format!("{:?}", op.input),
        "out_value": answer,
        "call": op.called_at,
        "return": returned_at,
    });
    format!("{line}\n")
}

/// The explanation, if there is one, followed by a line for each operation.
fn describe_history<M: Model>(
    model: &M,
    operations: &[Operation<M::Input, M::Output>],
    explanation: Option<&str>,
) -> String {
    let mut text = explanation.map_or_else(String::new, |why| format!("{why}\n\n"));
    for op in operations {
        let Operation { client, call, .. } = op;
        let what = model.describe_operation(&op.input, op.output());
        let _ = match op.return_time() {
            Some(at) => writeln!(text, "[{call}, {at}] client {client}: {what}"),
            None => writeln!(text, "[{call}, …] client {client}: {what}"),
        };
    }
    text
}
