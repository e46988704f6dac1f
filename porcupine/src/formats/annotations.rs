//! Reads annotations, which are events other than operations, from JSON lines.
//!
//! ```text
//! {"tag": "network", "start": 100, "end": 250, "text": "S1 is cut off", "kind": "fault"}
//! ```
//!
//! The labs' clusters write such files. In them, `kind` selects a colour, and faults are shaded.
//! Other fields are ignored, because annotations do not influence the verdict.

use std::io::BufRead;

use porcupine_core::details::Annotation;
use serde::Deserialize;

use super::json::{for_each_object, parse_object};
use super::{Error, Problem};

const GREEN: &str = "#4e9a51";
const RED: &str = "#c62828";
const TEAL: &str = "#2f8f8f";

/// One line of the file. Apart from `kind`, the fields are those of [`Annotation`].
#[derive(Deserialize)]
struct Line {
    tag: String,
    start: u64,
    end: Option<u64>,
    text: String,
    #[serde(default)]
    details: String,
    #[serde(default)]
    kind: String,
    #[serde(default)]
    color: String,
    #[serde(default)]
    span: bool,
}

/// Reads annotations, which a picture shows beside the operations.
pub fn annotations(from: impl BufRead) -> Result<Vec<Annotation>, Error> {
    let mut annotations = Vec::new();
    for_each_object(from, |text, _| {
        let (line, length) = parse_object(text)?;
        annotations.push(to_annotation(line)?);
        Ok(length)
    })?;
    Ok(annotations)
}

/// Validates a line, and applies the style of its kind unless it has a colour of its own.
fn to_annotation(line: Line) -> Result<Annotation, Problem> {
    let Line { tag, start, end, text, details, kind, color, span } = line;
    if let Some(end) = end.filter(|end| *end < start) {
        return Err(Problem::EndBeforeStart { start, end });
    }

    let color = match (color.as_str(), kind.as_str()) {
        ("", "success") => GREEN,
        ("", "failure") => RED,
        ("", "fault") => TEAL,
        (color, _) => color,
    };
    let span = span || kind == "fault";
    Ok(Annotation { tag, start, end, span, text, details, color: color.to_owned() })
}
